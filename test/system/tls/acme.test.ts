/** The compiled binary obtains certificates from Pebble, on loopback. */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { connect } from 'node:tls'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { freePort, reservePeerPort } from '../../launcher.ts'
import { cli, curl, deploy, listenersAt, run } from '../../tls/clients.ts'
import { until } from '../../until.ts'
import { startPebble } from './pebble.ts'

setDefaultTimeout(180_000)
const on = (fnd: Fnd, ...words: string[]) => cli({ FND_DATA: fnd.dataDir }, ...words)
const acme = (port: number) => ({ FND_ACME: 'fn.test', FND_REDIRECT_LISTEN: `127.0.0.1:${port}` })

/** The serial number of the certificate that the node serves; `''` unless it verifies. */
function serialAt({ port }: Fnd, root: string, servername = 'fn.test'): Promise<string> {
  return new Promise(resolve => {
    const socket = connect({ host: '127.0.0.1', port, servername, ca: readFileSync(root) }, () => {
      resolve(socket.getPeerCertificate().serialNumber)
      socket.destroy()
    }).on('error', () => resolve(''))
  })
}

test('a cluster shares challenges and certificates, also after losing its leader', async () => {
  const httpPort = await freePort()
  await using pebble = await startPebble(httpPort)
  const peer = `127.0.0.1:${await freePort()}`
  await using first = await Fnd.start({ ...pebble.env, ...acme(0), FND_PEER_LISTEN: peer })
  // Nothing listens yet on the port from which the CA fetches the challenge.
  await until(
    async () => /not issued.*refused/s.test((await on(first, 'certs')).out),
    'the failure is reported',
  )

  const join = { ...pebble.env, FND_JOIN: peer }
  await using second = await Fnd.start({ ...join, ...acme(httpPort), ...(await reservePeerPort()) })
  await using third = await Fnd.start({ ...join, ...acme(0), ...(await reservePeerPort()) })
  const voters = async () => (await on(first, 'nodes', 'list')).out.match(/leader|voter/g)?.length
  await until(async () => (await voters()) === 3, 'there are three voters')
  expect(first.logText().match(/cannot obtain/g)).toHaveLength(1)
  expect((await on(third, 'certs', 'renew', 'other.test')).code).toBe(5)
  expect((await on(third, 'certs', 'renew', 'fn.test')).code).toBe(0)
  const serials = () => Promise.all([first, second, third].map(one => serialAt(one, pebble.root)))
  await until(async () => !(await serials()).includes(''), 'all nodes serve a certificate')
  await until(
    () => [first, second, third].every(one => listenersAt(one.port) === 1),
    'each node has closed the listener with its old certificates',
  )
  const [serial = '', ...others] = await serials()
  expect(others).toEqual([serial, serial])

  await first.stop('SIGKILL')
  await until(
    async () => (await on(third, 'apps', 'create', 'probe')).code === 0,
    'there is a leader',
  )
  await deploy(third, 'shop', 'export default r => new Response(r.url)', '--host', 'shop.test')
  const url = `https://shop.test:${third.port}/cart`
  await until(
    async () => (await curl(['--cacert', pebble.root, url])).out === url,
    "the function's host is served over TLS",
  )
  await first.start()
  await until(
    async () => (await serialAt(first, pebble.root, 'shop.test')) !== '',
    'the node has caught up',
  )
  await until(
    () => listenersAt(first.port) === 1,
    'the listener with the old certificates is closed',
  )
  expect(await serialAt(first, pebble.root)).toBe(serial)

  const holding = async (text: string): Promise<string[]> =>
    (await run(['grep', '-rl', text, second.dataDir], second.environment)).out.match(/.+/g) ?? []
  const [state, keys] = [await holding('shop.test'), await holding('PRIVATE KEY')]
  expect(state).not.toEqual([])
  expect(state.filter(file => keys.includes(file))).toEqual([])
  const unknown = await fetch(`http://127.0.0.1:${httpPort}/.well-known/acme-challenge/none`)
  expect(unknown.status).toBe(404)
})

test('a deploy explains a missing certificate, and a corrected record leads to one', async () => {
  const httpPort = await freePort()
  await using pebble = await startPebble(httpPort)
  // The former server of the names. It holds the validation of one until the test lets it go.
  const hold = Promise.withResolvers<void>()
  const validated = new Set<string>()
  using _former = Bun.serve({
    hostname: '127.0.0.8',
    port: httpPort,
    idleTimeout: 0,
    async fetch({ url }) {
      validated.add(url)
      if (url.includes('//slow.test')) await hold.promise
      return new Response(null, { status: 404 })
    },
  })
  const ordersOf = (host: string) => [...validated].filter(url => url.includes(`//${host}`)).length
  for (const host of ['slow.test', 'moved.test']) await pebble.setRecord(host, '127.0.0.8')
  await using fnd = await Fnd.start({ ...pebble.env, ...acme(httpPort) })
  using work = new Workspace(fnd, { 'index.html': '' })
  const hosts = ['slow', 'moved', 'ready'].flatMap(name => ['--host', `${name}.test`])
  const deploySite = () => on(fnd, 'deploy', work.dir, '--app', 'shop', '--name', 'web', ...hosts)
  // A handshake would count as a visit, and only the record shall lead to the order.
  const logged = (text: string) => until(() => fnd.logText().includes(text), text, 120_000)

  expect(await deploySite()).toMatchObject({
    code: 0,
    err: expect.stringContaining('slow.test has no valid certificate yet'),
  })
  await logged('obtained a certificate for ready.test')
  hold.resolve()
  await logged('cannot obtain a certificate for moved.test')
  await pebble.setRecord('moved.test')
  await logged('obtained a certificate for moved.test')

  await until(async () => /^slow.test: /m.test((await on(fnd, 'certs')).out), 'the order fails')
  const { err } = await deploySite()
  expect(err).toContain('slow.test has no valid certificate yet: validation failed')
  expect(err).not.toContain('ready.test')
  await until(() => ordersOf('slow.test') >= 2, 'the deploy leads to another order')
})

test('a certificate is renewed automatically, with an external account', async () => {
  const httpPort = await freePort()
  const key = Buffer.alloc(32, 7).toString('base64url')
  await using pebble = await startPebble(httpPort, {
    certificateValidityPeriod: 8,
    externalAccountBindingRequired: true,
    externalAccountMACKeys: { ada: key },
  })
  const account = { FND_ACME_EAB: `ada:${key}`, FND_ACME_EMAIL: 'ada@fn.test' }
  await using fnd = await Fnd.start({ ...pebble.env, ...acme(httpPort), ...account })
  const seen = new Set([''])
  await until(
    async () => seen.add(await serialAt(fnd, pebble.root)).size > 2,
    'two certificates were served',
  )
  const metrics = ['--cacert', pebble.root, `https://fn.test:${fnd.port}/metrics`]
  const expiry = /^fnd_tls_expiry_timestamp_seconds \d{10}$/m
  await until(async () => expiry.test((await curl(metrics)).out), 'the metric is updated')
  expect(await fnd.stop()).toBe(0)

  await using untrusting = await Fnd.start({
    ...pebble.env,
    ...acme(0),
    FND_ACME_CA_FILE: pebble.root,
  })
  await until(
    async () => (await on(untrusting, 'certs')).out.includes('unable to verify'),
    'the certificate of the CA is rejected',
  )
})
