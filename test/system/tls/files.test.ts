/** The compiled binary with certificate files. */

import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Fnd, sharedFnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { cli, curl, deploy, listenersAt } from '../../tls/clients.ts'
import { until } from '../../until.ts'
import { makeCerts } from '../docker/certs.ts'

const dir = mkdtempSync(join(tmpdir(), 'fnd-tls-'))
function pair(name: string, ...hosts: string[]) {
  makeCerts(join(dir, name), hosts)
  const file = (part: string) => join(dir, name, `${part}.pem`)
  return { ca: file('ca'), cert: file('server-cert'), key: file('server-key') }
}
const main = pair('main', 'fn.test', '127.0.0.1')
const wild = pair('wild', '*.shop.test')
const files = (...pairs: { cert: string; key: string }[]) => ({
  FND_TLS_CERT_FILE: pairs.map(one => one.cert).join(),
  FND_TLS_KEY_FILE: pairs.map(one => one.key).join(),
})
const echo = `export default async r => Response.json([r.url, r.headers.get('x-forwarded-proto'),
  r.headers.get('x-forwarded-for'), (await r.text()).length])`

const plainPort = await freePort()
const fnd = sharedFnd({ ...files(main, wild), FND_REDIRECT_LISTEN: `127.0.0.1:${plainPort}` })
beforeAll(async () => {
  await deploy(fnd, 'echo', echo)
})
afterAll(() => rmSync(dir, { recursive: true }))
const urlOf = (node: Fnd, name = 'echo') => `https://fn.test:${node.port}/t/default/${name}`

/** Waits until the new certificate is served, and the listener of the old one is closed. */
async function untilOnly(ca: string, node: Fnd): Promise<void> {
  await until(async () => (await curl(['--cacert', ca, node.url])).code === 0)
  await until(() => listenersAt(node.port) === 1)
}

describe.each(['1.1', '2'])('HTTP/%s', version => {
  test.each([
    ['no body', [], 0],
    ['an empty POST', ['-X', 'POST'], 0],
    ['a body of known length', ['--data-binary', '@-'], 3_000_000],
    ['a body of unknown length', ['-T', '-'], 3_000_000],
  ])('delivers %s, the URL and the client address', async (_, words, length) => {
    const how = ['--cacert', main.ca, `--http${version}`, '-w', '%{http_version}', ...words]
    const { out } = await curl([...how, urlOf(fnd)], 'x'.repeat(length))
    expect(out).toBe(JSON.stringify([urlOf(fnd), 'https', '127.0.0.1', length]) + version)
  })

  test('curl shows the response to a refused upload', async () => {
    const how = ['--cacert', main.ca, `--http${version}`, '--data-binary', '@-']
    const { code, out } = await curl([...how, urlOf(fnd, 'absent')], 'x'.repeat(3_000_000))
    expect([code, out]).toEqual([0, expect.stringContaining('trigger-not-found')])
  })
})

test("nghttp2's clients are served, with many streams and with unusual frames", async () => {
  await deploy(fnd, 'same', 'export default async r => new Response(await r.arrayBuffer())')
  const [url, file] = [`${fnd.url}/t/default/same`, join(dir, 'upload')]
  const text = randomBytes(300_000).toString('hex')
  await Bun.write(file, text)
  const unusual = ['--padding=200', '--window-bits=12', '--header-table-size=0', '--trailer=a: b']
  expect(await Bun.$`nghttp --no-verify-peer ${unusual} -d ${file} ${url}`.text()).toBe(text)
  expect(await Bun.$`h2load -n 12 -m 4 -d ${file} ${url}`.text()).toContain('(7200000) data')
  expect(await Bun.$`h2load -n 600 -m 60 ${url}`.text()).toContain('600 2xx')
})

test.each(['-tls1_2', '-tls1_3'])('a session resumes with %s', async version => {
  const request = Buffer.from('GET /healthz HTTP/1.0\r\n\r\n')
  const how = [version, '-ign_eof', '-servername', 'a.shop.test', '-connect', new URL(fnd.url).host]
  const run = (flag: string) =>
    Bun.$`openssl s_client ${how} ${flag} ${join(dir, 'session')} < ${request}`.text()
  expect(await run('-sess_out')).toContain('New, TLS')
  expect(await run('-sess_in')).toContain('Reused, TLS')
})

test('the server name selects the certificate', async () => {
  const code = async (ca: string, host: string) =>
    (await curl(['--cacert', ca, `https://${host}:${fnd.port}/healthz`])).code
  expect(await code(wild.ca, 'a.shop.test')).toBe(0)
  expect(await code(main.ca, '127.0.0.1')).toBe(0)
  expect(await code(wild.ca, 'fn.test')).toBe(60)
})

test.each(['a', 'fn', 'fnd'])('the router finds paths at the host %s', async host => {
  const words = ['--cacert', main.ca, '-f', '-H', `host: ${host}`, `${fnd.url}/healthz`]
  expect((await curl(words)).code).toBe(0)
})

