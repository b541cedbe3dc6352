/** The output of a failed start reaches only those who may read the function's logs. */
import { beforeAll, expect, test } from 'bun:test'
import { type Deployed, Fnd, sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { sharedWorkspace, Workspace } from './workspace.ts'

type Fields = Record<string, string>

const secret = 'hunter2'
const source = `console.error('<b>${secret}'); process.exit(3)`
const browser = { accept: 'text/html,application/xhtml+xml,*/*;q=0.8' }
const bearer = (token: string): Fields => ({ authorization: `Bearer ${token}` })

const fnd = sharedFnd()
const work = sharedWorkspace(fnd, {
  'web/Procfile': `web: echo ${secret}; exit 1`,
  'job.js': source,
  'echo.js': 'export default { fetch: request => Response.json([...request.headers]) }',
})
let broken: Deployed

beforeAll(async () => {
  broken = await fnd.deploy('broken', { source }, { app: 'shop' })
  await work.ok('deploy web --app shop --name web --host shop.example --no-check')
})

/** The status, headers and body as one text. */
async function received(url: string, headers: Fields = {}, method = 'GET'): Promise<string> {
  const response = await fetch(url, { method, headers })
  return `${response.status} ${[...response.headers].join(' ')} ${await response.text()}`
}

async function expectOutput(headers: Fields, isShown: boolean): Promise<void> {
  const handshake = {
    connection: 'upgrade',
    upgrade: 'websocket',
    'sec-websocket-version': '13',
    'sec-websocket-key': `${'A'.repeat(22)}==`,
  }
  const texts = await Promise.all([
    received(broken.url, headers),
    received(broken.url, { ...headers, ...browser }),
    received(broken.url, { ...headers, ...handshake }),
    received(broken.invokeUrl, { ...headers, 'fnd-explain': '1' }, 'POST'),
    received(`${fnd.url}/r/shop/broken`, { ...headers, ...browser }),
    received(fnd.url, { ...headers, host: 'shop.example' }),
  ])
  for (const text of texts) {
    expect(text).toStartWith('502')
    expect(text.includes(secret), text).toBe(isShown)
  }
}

test('a visitor gets no output on any route, and the admin does', async () => {
  await expectOutput({}, false)
  await expectOutput(bearer('guess'), false)
  expect(JSON.stringify(await fnd.api('GET', '/v1/apps/shop/calls'))).toContain(secret)
  await expectOutput(bearer(fnd.token), true)
  await expectOutput({ ...bearer('for-the-app'), 'fnd-invoke-key': fnd.token }, true)
})

test.each([
  ['read', 'shop', true],
  ['invoke', 'shop', false],
  ['deploy', 'blog', false],
])('a token with the role %s for %s gets output: %p', async (role, app, isShown) => {
  const { token } = await fnd.api('POST', '/fnd/v1/tokens', { name: role, role, app })
  await expectOutput(bearer(token), isShown)
  await fnd.api('DELETE', `/fnd/v1/tokens/${role}`)
  await expectOutput(bearer(token), false)
})

test('a browser gets a page with escaped output, and a Java client gets JSON', async () => {
  expect(await received(broken.url, browser)).toMatch(/text\/html.*<h1>.*init-failed/s)
  expect(await received(broken.url, { ...browser, ...bearer(fnd.token) })).toContain('&lt;b&gt;')
  const accept = 'text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2'
  expect(await received(broken.url, { accept })).toContain('"code":"init-failed"')
})

test('fnd call shows the cause, and the function does not see its token', async () => {
  for (const flags of ['', ' -X GET', ' -H Authorization:own', ' -H Fnd-Invoke-Key:own']) {
    const { stdout, stderr } = await work.run(`call shop/web${flags}`)
    expect(stdout + stderr, flags).toContain(secret)
  }
  await work.ok('deploy echo.js --app shop')
  expect(await work.ok('call shop/echo')).not.toContain(fnd.token)
})

test("a queued call's signed URL and its destination get no output", async () => {
  let delivered = ''
  await using receiver = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch({ headers }) {
      delivered = [...headers].join(' ')
      return new Response()
    },
  })
  for (const destination of [receiver.url.href, 'missing']) {
    await work.ok(`deploy job.js --app shop --no-check --attempts 1 --on-failure ${destination}`)
    const { location, call_id: id } = await work.json('call shop/job --async')
    for (const suffix of ['?wait=60', '/response']) {
      const text = await received(location + suffix)
      expect(text).toMatch(/failed to start|Not forwarded/)
      expect(text).not.toContain(secret)
      expect(await received(`${fnd.url}/fnd/v1/calls/${id}${suffix}`, bearer(fnd.token))).toContain(
        secret,
      )
    }
  }
  await until(() => delivered.includes('failed to start'), 'the failure is delivered')
  expect(delivered).not.toContain(secret)
})

test('without authentication, a local caller gets output and a proxied one does not', async () => {
  await using open = await Fnd.start({ FND_NO_AUTH: '1' })
  using own = new Workspace(fnd, { 'job.js': source })
  await own.ok(`deploy job.js --no-check --url ${open.url}`)
  const url = `${open.url}/t/default/job`
  expect(await received(url)).toContain(secret)
  expect(await received(url, { 'x-forwarded-for': '192.0.2.1' })).not.toContain(secret)
  expect(await received(url, { host: 'shop.example' })).not.toContain(secret)
})
