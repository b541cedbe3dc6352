/** The addresses of the admin API and the console, and signing a browser in. */
import { expect, test } from 'bun:test'
import { chmodSync, existsSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { readConfig } from '../../src/config/config.ts'
import { Workspace } from '../deploy/workspace.ts'
import { until } from '../until.ts'
import { binary, Fnd, sharedFnd } from './fnd.ts'
import { enqueue } from './queued.ts'

const shared = sharedFnd()
const apart = sharedFnd({ FND_ADMIN_LISTEN: '127.0.0.1:0' })

const browser = { accept: 'text/html,application/xhtml+xml,*/*;q=0.8' }
const page = `export default { fetch: () => new Response('<p>', { headers: {
  'content-type': 'text/html', 'content-security-policy': 'script-src *' } }) }`

const visit = (url: string, headers = {}) =>
  fetch(url, { headers: { ...browser, ...headers }, redirect: 'manual' })
const bearer = (token: string) => ({ authorization: `Bearer ${token}` })
const statusOf = async (url: string, init?: RequestInit) => (await fetch(url, init)).status

async function signIn(link: string) {
  const { origin, hash } = new URL(link)
  const body = JSON.stringify({ code: hash.replace('#login=', '') })
  const response = await fetch(`${origin}/fnd/v1/sessions`, { method: 'POST', body })
  return { status: response.status, origin, ...((await response.json()) as { token: string }) }
}

test('a browser at / is led to a port that opens then, and other clients get JSON', async () => {
  await using fresh = await Fnd.start()
  const java = 'text/html, image/gif, image/jpeg, *; q=.2, */*; q=.2'
  for (const accept of ['*/*', 'application/json', java]) {
    const body = await (await visit(fresh.url, { accept })).json()
    expect(body).toEqual({ goto: '/fnd/docs', hello: 'world!' })
  }
  expect(fresh.logText()).not.toContain('for the console')
  const location = (await visit(fresh.url)).headers.get('location') ?? ''
  expect(location).toMatch(/^http:\/\/127\.0\.0\.1:\d+\/fnd\/console\/$/)
  expect(new URL(location).origin).not.toBe(fresh.url)
  expect(await statusOf(location)).toBe(200)
  expect(await statusOf(`${fresh.url}/fnd/console/`)).toBe(404)
  const proxied = await visit(fresh.url, { 'x-forwarded-for': '192.0.2.1' })
  expect(await proxied.text()).toContain('FND_CONSOLE_URL')
})

test("the console's port runs no function, and has nothing else that needs no token", async () => {
  const { id, url } = await shared.deploy('page', { source: page })
  const { origin } = new URL((await shared.api('POST', '/fnd/v1/sessions/links')).url)
  for (const path of ['/t/e2e/page', '/r/e2e/page', `/invoke/${id}`, '/metrics', '/stats']) {
    const method = path.includes('invoke') ? 'POST' : 'GET'
    expect(await statusOf(origin + path, { method }), path).toBe(404)
  }
  const { pathname } = new URL((await enqueue(url, '')).location)
  const stored = await fetch(`${origin}${pathname}/response?wait=60`)
  expect(await stored.text()).toBe('<p>')
  expect(stored.headers.get('content-security-policy')).toStartWith('sandbox')
  const fn = await (await fetch(`${origin}/v2/fns/${id}`, { headers: bearer(shared.token) })).text()
  expect(fn).toContain(`${shared.url}/invoke/${id}`)
})

test('fnd console opens a link that works once, and its session ends with the token', async () => {
  using work = new Workspace(shared, { browser: '#!/bin/sh\necho "$1" >opened' })
  chmodSync(join(work.dir, 'browser'), 0o755)
  const { token } = await work.json('tokens create viewer --role read --app e2e')
  const env = { FND_TOKEN: token, BROWSER: './browser' }
  const link = (await work.ok('console', { env })).trim()
  await until(() => existsSync(join(work.dir, 'opened')), 'the browser has started')
  await until(
    () => readFileSync(join(work.dir, 'opened'), 'utf8') === `${link}\n`,
    'it has the link',
  )
  const session = await signIn(link)
  expect((await signIn(link)).status).toBe(401)
  const whoami = (text: string) =>
    fetch(`${session.origin}/fnd/v1/whoami`, { headers: bearer(text) })
  expect(await (await whoami(session.token)).json()).toMatchObject({ role: 'read', app: 'e2e' })
  for (const forged of [/(?<=fnds_)\w+/, /(?<=\.)\d(?=\d+\.)/]) {
    const text = session.token.replace(forged, found => (found.length === 1 ? '9' : ''))
    expect((await whoami(text)).status).toBe(401)
  }
  await shared.stop()
  await shared.start()
  expect((await whoami(session.token)).status).toBe(200)
  await work.ok('tokens revoke viewer')
  expect((await whoami(session.token)).status).toBe(401)
})

test('a session cannot prolong itself', async () => {
  const first = await signIn((await shared.api('POST', '/fnd/v1/sessions/links')).url)
  const init = { method: 'POST', headers: bearer(first.token) }
  const link = (await (await fetch(`${first.origin}/fnd/v1/sessions/links`, init)).json()) as {
    url: string
  }
  expect((await signIn(link.url)).token).toBe(first.token)
})

test('FND_ADMIN_LISTEN leaves only calls and health checks on the main port', async () => {
  const admin = /"admin":"([^"]+)"/.exec(apart.logText())?.[1] ?? ''
  using work = new Workspace(apart, { 'page.js': page })
  // The local server's record leads from the admin address to its token.
  const env = { ...apart.environment, FND_URL: admin, FND_TOKEN: '' }
  const deployed = await work.json('deploy page.js --host page.example', { env })
  expect(deployed.url).toStartWith(`${apart.url}/t/`)
  expect(deployed.host_url).toBe(`http://page.example:${apart.port}/`)
  expect(await work.ok('call page', { env })).toBe('<p>')
  const { location } = await enqueue(deployed.url, '')
  expect(await (await fetch(`${location}/response?wait=60`)).text()).toBe('<p>')

  const init = { headers: bearer(apart.token) }
  const moved = ['/v2/apps', '/v1/apps', '/fnd/v1/status', '/metrics', '/stats', '/fnd/docs']
  for (const path of [...moved, '/fnd/openapi.json', '/1/lb/nodes', '/fnd/console/']) {
    const statuses = [await statusOf(apart.url + path, init), await statusOf(admin + path, init)]
    expect(statuses, path).toEqual([404, 200])
  }
  expect(await (await fetch(`${apart.url}/fnd/docs`)).text()).toContain('FND_ADMIN_LISTEN')
  for (const path of ['/healthz', '/readyz', '/version']) {
    expect([await statusOf(apart.url + path), await statusOf(admin + path)]).toEqual([200, 200])
  }
  for (const path of ['/t/../metrics', '/t/%2e%2e/metrics', '//metrics']) {
    const socket = connect(apart.port, '127.0.0.1')
    socket.write(`GET ${path} HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n`)
    expect(await text(socket), path).toStartWith('HTTP/1.1 404')
  }
  expect(await (await visit(admin, { host: 'page.example' })).text()).toBe('')
  expect((await visit(admin)).headers.get('location')).toBe('fnd/console/')
  expect((await visit(apart.url)).status).toBe(200)
  expect(await work.fails('apps list')).toContain('FND_ADMIN_LISTEN')
  expect(await work.ok('console', { env })).toStartWith(`${admin}/fnd/console/#login=`)
  expect(await work.ok('doctor', { env })).toMatch(/ok +admin address/)
})