test('plain HTTP is redirected', async () => {
  const { out } = await curl([
    '-w',
    '%{http_code} %{redirect_url}',
    `http://fn.test:${plainPort}/v2/apps?a=1`,
  ])
  expect(out).toBe(`308 https://fn.test:${fnd.port}/v2/apps?a=1`)
})

test('the command line verifies the node, on its machine and from elsewhere', async () => {
  const localEnv = { XDG_STATE_HOME: join(fnd.dir, 'state') }
  expect((await cli(localEnv, 'call', 'default/echo', '-d', 'four')).out).toEndWith(',4]')
  const far = { FND_URL: fnd.url, FND_TOKEN: fnd.token }
  for (const name of ['FND_CA_FILE', 'SSL_CERT_FILE']) {
    expect((await cli({ ...far, [name]: main.ca }, 'apps', 'list')).out).toContain('default')
  }
  const refused = await cli(far, 'apps', 'list')
  expect(refused.code).toBe(3)
  expect(refused.err).toMatch(/is not trusted.*FND_CA_FILE/s)
})

test('new files are used once they match, and running calls finish', async () => {
  const old = pair('old', 'fn.test')
  await using node = await Fnd.start(files(old))
  const gate = `const gate = Promise.withResolvers(); let held = 0
    export default async r => {
      if (r.method === 'GET') return new Response(String(held))
      if (r.method === 'DELETE') gate.resolve()
      held++; await gate.promise; return new Response(r.headers.get('x-forwarded-for'))
    }`
  await deploy(node, 'gate', gate, '--max-instances', '1')
  const request = async (ca: string, ...words: string[]) =>
    (await curl(['--cacert', ca, ...words, urlOf(node, 'gate')])).out
  const held = ['--http1.1', '--http2'].map(version => request(old.ca, version, '-d', 'x'))
  await until(async () => (await request(old.ca)) === '2')
  copyFileSync(main.cert, old.cert)
  await until(() => node.logText().includes('stays in use: the key does not match'))
  expect(await request(old.ca)).toBe('2')
  copyFileSync(main.key, old.key)
  await untilOnly(main.ca, node)
  expect(await request(main.ca, '-X', 'DELETE')).toBe('127.0.0.1')
  expect(await Promise.all(held)).toEqual(['127.0.0.1', '127.0.0.1'])
  expect(await request(old.ca)).toBe('')
  expect(await node.stop()).toBe(0)
})

test('a WebSocket outlives a certificate change, and closes with the node', async () => {
  const old = pair('socket', '127.0.0.1')
  await using node = await Fnd.start(files(old))
  const source = `export default { fetch: (request, server) => void server.upgrade(request),
    websocket: { message: (socket, data) => socket.send(data) } }`
  await deploy(node, 'ws', source)
  const open = async (ca: string) => {
    const url = `wss://127.0.0.1:${node.port}/t/default/ws`
    const socket = new WebSocket(url, { tls: { ca: readFileSync(ca) } })
    await once(socket, 'open')
    return socket
  }
  const before = await open(old.ca)
  copyFileSync(main.cert, old.cert)
  copyFileSync(main.key, old.key)
  await untilOnly(main.ca, node)
  for (const socket of [before, await open(main.ca)]) {
    socket.send('hello')
    expect((await once(socket, 'message'))[0].data).toBe('hello')
  }
  expect(await node.stop()).toBe(0)
})

test('a combined chain and key file works with PROXY protocol and no HTTP/2', async () => {
  const both = join(dir, 'both.pem')
  await Bun.write(both, `\ufeff${readFileSync(main.key)}${readFileSync(main.cert)}`)
  const proxy = { FND_TRUSTED_PROXIES: '127.0.0.1', FND_PROXY_PROTOCOL: '1' }
  await using node = await Fnd.start({ ...proxy, FND_TLS_CERT_FILE: both, FND_NO_HTTP2: '1' })
  const words = ['--cacert', main.ca, '--haproxy-protocol', '-w', '%{http_code} %{http_version}']
  expect((await curl([...words, `${node.url}/healthz`])).out).toEndWith('200 1.1')
})

test.each([
  ['the key does not match', () => files({ ...main, key: wild.key })],
  ['no unencrypted private key', () => ({ FND_TLS_CERT_FILE: main.cert })],
  ['no such file', () => files({ ...main, cert: join(dir, 'none') })],
  ['one file for each', () => ({ FND_TLS_KEY_FILE: main.key })],
  [
    '--redirect-listen: requires --acme or --tls-cert',
    () => ({ FND_REDIRECT_LISTEN: '127.0.0.1:0' }),
  ],
  ['is in use', () => ({ ...files(main), FND_LISTEN: `127.0.0.1:${fnd.port}` })],
  [
    '--redirect-listen: port',
    () => ({ ...files(main), FND_REDIRECT_LISTEN: `127.0.0.1:${plainPort}` }),
  ],
])('a start is refused: %s', async (message, env) => {
  await using node = new Fnd({ ...env(), FND_PEER_LISTEN: '127.0.0.1:0' })
  const { code, err } = await cli(node.environment)
  expect(err).toContain(message)
  expect(code).toBeGreaterThan(0)
})
