/** The shipped Prometheus rules, checked by promtool and against a running node. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { parse } from 'yaml'
import { Fnd } from '../../e2e/fnd.ts'
import { run } from '../../tls/clients.ts'

const root = join(import.meta.dir, '../../..')
const textOf = (path: string) => readFileSync(join(root, path), 'utf8')
const rules: { alert: string; expr: string }[] = parse(textOf('packaging/alerts.yml')).groups[0]
  .rules
const expressions = rules.map(({ expr }) => expr).join('\n')

test.each([
  ['check', 'alerts.yml'],
  ['test', 'alerts.test.yml'],
])('promtool %s rules accepts %s', async (verb, file) => {
  const command = ['promtool', verb, 'rules', join(root, 'packaging', file)]
  expect(await run(command, { PATH: process.env.PATH ?? '' })).toMatchObject({ code: 0, err: '' })
})

test('every metric in the rules is served by a node', async () => {
  await using fnd = await Fnd.start()
  const served = await (await fetch(`${fnd.url}/metrics`)).text()
  const used = [...new Set(expressions.match(/\bfnd_\w+/g))]
  expect(used).toContain('fnd_warnings')
  expect(used.filter(name => !served.includes(`# TYPE ${name} gauge\n`))).toEqual([])
})

test('every rule is tested and documented, and selects codes that exist', () => {
  const [manual, tests] = [textOf('docs/topics/monitoring.md'), textOf('packaging/alerts.test.yml')]
  const names = rules.map(({ alert }) => alert)
  expect(names.filter(name => !manual.includes(`| \`${name}\` |`))).toEqual([])
  expect(names.filter(name => !tests.includes(`alertname: ${name}\n`))).toEqual([])
  const warnings = textOf('docs/reference/warnings.md')
  const codes = [...expressions.matchAll(/code=~?"(.+?)"/g)].flatMap(([, all]) => all?.split('|'))
  expect(codes.length).toBeGreaterThan(10)
  expect(codes.filter(code => !warnings.includes(`\`${code}\``))).toEqual([])
})
