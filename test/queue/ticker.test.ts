import { afterEach, beforeEach, expect, jest, test } from 'bun:test'
import pino from 'pino'
import { systemClock } from '../../src/base/time/clock.ts'
import { QueueLeader } from '../../src/queue/leader.ts'
import { Ticker } from '../../src/queue/ticker.ts'
import type { Queue } from '../../src/store/queue/queue.ts'
import { memoryQueue } from './memory-queue.ts'

beforeEach(() => void jest.useFakeTimers())
afterEach(() => void jest.useRealTimers())

function startTicker(idleMs: () => number, task: () => void) {
  const ticker = new Ticker({ clock: systemClock, tasks: { task }, idleMs, onSleep() {} })
  ticker.wake()
  return ticker
}

async function advance(ms: number): Promise<void> {
  for (let left = ms; left > 0; left -= 50) {
    jest.advanceTimersByTime(50)
    await new Promise(resolve => setImmediate(resolve))
  }
}

/** A real leader of one node, which only the ticker drives. */
function lead(queue: ReturnType<typeof memoryQueue>) {
  const seen = { ticks: 0, granted: [] as string[] }
  const leader = new QueueLeader({
    term: 1,
    queue: Object.assign(queue, { onChange: () => () => undefined }) as unknown as Queue,
    placement: { limitsOf: () => ({ runningMax: 5 }), place: () => 1, leased() {}, released() {} },
    nodes: () => [1],
    consumer: () => ({
      async run({ grants }) {
        seen.granted.push(...grants.map(({ id }) => id))
        return { pressure: undefined }
      },
      survey: async () => ({ grants: [], pressure: undefined }),
      running: async () => ({}),
    }),
    appliedIndex: () => 1,
    pressure: () => undefined,
    record: async () => undefined,
    sweep: async () => queue.apply({ type: 'sweep', atMs: Date.now() }),
    log: pino({ enabled: false }),
    guard: step => step(),
  })
  const tick = () => {
    seen.ticks += 1
    leader.tick()
  }
  return Object.assign(
    startTicker(() => leader.idleMs, tick),
    { seen },
  )
}

test('the leader of an empty queue keeps no timer, until it is woken', async () => {
  using ticker = lead(memoryQueue())
  await advance(3000)
  expect(jest.getTimerCount()).toBe(0)
  const { ticks } = ticker.seen
  ticker.wake()
  await advance(50)
  expect(ticker.seen.ticks).toBe(ticks + 1)
})

test('the leader sleeps until a delayed call is due', async () => {
  const queue = memoryQueue()
  queue.keep(1, { dueMs: Date.now() + 20_500 })
  using ticker = lead(queue)
  await advance(20_400)
  expect(ticker.seen.granted).toEqual([])
  expect(ticker.seen.ticks).toBeLessThan(60)
  await advance(200)
  expect(ticker.seen.granted).toEqual(['c1'])
})

test('a sleeping leader deletes a result when it expires', async () => {
  const queue = memoryQueue()
  queue.keep(1)
  queue.apply({ type: 'cancel', atMs: Date.now(), keepMs: 20_000, ids: ['c1'] })
  using _ = lead(queue)
  await advance(22_000)
  expect(queue.call('c1')).toBeUndefined()
  expect(jest.getTimerCount()).toBe(0)
})

test('a jump of the wall clock is noticed during a long sleep', () => {
  let idleMs = 3_600_000
  const task = jest.fn()
  using _ = startTicker(() => idleMs, task)
  jest.advanceTimersByTime(1000)
  task.mockClear()
  idleMs = 0
  jest.advanceTimersByTime(5100)
  expect(task).toHaveBeenCalled()
})

test('a disposed ticker cannot be woken', () => {
  const ticker = startTicker(() => 0, jest.fn())
  ticker[Symbol.dispose]()
  ticker.wake()
  expect(jest.getTimerCount()).toBe(0)
})
