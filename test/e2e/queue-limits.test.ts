/** The queue at the limits of the node: settings, memory and disk. */
import { expect, test } from 'bun:test'
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Fnd, until } from './fnd.ts'
import { detach, endOf, enqueue, Observer, stateOf } from './queued.ts'

const later = { 'fnd-delay': '1h' }
const hello = { source: 'export default () => "hi"' }

test.each([
  ['FND_QUEUE_MAX_CALLS', '1'],
  ['FND_QUEUE_MAX_KEYS', '1'],
  ['FND_QUEUE_MAX_BYTES', '8000'],
])('%s is named at its limit', async (name, value) => {
  await using fnd = await Fnd.start({ [name]: value })
  const { url } = await fnd.deploy('f', hello)
  await enqueue(url, 'x'.repeat(5000), { ...later, 'idempotency-key': 'a' })
  const refused = await detach(url, 'x'.repeat(5000), { 'idempotency-key': 'b' })
  expect([refused.status, await refused.text()]).toEqual([429, expect.stringContaining(name)])
  expect(await fnd.metric('fnd_async_refused_total')).toBe(1)
})

test('a slow function leaves memory for others', async () => {
  using observer = new Observer()
  await using fnd = await Fnd.start({
    FND_MAX_TOTAL_MEMORY_BYTES: String(512 * 2 ** 20),
    FND_SPARE_WORKERS: '0',
  })
  const slow = await observer.deploy(fnd, 'slow', { concurrency: 1 })
  for (let count = 0; count < 8; count++) await enqueue(slow.url, { hold: true })
  await until(() => observer.heard.length >= 2, 'two instances', 30_000)
  expect((await stateOf(fnd, await enqueue(slow.url), 2)).state).toBe('waiting')
  const other = await fnd.deploy('other', hello)
  expect((await endOf(fnd, await enqueue(other.url))).state).toBe('done')
  expect(observer.heard).toHaveLength(2)
  for (const name of ['second', 'third'])
    await stateOf(fnd, await enqueue((await observer.deploy(fnd, name)).url, { hold: true }), 1)
  expect((await fetch(other.url)).status).toBe(200)
})

test('functions that do not fit the memory together take turns', async () => {
  using observer = new Observer()
  await using fnd = await Fnd.start({ FND_MAX_TOTAL_MEMORY_BYTES: String(512 * 2 ** 20) })
  const small = await observer.deploy(fnd, 'small', { concurrency: 1 })
  const large = await fnd.deploy('large', hello, { memory: 400 })
  await detach(`${small.invokeUrl}/batch`, '{"body":{"sleep":200}}\n'.repeat(1000))
  await until(() => observer.heard.length > 0)
  expect((await endOf(fnd, await enqueue(large.url))).state).toBe('done')
  const { length } = observer.heard
  await until(() => observer.heard.length > length)
})

test('a refused call leaves no file, and costs nobody a result', async () => {
  await using fnd = await Fnd.start({ FND_QUEUE_MAX_BYTES: '10000' })
  const { url } = await fnd.deploy('f', hello)
  const call = await enqueue(url)
  await endOf(fnd, call)
  for (const bytes of [20_000, 200_000])
    expect((await detach(url, 'x'.repeat(bytes))).status).toBe(429)
  expect(readdirSync(join(fnd.dataDir, 'bodies'), { recursive: true })).toEqual(['drafts'])
  expect((await stateOf(fnd, call)).state).toBe('done')
})

test('a disk that is nearly full takes no calls, and still records ends', async () => {
  using observer = new Observer()
  await using fnd = new Fnd()
  await Bun.$`mkdir -p ${fnd.dataDir} && mount -t tmpfs -o size=170m,mode=711 tmpfs ${fnd.dataDir}`
  try {
    await fnd.start()
    const { url } = await observer.deploy(fnd, 'f')
    const call = await enqueue(url, { hold: true })
    await observer.hears(1, call.id)
    const filler = join(fnd.dataDir, 'filler')
    writeFileSync(filler, Buffer.alloc(60 * 2 ** 20))
    await until(async () => (await detach(url)).status === 507)
    observer.release(call.id)
    expect((await endOf(fnd, call)).state).toBe('done')
    rmSync(filler)
    await until(async () => (await detach(url)).status === 202)
  } finally {
    await fnd.stop()
    await Bun.$`umount -l ${fnd.dataDir}`
  }
})
