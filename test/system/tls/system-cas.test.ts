/**
 * A node trusts the system's CAs. The first such connection installs them for the whole process, so
 * each kind has a node of its own.
 */
import { expect, test } from 'bun:test'
import { copyFileSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd } from '../../e2e/fnd.ts'
import { shared } from '../../shared.ts'
import { temporaryDir } from '../../store/sample.ts'
import { until } from '../../until.ts'
import { makeCerts } from '../docker/certs.ts'

const dir = shared(temporaryDir()).path
makeCerts(dir, ['127.0.0.1'])
const store = join(dir, 'store')
mkdirSync(store)
copyFileSync(join(dir, 'ca.pem'), join(store, 'ca.pem'))

const paths = new Set<string>()
const receiver = shared(
  Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    tls: {
      cert: Bun.file(join(dir, 'server-cert.pem')),
      key: Bun.file(join(dir, 'server-key.pem')),
    },
    fetch(request) {
      paths.add(new URL(request.url).pathname)
      return Response.json({})
    },
  }),
)
const { origin, host } = receiver.url
const source = 'export default () => "hi"'

test('a callback', async () => {
  await using fnd = await Fnd.start({ SSL_CERT_DIR: store, FND_CALLBACK_HOSTS: host })
  const { invokeUrl } = await fnd.deploy('hi', { source })
  const headers = { 'fn-invoke-type': 'detached', 'fnd-callback': `${origin}/done` }
  expect((await fetch(invokeUrl, { method: 'POST', headers })).status).toBe(202)
  await until(() => paths.has('/done'), 'the callback arrives')
})

test('the export of spans', async () => {
  await using fnd = await Fnd.start({
    SSL_CERT_DIR: store,
    OTEL_EXPORTER_OTLP_ENDPOINT: origin,
    OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json',
    OTEL_BSP_SCHEDULE_DELAY: '100',
  })
  await fetch((await fnd.deploy('hi', { source })).url)
  await until(() => paths.has('/v1/traces'), 'the spans arrive')
})

test('the webhook, but only if the system has its CA', async () => {
  for (const isTrusted of [false, true]) {
    await using fnd = await Fnd.start(isTrusted ? { SSL_CERT_DIR: store } : {})
    await fnd.api('PUT', '/fnd/v1/webhook', { url: `${origin}/hook` })
    expect(await fnd.api('POST', '/fnd/v1/webhook/test')).toMatchObject({ delivered: isTrusted })
  }
})
