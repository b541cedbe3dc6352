import { expect, test } from 'bun:test'
import { Upkeep, type UpkeepDeps } from '../../src/queue/upkeep.ts'
import { memoryQueue } from './memory-queue.ts'

test('a queue that grows for ten minutes is reported; bursts and delays are not', () => {
  const queue = memoryQueue()
  const routeOf = (name: string) => ({ app: { name: 'shop' }, fn: { name, annotations: {} } })
  const routes = { all: () => [] }
  using upkeep = new Upkeep({ queue, routeOf, routes } as unknown as UpkeepDeps)
  for (let minute = 0; minute <= 10; minute++) {
    expect(upkeep.warnings()).toEqual([])
    queue.keep(2, { fnId: 'slow' })
    queue.keep(minute < 3 ? 50 : 0, { fnId: 'burst' })
    queue.keep(5, { fnId: 'later', dueMs: Date.now() + 60_000 })
    upkeep.sample()
  }
  expect(upkeep.warnings().map(one => one.message)).toEqual([
    'The queue of shop/slow has grown for ten minutes, from 2 to 22 calls',
  ])
  queue.apply({ type: 'sweep', atMs: Date.now() + 3_600_000 })
  expect(upkeep.warnings()[1]?.code).toBe('queue-clock-ahead')
})
