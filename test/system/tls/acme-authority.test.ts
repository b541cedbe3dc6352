/** The compiled binary obeys an ACME CA's renewal information, errors and rate limits. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { connect } from 'node:tls'
import { Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { cli, curl, deploy, run } from '../../tls/clients.ts'
import { until } from '../../until.ts'
import { AcmeProxy } from './acme-proxy.ts'
import { startPebble } from './pebble.ts'

setDefaultTimeout(180_000)
const on = (fnd: Fnd, ...words: string[]) => cli({ FND_DATA: fnd.dataDir }, ...words)
const acme = (port: number) => ({ FND_ACME: 'fn.test', FND_REDIRECT_LISTEN: `127.0.0.1:${port}` })
const listed = async (fnd: Fnd) => JSON.parse((await on(fnd, 'certs', 'list', '--json')).out)

/** The certificate that the node serves, in PEM; `''` unless it verifies. */
function servedBy({ port }: Fnd, root: string): Promise<string> {
  return new Promise(resolve => {
    const options = { host: '127.0.0.1', port, servername: 'fn.test', ca: readFileSync(root) }
    const socket = connect(options, () => {
      resolve(String(socket.getPeerX509Certificate()))
      socket.destroy()
    }).on('error', () => resolve(''))
  })
}

/** Computes the RFC 9773 certificate identifier with openssl. */
async function idOf(pem: string): Promise<string> {
  const command = ['openssl', 'x509', '-noout', '-serial', '-ext', 'authorityKeyIdentifier']
  const { out } = await run(command, { PATH: process.env.PATH ?? '' }, pem)
  const serial = /serial=(\w+)/.exec(out)?.[1]?.replace(/^[89A-F]/, '00$&') ?? ''
  const key = /(?:[\dA-F]{2}:)+[\dA-F]{2}/.exec(out)?.[0].replaceAll(':', '') ?? ''
  return [key, serial].map(hex => Buffer.from(hex, 'hex').toString('base64url')).join('.')
}

function problem(status: number, type: string, detail: string, retryAfter?: string): Response {
  const headers = retryAfter === undefined ? {} : { 'retry-after': retryAfter }
  return Response.json({ type: `urn:ietf:params:acme:error:${type}`, detail }, { status, headers })
}

test('a revoked certificate is replaced at once, the next one in its window', async () => {
  const httpPort = await freePort()
  await using pebble = await startPebble(httpPort)
  await using proxy = new AcmeProxy(pebble)
  const [start, end] = [new Date(Date.now() + 86_400_000), new Date(Date.now() + 90_000_000)]
  const past = { start: new Date(Date.now() - 9000), end: new Date(Date.now() - 8000) }
  proxy.window = id => (id === proxy.requestedIds[0] ? past : { start, end })
  await using fnd = await Fnd.start({ ...proxy.env, ...acme(httpPort) })
  await until(async () => {
    const due = new Date((await listed(fnd))[0].next_order_at)
    return due >= start && due <= end
  }, 'the second certificate has a renewal window')
  await until(() => fnd.logText().includes('https://ca.test/why'), 'the explanation is logged')
  const [first, second = ''] = proxy.requestedIds
  expect(new Set(proxy.orders.map(order => order.replaces))).toEqual(new Set([undefined, first]))
  await until(
    async () => (await idOf(await servedBy(fnd, pebble.root))) === second,
    'the second certificate is served',
  )

  proxy.intercept = path =>
    path === '/order-plz' && proxy.orders.at(-1)?.replaces === second
      ? problem(409, 'alreadyReplaced', 'it was replaced')
      : undefined
  await on(fnd, 'certs', 'renew', 'fn.test')
  await until(
    () => proxy.requestedIds.length === 3,
    'a third certificate is ordered without `replaces`',
  )
  expect(proxy.orders.map(order => order.replaces)).toContain(second)
})

