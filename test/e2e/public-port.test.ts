/** What proxies and clients on a public port expect of the compiled server. */

import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { readAll } from '../http/serve.ts'
import { until } from '../until.ts'
import { binary, Fnd, header, RawConnection, raw } from './fnd.ts'
import { fnd } from './public-port-setup.ts'

const get = (path: string) => `GET ${path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n`
const proxied = { FND_TRUSTED_PROXIES: '127.0.0.0/8', FND_PROXY_PROTOCOL: '1' }

test('early hints reach the client, and headers listed in Connection do not', async () => {
  const { text } = await raw(fnd.port, get('/t/e2e/hints'))
  expect(text).toStartWith(
    'HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\nHTTP/1.1 200 OK\r\n',
  )
  expect(text).toContain('X-Kept: 1')
  expect(text).not.toContain('X-Hop')
  const ofModule = await raw(fnd.port, get('/t/e2e/echo'))
  expect([header(ofModule, 'x-kept'), header(ofModule, 'x-hop')]).toEqual(['1', undefined])
})

const upload = (line: string, length: number) =>
  `${line} HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-length: ${length}\r\n\r\n`

test.each([
  ['POST /t/e2e/none', 1_000_000, 404],
  ['POST /t/e2e/echo', 3_000_000, 413],
  ['POST /v2/apps', 1000, 401],
  [`PUT /fnd/v1/bundles/${'0'.repeat(64)}`, 1_000_000, 401],
])('%s of %d bytes gets %d instead of 100 Continue', async (line, length, status) => {
  const response = await raw(fnd.port, upload(line, length))
  expect([response.status, header(response, 'connection')]).toEqual([status, 'close'])
})

test.each([5, 1_000_000])('an accepted upload of %d bytes gets 100 Continue', async length => {
  using connection = new RawConnection(fnd.port).send(upload('POST /t/e2e/echo', length))
  expect(await connection.read(/\r\n\r\n/)).toBe('HTTP/1.1 100 Continue\r\n\r\n')
  expect(await connection.send(`${'x'.repeat(length - 1)}!`).read(/x!/)).toContain('200 OK')
})

/** When the keepalive timer of a local connection fires, as /proc shows it; NaN if it has none. */
function keepaliveSeconds(port: number, peerPort: number): number {
  const hex = (value: number) => value.toString(16).toUpperCase().padStart(4, '0')
  const row = new RegExp(`:${hex(port)} \\w+:${hex(peerPort)} 01 \\S+ 02:(\\w+)`)
  return Number.parseInt(row.exec(readFileSync('/proc/net/tcp', 'utf8'))?.[1] ?? '', 16) / 100
}

test.each([{}, proxied])('connections have TCP keepalive and an idle limit: %j', async env => {
  await using own = await Fnd.start({ ...env, FND_HTTP_KEEPALIVE_TIMEOUT: '2s' })
  const source = "export default async () => { await Bun.sleep(3500); return 'late' }"
  await own.deploy('slow', { source })
  using connection = new RawConnection(own.port).send('GET /t/e2e/slow HTTP/1.1\r\nhost: x\r\n\r\n')
  await connection.read(/late/)
  const keepaliveS = () => keepaliveSeconds(own.port, connection.socket.localPort ?? 0)
  await until(() => keepaliveS() > 40 && keepaliveS() <= 60, 'a keepalive timer of a minute is set')
  await connection.read(undefined, 20_000)
})

test('the command line works when a local proxy uses the PROXY protocol', async () => {
  await using own = await Fnd.start(proxied)
  await own.deploy('from', {
    source: "export default { fetch: r => new Response(r.headers.get('x-forwarded-for')) }",
  })
  const cli = Bun.spawn([binary, 'apps', 'list', '--url', own.url], { env: own.environment })
  expect(await cli.stdout.text()).toContain('e2e')
  const header = 'PROXY TCP6 ::ffff:192.0.2.1 ::1 1 2\r\n'
  expect((await raw(own.port, header + get('/t/e2e/from'))).body).toBe('192.0.2.1')

  const remote = connect({ port: own.port, host: '127.0.0.1', localAddress: '127.0.0.9' })
  remote.write(get('/healthz'))
  expect(await readAll(remote)).toBe('')
  await until(() => own.logText().includes('no valid PROXY header'), 'a warning is logged')
})