test('fnd doctor warns while the admin API shares a public port', async () => {
  await using fnd = await Fnd.start({
    FND_PUBLIC_URL: 'https://fn.example',
    FND_CONSOLE_LISTEN: 'off',
  })
  using work = new Workspace(fnd)
  expect(await work.ok('doctor')).toMatch(/warn +admin address.*\n.*FND_ADMIN_LISTEN/)
  expect(await work.fails('console')).toContain('FND_CONSOLE_LISTEN=off')
  expect(await (await visit(fnd.url)).json()).toMatchObject({ hello: 'world!' })
})

test('an admin address that is in use stops the start', async () => {
  await using fnd = new Fnd({ FND_ADMIN_LISTEN: `127.0.0.1:${apart.port}` })
  await expect(fnd.start(binary)).rejects.toThrow(/--admin-listen: .* is in use/)
})

test.each([
  [{ FND_ADMIN_LISTEN: '8080' }, 'functions are served on port 8080'],
  [{ FND_CONSOLE_LISTEN: 'a:b' }, 'is not host:port'],
  [{ FND_ADMIN_LISTEN: ':9000', FND_NO_AUTH: '1', FND_LISTEN: 'localhost:80' }, 'loopback only'],
  [{ FND_PUBLIC_URL: 'https://a.example', FND_CONSOLE_URL: 'https://a.example/ops' }, 'could read'],
])('%o is refused', (env, message) => {
  expect(readConfig({}, env)).toEqual({ ok: false, errors: [expect.stringContaining(message)] })
})
