/** Without a terminal, a command that would destroy data needs `--yes`, and no other does. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { sharedFnd } from '../e2e/fnd.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()
const code = 'export default () => 1'
const server = (prelude: string) =>
  `${prelude}; require('http').createServer((_, res) => res.end('up')).listen(process.env.PORT)`

async function expectRefusal(user: Workspace, line: string, loss: string): Promise<void> {
  const { code, stderr } = await user.run(line)
  expect([code, stderr], line).toEqual([2, expect.stringContaining(loss)])
  expect(stderr, line).toContain('pass --yes')
}

test("a function's secrets do not go with it unasked", async () => {
  const project = (...names: string[]) => ({
    'app.yaml': `name: vault\nfunctions: { ${names.map(name => `${name}: { code: f.js }`)} }`,
  })
  using user = new Workspace(fnd, { ...project('pay', 'plain', 'other', 'last'), 'f.js': code })
  await user.ok('deploy')
  await user.ok('secrets set vault/pay CARD_KEY=1')
  await user.ok('fns rm vault/other')
  user.write(project('pay', 'last'))
  await user.ok('deploy --prune')
  user.write(project('last'))
  await user.ok('diff --prune')
  for (const line of ['deploy --prune', 'deploy --prune --json', 'fns rm vault/pay'])
    await expectRefusal(user, line, 'CARD_KEY')
  expect(await user.ok('secrets list vault/pay')).toContain('CARD_KEY')
  await user.ok('deploy --prune --yes')
  await expectRefusal(user, 'apps rm vault --recursive', '1 function')
}, 120_000)

test('calls are cancelled and dropped only with consent, unless none matches', async () => {
  using user = new Workspace(fnd, { 'job.js': code })
  await user.ok('deploy job.js --app work')
  const id = (await user.ok('call --async work/job -H Fnd-Delay:10m')).trim()
  expect(await user.ok('calls cancel work/job --state waiting')).toBe('0 calls cancelled\n')
  expect(await user.ok('calls drop --failed')).toBe('0 calls dropped\n')
  await expectRefusal(user, `calls cancel ${id}`, `the delayed call ${id}`)
  await expectRefusal(user, 'calls cancel --state unfinished', 'calls of all functions')
  await user.ok(`calls cancel ${id} --yes`)
  await expectRefusal(user, `calls drop ${id}`, `the cancelled call ${id}`)
  await expectRefusal(user, 'calls drop work/job --state cancelled', 'calls of work/job')
  expect(await user.ok('calls drop work/job --state cancelled --yes')).toBe('1 call dropped\n')
}, 120_000)

test('a copy out of a volume overwrites other content only with consent', async () => {
  using user = new Workspace(fnd, {
    'web/Procfile': 'web: node server.js',
    'web/server.js': server(`require('fs').writeFileSync('data/rows', 'stored')`),
  })
  await user.ok('deploy web --app copied --volume data')
  await user.ok('volumes cp copied/web:data out')
  await user.ok('volumes cp copied/web:data out')
  user.write({ 'out/rows': 'edited' })
  await expectRefusal(user, 'volumes cp copied/web:data out', 'out/rows')
  await expectRefusal(user, 'volumes cp copied/web:data/rows out', 'out/rows')
  const read = () => readFileSync(join(user.dir, 'out/rows'), 'utf8')
  expect(read()).toBe('edited')
  await user.ok('volumes cp copied/web:data out --yes')
  expect(read()).toBe('stored')
}, 120_000)

test('a deploy of several steps is refused before the first', async () => {
  const project = (version: number) => ({
    'app.yaml': `name: steps
services:
  db: { code: db, tcp: [6543], volumes: [data], config: { VERSION: v${version} } }
  web: { code: web, depends_on: [db], config: { VERSION: v${version} } }`,
  })
  using user = new Workspace(fnd, {
    ...project(1),
    'db/Procfile': 'web: node server.js',
    'db/server.js': `require('net').createServer(() => undefined).listen(6543)`,
    'web/Procfile': 'web: node server.js',
    'web/server.js': server(`require('fs').writeFileSync('shop.db', 'rows')`),
  })
  await user.ok('deploy')
  user.write(project(2))
  await expectRefusal(user, 'deploy', 'shop.db')
  expect(await user.ok('config get steps/db VERSION')).toBe('v1\n')
}, 120_000)

test('FND_DATA reaches the server of that directory, or none', async () => {
  using user = new Workspace(fnd)
  const runWith = (FND_DATA: string) =>
    user.run('apps list', { env: { FND_URL: '', FND_TOKEN: '', FND_DATA } })
  expect(await runWith(fnd.dataDir)).toMatchObject({ code: 0 })
  expect(await runWith(user.dir)).toMatchObject({
    code: 3,
    stderr: expect.stringContaining(`no running server on ${user.dir}`),
  })
}, 120_000)
