/** Services whose start is checked with a page that calls the service itself. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { binary, Fnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

setDefaultTimeout(180_000)

const siteWith = (handler: string) => ({
  Procfile: 'web: node server.js\n',
  'server.js': `require('http').createServer(async (req, res) => {
    if (req.url === '/api') return res.end('tea')
    ${handler}
  }).listen(process.env.PORT)`,
})
const callsItself = siteWith(`const api = await fetch(process.env.FND_URL + '/t/shop/web/api')
    res.end('home with ' + await api.text())`)
const deploy = 'deploy . --app shop --name web'

test.each([
  ['without a health path', ''],
  ['with a health path', ' --health-path /up'],
  ['with a volume', ' --volume data'],
])('%s, it deploys, restarts, and returns with its node', async (_, flags) => {
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, callsItself)
  await work.ok(deploy + flags)
  expect(await work.get('/t/shop/web/')).toBe('home with tea')
  await work.ok('restart shop/web')
  expect(await work.get('/t/shop/web/')).toBe('home with tea')
  await fnd.stop()
  await fnd.start(binary)
  expect(await work.get('/t/shop/web/')).toBe('home with tea')
})

test('an instance that got calls early still fails its start, and names its request', async () => {
  await using fnd = await Fnd.start()
  using work = new Workspace(fnd, siteWith(''))
  const deploying = work.run(`${deploy} --volume data --start-timeout 20`)
  const visit = () => work.get('/t/shop/web/api', { signal: AbortSignal.timeout(2000) })
  await until(async () => (await visit().catch(String)) === 'tea', 'it gets calls', 60_000)
  expect(await work.ok('fns show shop/web')).toContain('listens, but has not responded to GET /')
  const { code, stderr } = await deploying
  expect(stderr).toContain('no HTTP response to GET / within 20 s')
  expect(code).toBe(1)
  expect(await work.ok('logs shop/web')).toContain('its start waits for the response to GET /')
})
