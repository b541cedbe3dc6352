/** Commands that cannot do what was asked fail, and stored mistakes block nothing else. */
import { expect, test } from 'bun:test'
import { serverOfFile } from '../api/access/server.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'

const server = await serverOfFile()

const code = { 'f.js': 'export default () => 1' }
const deploy = 'deploy --no-check'

const projectOf = (name: string, fields: string, more = '') => ({
  ...code,
  'app.yaml': `name: ${name}\nfunctions:\n  web: {code: f.js, ${fields}}\n${more}`,
})
const db = '  db: {code: f.js}\n'

test('a project must have the services that it depends on', async () => {
  using work = new InProcessWorkspace(server, projectOf('typo', 'depends_on: [bd]', db))
  expect(await work.fails(deploy)).toMatch(/^2 error: \S*app.yaml:3: web depends on bd, but/)
  work.write(projectOf('typo', 'depends_on: [db]', db))
  await work.ok(deploy)
  work.write(projectOf('typo', 'depends_on: [db]'))
  await work.ok(deploy)
  expect(await work.fails(`${deploy} --prune`)).toContain('web depends on db, but')
})

test.each(['embeded', 'bun', 'nodejs'])('a service cannot have the runtime %s', async runtime => {
  using work = new InProcessWorkspace(server, {
    Procfile: 'web: node server.js',
    'server.js': '',
    'app.yaml': `name: typo\nservices:\n  web: {code: ., runtime: ${runtime}}\n`,
  })
  expect(await work.fails(deploy)).toMatch(/^2 .*error: web: app.yaml: runtime must be/s)
})

test('the server refuses an unknown dependency too, unless more requests follow', async () => {
  const web = { name: 'web', image: 'web:1', annotations: { 'fnd.io/depends-on': 'db' } }
  const send = (more: object) =>
    server.ok('POST /fnd/v1/projects', { name: 'own', functions: [web], ...more })
  await expect(send({ dry_run: true })).rejects.toThrow('web depends on db, but')
  await send({ is_partial: true })
})

test('a stored dependency on a removed service blocks no deploy or rollback', async () => {
  using work = new InProcessWorkspace(server, projectOf('gone', 'depends_on: [db]', db))
  await work.ok(deploy)
  expect(await work.run('fns rm gone/db')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('web depends on db, but'),
  })
  work.write(projectOf('gone', 'memory: 256'))
  await work.ok(deploy)
  await work.ok('rollback gone --yes')
})

test('an empty app gets its stage together with its first functions', async () => {
  const files = projectOf('blog', '', 'stages: {preview: {}}')
  using work = new InProcessWorkspace(server, files)
  await work.ok('apps create pr-1')
  const { changes } = await work.json(`${deploy} --stage preview --app pr-1`)
  expect(changes[0]).toMatchObject({ kind: 'app', details: [expect.stringContaining('stage')] })
})

test('a schedule reads its body from -d @file', async () => {
  using work = new InProcessWorkspace(server, { ...code, 'body.json': '{"a": 1}' })
  await work.ok('deploy f.js --no-check --app cron')
  const add = 'schedules add cron/f @yearly -d'
  expect((await work.json(`${add} @body.json`)).body).toEqual({ a: 1 })
  expect(await work.fails(`${add} @none.json`)).toStartWith('2 error: there is no file none.json')
})

test.each([
  ['calls nonsense', 2],
  ['schedules nonsense', 2],
  ['calls none/web', 5],
  ['triggers none/web', 5],
])('fnd %s exits with %d', async (line, exitCode) => {
  using work = new InProcessWorkspace(server)
  expect((await work.run(line)).code).toBe(exitCode)
})
