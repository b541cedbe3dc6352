/** Tests killing a process while it enqueues calls. */
import { expect, test } from 'bun:test'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { seeded } from '../../seed.ts'
import { outputUntilKilled, temporaryDir } from '../sample.ts'
import { openQueueing } from './calls.ts'

const keeper = join(import.meta.dir, '../fixtures/keeper.ts')

test('kill -9 loses no acknowledged call or result', async () => {
  using dir = temporaryDir()
  const moments = await fc.sample(fc.integer({ min: 0, max: 500 }), seeded(4))
  const kept: string[] = []
  const ended = new Set<string>()
  for (const [round, forMs] of moments.entries()) {
    // In every other round, the log is continually truncated up to the flushed index.
    const trailing = round % 2 === 0 ? '10' : '10000'
    const text = await outputUntilKilled([keeper, dir.path, `r${round}`, trailing], forMs)
    for (const line of text.split('\n').slice(1, -1)) {
      const [what, id = ''] = line.split(' ')
      if (what === 'kept') kept.push(id)
      else ended.add(id)
    }
    await using store = await openQueueing(dir.path)
    const { queue } = store
    for (const id of kept) {
      const state = queue.call(id)?.state
      // A result may be stored without having been acknowledged.
      if (ended.has(id)) expect(`${id} ${state}`).toBe(`${id} done`)
      else expect(['waiting', 'done']).toContain(state ?? 'lost')
      expect(queue.call(`${id}-second`)?.state).toBe('waiting')
      expect(Buffer.from(queue.request(id)?.body ?? []).toString()).toBe(`body of ${id}`)
    }
    const { waiting, done } = queue.totals
    expect(waiting).toBe(queue.functions().reduce((sum, fn) => sum + fn.waiting, 0))
    expect(queue.due('f', Date.now(), 1e6).length).toBe(queue.function('f').waiting)
    expect(waiting + done).toBeGreaterThanOrEqual(2 * kept.length)
  }
  expect(kept.length).toBeGreaterThan(moments.length)
  expect(ended.size).toBeGreaterThan(0)
})