test('a 503 at any step wastes no order, and a rate limit delays only its name', async () => {
  const httpPort = await freePort()
  await using pebble = await startPebble(httpPort)
  await using proxy = new AcmeProxy(pebble)
  const refused = new Set<string>()
  proxy.intercept = path => {
    const step = path.split('/')[1] ?? ''
    if (refused.has(step)) return undefined
    refused.add(step)
    return problem(503, 'serverInternal', 'busy', step === 'order-plz' ? undefined : '0')
  }
  await using fnd = await Fnd.start({ ...proxy.env, ...acme(httpPort) })
  await until(async () => (await servedBy(fnd, pebble.root)) !== '', 'a certificate is issued')
  expect(refused.size).toBeGreaterThan(7)
  expect(fnd.logText()).not.toContain('cannot obtain')
  expect((await on(fnd, 'status')).code).toBe(0)

  proxy.intercept = path =>
    path === '/order-plz'
      ? problem(429, 'rateLimited', 'too many certificates', '122400')
      : undefined
  const before = proxy.orders.length
  await deploy(fnd, 'shop', 'export default () => "hi"', '--host', 'shop.test')
  await until(
    async () => (await listed(fnd))[1].error === 'too many certificates',
    'the refusal is reported',
  )
  const hours = (Date.parse((await listed(fnd))[1].next_order_at) - Date.now()) / 3_600_000
  expect(hours).toBeCloseTo(34, 1)
  expect(proxy.orders.length).toBe(before + 1)
  expect(await on(fnd, 'status')).toMatchObject({
    code: 6,
    out: expect.stringMatching(/\(node 1\): .* shop.test cannot be issued: too many certificates/),
  })
  const { out } = await curl(['--cacert', pebble.root, `https://fn.test:${fnd.port}/metrics`])
  expect(out).toMatch(/^fnd_tls_certificate_expiry_timestamp_seconds\{name="fn.test",.* \d{10}$/m)
  expect(out).toMatch(/^fnd_tls_certificate_expiry_timestamp_seconds\{name="shop.test",.* 0$/m)
  expect(out).toContain('\nfnd_tls_expiry_timestamp_seconds 0\n')
  expect(out).toContain('\nfnd_warnings{code="certificate-not-issued"} 1\n')
})

test('an order that the CA interrupts at the download is continued', async () => {
  const httpPort = await freePort()
  await using pebble = await startPebble(httpPort)
  await using proxy = new AcmeProxy(pebble)
  let refusals = 0
  // The fourth refusal ends the attempt.
  proxy.intercept = path =>
    path.startsWith('/certZ/') && refusals++ < 4
      ? problem(503, 'rateLimited', 'busy', '0')
      : undefined
  await using fnd = await Fnd.start({ ...proxy.env, ...acme(httpPort) })
  await until(async () => (await servedBy(fnd, pebble.root)) !== '', 'a certificate is served')
  expect(fnd.logText()).toContain('cannot obtain a certificate for fn.test: busy')
  expect(proxy.orders).toHaveLength(1)
})

test('a name validates behind a proxy that redirects port 80 to HTTPS', async () => {
  const tlsPort = await freePort()
  await using front = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: ({ url }) => Response.redirect(`https://127.0.0.1:${tlsPort}${new URL(url).pathname}`),
  })
  await using pebble = await startPebble(front.port ?? 0)
  const listen = { FND_LISTEN: `127.0.0.1:${tlsPort}` }
  await using fnd = await Fnd.start({ ...pebble.env, ...acme(0), ...listen })
  await until(async () => (await servedBy(fnd, pebble.root)) !== '', 'a certificate is issued')

  await deploy(fnd, 'shop', 'export default () => "mine"', '--host', 'shop.test')
  const foreign = `https://shop.test:${tlsPort}/.well-known/acme-challenge/foreign`
  await until(
    async () => (await curl(['--cacert', pebble.root, foreign])).out === 'mine',
    "the function's host is served over TLS",
  )
})
