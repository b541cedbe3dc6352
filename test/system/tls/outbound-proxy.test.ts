/** A server with the settings of "Behind an outbound proxy" in docs/topics/installing.md. */
import { expect, test } from 'bun:test'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { pipeline } from 'node:stream'
import { parseEnv } from 'node:util'
import { Fnd } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { cli } from '../../tls/clients.ts'
import { until } from '../../until.ts'
import { Daemon } from '../docker/daemon.ts'
import { Section } from '../manual/section.ts'
import { startPebble } from './pebble.ts'

/** Opens tunnels to loopback, and responds to plain requests itself. */
async function startProxy() {
  const targets: string[] = []
  const server = createServer((request, response) => {
    targets.push(request.url ?? '')
    response.end()
  })
  server.on('connect', ({ url = '' }, client) => {
    targets.push(url)
    client.write('HTTP/1.1 200 OK\r\n\r\n')
    pipeline(client, connect(Number(url.split(':')[1]), '127.0.0.1'), client, () => undefined)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const page = new Section('topics/installing.md', 'Behind an outbound proxy')
  const env = parseEnv(page.block('NO_PROXY', { 'proxy.example.com:3128': address }))
  return { targets, env: env as Record<string, string>, [Symbol.dispose]: () => server.close() }
}

const on = (fnd: Fnd, line: string) => cli({ FND_DATA: fnd.dataDir }, ...line.split(' '))

test('a certificate is ordered through the proxy', async () => {
  using proxy = await startProxy()
  const httpPort = await freePort()
  await using pebble = await startPebble(httpPort)
  const directory = pebble.env.FND_ACME_DIRECTORY.replace('127.0.0.1', 'localhost')
  const acme = {
    FND_ACME: 'fn.test',
    FND_ACME_DIRECTORY: directory,
    FND_REDIRECT_LISTEN: `127.0.0.1:${httpPort}`,
  }
  // This CA is on loopback, which the manual's settings exempt.
  await using fnd = await Fnd.start({ ...pebble.env, ...acme, ...proxy.env, NO_PROXY: '' })
  const expiry = async () => JSON.parse((await on(fnd, 'certs list --json')).out)[0]?.expires_at
  await until(async () => (await expiry()) ?? undefined, 'the certificate is issued', 60_000)
  expect(new Set(proxy.targets)).toEqual(new Set([new URL(directory).host]))
}, 180_000)

test('the webhook uses the proxy unless it is exempt, and Docker does not', async () => {
  using proxy = await startProxy()
  await using daemon = await Daemon.start()
  await using receiver = Bun.serve({ hostname: '127.0.0.1', port: 0, fetch: () => new Response() })
  await using fnd = await Fnd.start({ ...proxy.env, DOCKER_HOST: daemon.host })
  for (const url of ['http://chat.test/hook', receiver.url.href]) {
    await on(fnd, `webhook set ${url}`)
    expect(await on(fnd, 'webhook test')).toMatchObject({ code: 0 })
  }
  expect((await on(fnd, 'doctor')).out).toContain('a test container has run')
  expect(proxy.targets).toEqual(['http://chat.test/hook'])
}, 180_000)
