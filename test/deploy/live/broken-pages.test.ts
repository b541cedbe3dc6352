/** A change that turns `GET /` into a 5xx fails, also without a health path. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { openWorkspace } from '../in-process-workspace.ts'
import { page, site, visit } from './sites.ts'

setDefaultTimeout(120_000)
const { fnd, work } = await openWorkspace()
const deployOf = (app: string, flags = ''): string =>
  `deploy web --app ${app} --memory 128 --start-timeout 24${flags}`
const visitWeb = (app: string): Promise<string> => visit(`${fnd.url}/t/${app}/web/`)

test('the trial start refuses the version, so nothing is stored', async () => {
  work.write(page('web', 'one'))
  await work.ok(deployOf('tried'))
  work.write(page('web', 'two', '500'))
  expect(await work.fails(deployOf('tried'))).toMatch(
    /^1 .*nothing was changed: GET \/ responds with 500, and with 200 before.*--health-path/s,
  )
  expect(await visitWeb('tried')).toBe('200 one')

  work.write(page('web', 'three', "request.url === '/up' ? 200 : 503"))
  await work.ok(deployOf('tried', ' --health-path /up'))
  expect(await visitWeb('tried')).toBe('503 three')
})

test('with a volume, the old version comes back, also after a change of config', async () => {
  work.write(page('web', 'one', 'Number(process.env.STATUS ?? 200)'))
  await work.ok(deployOf('kept', ' --volume data'))
  expect(await work.fails('config set kept STATUS=500')).toMatch(
    /^1 .*keeps running as before: GET \/ responds with 500/s,
  )
  expect(await visitWeb('kept')).toBe('200 one')
  await work.ok('config unset kept STATUS')

  work.write(page('web', 'two', '500'))
  expect(await work.fails(deployOf('kept'))).toContain('GET / responds with 500')
  expect(await visitWeb('kept')).toBe('200 one')
})

test('a version may fail while it warms up, or if the old one has begun to fail', async () => {
  const breaks = "globalThis.isBroken ||= request.url === '/break'"
  work.write(site('web', `${breaks}; response.writeHead(isBroken ? 500 : 200).end('one')`))
  await work.ok(deployOf('spared'))
  await fetch(`${fnd.url}/t/spared/web/break`)
  work.write(page('web', 'two', '500'))
  expect((await work.run(deployOf('spared'))).stderr).toContain('responded to GET / with 500')
  expect(await visitWeb('spared')).toBe('500 two')

  work.write(page('web', 'three'))
  await work.ok(deployOf('spared'))
  work.write(page('web', 'four', '(globalThis.n = (globalThis.n ?? 0) + 1) > 1 ? 200 : 503'))
  await work.ok(deployOf('spared'))
  expect(await visitWeb('spared')).toBe('200 four')
})

test('a version that has never run here is started for the comparison', async () => {
  work.write(page('web', 'one'))
  await work.ok(deployOf('asleep', ' --no-always-on --no-check'))
  work.write(page('web', 'two', '500'))
  expect(await work.fails(deployOf('asleep'))).toContain('GET / responds with 500')
})

test('a command fails if it breaks another service of the app', async () => {
  const db = `require('net')
    .createServer(socket => socket.on('error', () => {}).end(process.env.WORD ?? read()))
    .listen(7000)
    function read() {
      try { return require('fs').readFileSync('data/word') } catch { return 'old' }
    }`
  // Without root, services have no host names.
  const ask = `require('net').connect(...process.env.DB.split(':').reverse())
    .on('error', () => response.writeHead(503).end())
    .on('data', word => response.writeHead(String(word) === 'new' ? 200 : 500).end(word))`
  const services = {
    db: { code: 'db', start: 'bun a.js', tcp: [7000], volumes: ['data'], memory: 128 },
    web: { code: 'front', memory: 128, config: { DB: `$\{tcp:db:7000}` } },
  }
  work.write({
    'pair/app.yaml': JSON.stringify({ name: 'pair', services }),
    'pair/db/a.js': db,
    word: 'new',
    ...site('pair/front', ask),
  })
  await work.ok('deploy pair')
  const { number } = await work.json('volumes snapshot pair/db')
  await work.ok(`volumes cp ${join(work.dir, 'word')} pair/db:data/word`)
  expect(await visitWeb('pair')).toBe('200 new')

  const said = await work.fails(`volumes restore pair/db ${number} --yes`)
  expect(said).toMatch(/^1 .*has the files from before.*pair\/web responds to GET \/ with 500/s)
  // The page was broken before this command, so the app can be repaired step by step.
  await work.ok('restart pair/db')
  await work.ok('config set pair/db WORD=new')
  expect(await visitWeb('pair')).toBe('200 new')
  expect(await work.fails('config set pair/db WORD=typo')).toContain('the status was 200')
})
