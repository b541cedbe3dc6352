/** Requests that stay open on a web service: how many, and for how long. */
import { expect, test } from 'bun:test'
import { type FnFields, RawConnection, sharedFnd } from '../../e2e/fnd.ts'
import { enqueue, waitForResult } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import { deployService } from './setup.ts'

const fnd = sharedFnd()

const source = `let open = 0
const ways = {
  page: res => open >= Number(process.env.THREADS) || res.end(String(open)),
  poll: res => { open += 1 },
  silent: res => { open += 1; res.write('.') },
  ticks: res => setInterval(() => res.write('.'), 50),
  large: res => res.end(Buffer.alloc(64 << 20)),
  upload: (res, req) => req.resume().on('end', () => res.end('saved')),
}
require('http').createServer((req, res) => ways[req.url.slice(1) || 'page'](res, req))
  .listen(process.env.PORT)`

async function deploy(fields: FnFields = {}) {
  const service = await deployService(fnd, { files: { 'server.js': source } }, fields)
  const page = async () => (await fetch(`${service.url}/`)).text()
  await page()
  const connections = new DisposableStack()
  const hold = (way: string, count: number) => {
    const request = `GET /t/e2e/${service.name}/${way} HTTP/1.1\r\nhost: a\r\n\r\n`
    for (let at = 0; at < count; at++) connections.use(new RawConnection(fnd.port).send(request))
  }
  const status = () => fnd.describe(service.fn.id)
  return { ...service, page, hold, status, [Symbol.dispose]: () => connections.dispose() }
}

const mayGrow = { 'max-instances': 3 }

test('open streams and long polls keep neither visitors nor queued calls waiting', async () => {
  using site = await deploy({ settings: mayGrow })
  site.hold('silent', 200)
  site.hold('poll', 200)
  await until(async () => (await site.page()) === '400', 'one instance has all requests')
  expect((await waitForResult(fnd, await enqueue(`${site.url}/`))).state).toBe('done')
  expect((await site.status()).instances).toHaveLength(1)
})

test('a concurrency that was set counts open streams', async () => {
  using site = await deploy({ settings: { ...mayGrow, concurrency: 2 } })
  site.hold('silent', 3)
  await until(async () => (await site.status()).instances.length > 1, 'another instance starts')
})

test.concurrent('a service that stops responding gets more instances', async () => {
  using site = await deploy({ settings: mayGrow, config: { THREADS: '100' } })
  site.hold('poll', 100)
  await until(async () => {
    site.hold('poll', 1)
    await Bun.sleep(100)
    return (await site.status()).instances.length > 1
  }, 'another instance starts')
})

/** Longer than the timeout of the services below. */
const longMs = 3000
const timeout = 2

test.concurrent('the timeout ends silence, and a stream of a replaced instance', async () => {
  using site = await deploy({ timeout })
  const silent = (await fetch(`${site.url}/silent`)).text().catch(() => 'cut')
  const poll = fetch(`${site.url}/poll`)
  const ticks: number[] = []
  const count = new WritableStream<Uint8Array>({ write: chunk => void ticks.push(...chunk) })
  const ended = (await fetch(`${site.url}/ticks`)).body?.pipeTo(count).catch(() => 'cut')
  await until(() => ticks.length * 50 > longMs, 'the stream outlasts the timeout')
  expect(await silent).toBe('cut')
  expect((await poll).status).toBe(504)
  await fnd.api('PUT', `/v2/fns/${site.fn.id}`, { config: { A: 'changed' } })
  expect(await ended).toBe('cut')
})

test.concurrent('a steady upload and a slow download outlast the timeout', async () => {
  using site = await deploy({ timeout })
  async function* body() {
    for (let sentMs = 0; sentMs < longMs; sentMs += 50) yield await Bun.sleep(50).then(() => '.')
  }
  const download = await fetch(`${site.url}/large`)
  const upload = await fetch(`${site.url}/upload`, { method: 'POST', body: body() })
  expect(await upload.text()).toBe('saved')
  expect((await download.bytes()).length).toBe(64 << 20)
})
