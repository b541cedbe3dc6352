/**
 * Compares the manual with a running node, and runs its examples. Those that need a system package
 * are in test/system/docs.test.ts.
 */

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { metricSections, metricTable } from '../src/metrics/table.ts'
import { Workspace } from './deploy/workspace.ts'
import { Fnd } from './e2e/fnd.ts'
import { deployFiles, examplesOf } from './e2e/project.ts'
import { withClosedHost } from './launcher.ts'

const root = join(import.meta.dir, '..')
const textOf = (path: string) => readFileSync(join(root, path), 'utf8')

const node = new Fnd({ ...withClosedHost, FND_HOT_START_TIMEOUT_MSECS: '60000' })
beforeAll(() => node.start())
afterAll(() => node[Symbol.asyncDispose]())

describe('the examples of the manual', () => {
  test('the function of docs/topics/functions.md runs without a server', async () => {
    using work = new Workspace(node, Object.fromEntries(examplesOf('docs/topics/functions.md')))
    expect(JSON.parse(await work.ok('run sum.ts -d [1,2,3]'))).toEqual({ sum: 6 })
  })

  test('TZ in the config is the time zone of a function', async () => {
    const source = 'export default () => String(new Date(0).getTimezoneOffset())'
    using work = new Workspace(node, { 'offset.js': source })
    await work.ok('deploy offset.js --app zoned')
    await work.ok('config set zoned TZ=Europe/Berlin')
    expect(await work.get('/t/zoned/offset')).toBe('-60')
  })

  const greeters = ['docs/topics/existing-code.md', 'docs/topics/routing.md']
    .flatMap(page => [...examplesOf(page)])
    .filter(([name, text]) => /\.[cm]?[jt]s$/.test(name) && text.includes('Hello '))

  test('there is one for each common framework', () => {
    expect(greeters.length).toBeGreaterThan(9)
  })

  test.each(greeters)('%s is deployed unchanged and says hello', async (name, text) => {
    const url = await deployFiles(node, { [name]: text }, name)
    expect(await (await fetch(`${url}?name=Ada`)).text()).toBe('Hello Ada')
  })
})

test('examples/shop works as its README says', async () => {
  using work = new Workspace(node)
  cpSync(join(root, 'examples/shop'), work.dir, { recursive: true })
  const blocks = textOf('examples/shop/README.md').matchAll(/^```sh\n(.*?)\n```/gms)
  const commands = [...blocks].flatMap(([, block = '']) => block.split('\n'))
  expect(commands).toContain('fnd deploy')
  for (const command of commands) await work.ok(command.replace(/^fnd /, ''))

  const getJson = async (url: string) => JSON.parse(await work.get(url))
  expect(await getJson('/t/shop/products')).toHaveLength(2)
  expect(await getJson('/t/shop/products/tea')).toEqual({ id: 'tea', price: 4, currency: 'EUR' })
  expect(await getJson('/t/shop-test/products/tea')).toMatchObject({ currency: 'XTS' })

  const queued = await fetch(`${node.url}/t/shop/products/tea/orders`, { method: 'POST' })
  expect(queued.status).toBe(202)
  expect(await getJson(`${queued.headers.get('location')}/response?wait=30`)).toEqual({
    order: queued.headers.get('fn-call-id'),
    total: '4 EUR',
  })
  expect(await work.ok('call shop/report')).toBe('2 products on sale\n')
  expect(await work.ok('diff --exit-code')).not.toContain('function')
})

test('docs/reference/http-api.md lists every route that a node serves, and no other', async () => {
  const response = await fetch(`${node.url}/fnd/openapi.json`)
  const { paths } = (await response.json()) as { paths: Record<string, Record<string, object>> }
  const served = Object.entries(paths).flatMap(([path, methods]) => {
    const names = Object.keys(methods).map(method => method.toUpperCase())
    return names.includes('OPTIONS') ? [`ANY ${path}`] : names.map(name => `${name} ${path}`)
  })
  const route = /(?<=`)(?:ANY|GET|HEAD|POST|PUT|PATCH|DELETE) \/[^`]*(?=`)/g
  const listed = new Set(textOf('docs/reference/http-api.md').match(route))
  expect(served.length).toBeGreaterThan(20)
  expect([...listed].sort()).toEqual(served.sort())
})

test('a node serves exactly the documented metrics, with their labels', async () => {
  const text = await (await fetch(`${node.url}/metrics`)).text()
  const served = [...text.matchAll(/^# HELP (\S+)/gm)].map(([, name = '']) => name)
  const listed = Object.keys(metricTable).filter(name => !(name in metricSections.optional))
  expect(served.length).toBeGreaterThan(30)
  expect(listed.sort()).toEqual(served.sort())
  for (const [name, { labels = [] }] of Object.entries(metricTable)) {
    const sample = new RegExp(`^${name}(?:_sum)?[{ ].*`, 'm').exec(text)?.[0]
    if (sample === undefined) continue
    const found: string[] = sample.match(/\w+(?==")/g) ?? []
    expect([name, ...found.sort()]).toEqual([name, ...labels.toSorted()])
  }
})
