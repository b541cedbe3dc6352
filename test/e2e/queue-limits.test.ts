/** The queue at the node's configured limits and at its memory limit. */

import { expect, test } from 'bun:test'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { cli } from '../cluster-e2e/local-cluster.ts'
import { until } from '../until.ts'
import { Fnd } from './fnd.ts'
import { detach, enqueue, Observer, stateOf, waitForResult } from './queued.ts'

const later = { 'fnd-delay': '1h' }
const hello = { source: 'export default () => "hi"' }

test.each([
  ['FND_QUEUE_MAX_CALLS', '1'],
  ['FND_QUEUE_MAX_KEYS', '1'],
  ['FND_QUEUE_MAX_BYTES', '64000'],
])('reaching %s gives an error that names it', async (name, value) => {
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
  await until(() => observer.events.length >= 2, 'two instances run', 30_000)
  expect((await stateOf(fnd, await enqueue(slow.url), 2)).state).toBe('waiting')
  const other = await fnd.deploy('other', hello)
  expect((await waitForResult(fnd, await enqueue(other.url))).state).toBe('done')
  expect(observer.events).toHaveLength(2)
  for (const name of ['second', 'third'])
    await stateOf(fnd, await enqueue((await observer.deploy(fnd, name)).url, { hold: true }), 1)
  expect((await fetch(other.url)).status).toBe(200)
})

test('functions that do not fit in memory together take turns', async () => {
  using observer = new Observer()
  await using fnd = await Fnd.start({ FND_MAX_TOTAL_MEMORY_BYTES: String(512 * 2 ** 20) })
  const small = await observer.deploy(fnd, 'small', { concurrency: 1 })
  const large = await fnd.deploy('large', hello, { memory: 400 })
  await detach(`${small.invokeUrl}/batch`, '{"body":{"sleep":200}}\n'.repeat(1000))
  await until(() => observer.events.length > 0)
  expect((await waitForResult(fnd, await enqueue(large.url))).state).toBe('done')
  const { length } = observer.events
  await until(() => observer.events.length > length)
})

test('a refused call leaves no file and evicts no result', async () => {
  await using fnd = await Fnd.start({ FND_QUEUE_MAX_BYTES: '19000' })
  const { url } = await fnd.deploy('f', hello)
  const call = await enqueue(url)
  await waitForResult(fnd, call)
  for (const bytes of [20_000, 200_000])
    expect((await detach(url, 'x'.repeat(bytes))).status).toBe(429)
  expect(readdirSync(join(fnd.dataDir, 'bodies'), { recursive: true })).toEqual(['drafts'])
  expect((await stateOf(fnd, call)).state).toBe('done')
})

test('visitors who fill their share keep out no route or token, and status warns', async () => {
  await using fnd = await Fnd.start({ FND_QUEUE_MAX_CALLS: '32' })
  const settings = { async: true, paused: true, 'max-waiting': 4 }
  const { url, invokeUrl } = await fnd.deploy('f', hello, { settings })
  const post = async (headers = {}) => (await fetch(url, { method: 'POST', headers })).status
  const authorization = `Bearer ${fnd.token}`
  for (let count = 0; count < 4; count++) expect(await post(later)).toBe(202)
  const choices = [
    later,
    { 'fnd-not-before': new Date(Date.now() + 1e9).toJSON() },
    { 'fnd-key': 'k' },
  ]
  for (const headers of choices) expect(await post(headers)).toBe(429)
  const batch = await detach(`${invokeUrl}/batch`, '{"body":""}', { authorization, ...later })
  expect([batch.status, await post(), await post({ authorization, ...later })]).toEqual([
    202, 202, 202,
  ])
  expect((await cli(fnd, 'call', '--async', 'e2e/f')).code).toBe(0)
  const { stdout } = await cli(fnd, 'status')
  expect(stdout).toContain('the queue has refused calls of e2e/f')
})
