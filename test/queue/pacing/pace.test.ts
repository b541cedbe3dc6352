import { expect, test } from 'bun:test'
import { burstAt, nextLimit, unlimited } from '../../../src/queue/pacing/pace.ts'
import { Pressure, pressureFrom } from '../../../src/queue/pacing/pressure.ts'
import { until } from '../../until.ts'

/** The limit after ten seconds, if the pressure depends on it as given. */
function settle(pressureAt: (limit: number) => number | undefined, from = unlimited): number {
  let limit = from
  for (let tick = 0; tick < 200; tick++) limit = nextLimit(limit, pressureAt(limit))
  return limit
}

test('without synchronous calls there is no limit and no pause', () => {
  expect(nextLimit(200, undefined)).toBe(unlimited)
  expect(burstAt(unlimited).pauseMs).toBe(0)
})

test('callers who are not delayed do not slow the queue', () => {
  expect(burstAt(settle(() => 0, 200))).toEqual(burstAt(unlimited))
})

test('the limit settles where the pressure is acceptable, from above and from below', () => {
  for (const from of [200, unlimited]) {
    expect(settle(limit => (0.1 * limit) / 3000, from)).toBeCloseTo(3000)
  }
})

test('a short delay slows the queue only beside many callers, and a long one beside any', () => {
  const isSlowed = (perSecond: number, lateMs: number) =>
    burstAt(settle(() => pressureFrom(perSecond, lateMs))).pauseMs > 0
  expect([isSlowed(1, 2), isSlowed(100, 2), isSlowed(1000, 0.5), isSlowed(1, 10)]).toEqual([
    false,
    true,
    true,
    true,
  ])
})

test('under any pressure the queue still advances', () => {
  expect(burstAt(settle(() => Number.POSITIVE_INFINITY))).toEqual({ pauseMs: 20, grantsMax: 4 })
})

test.each([200, 1000, 5000, 49_000])('the bursts at a limit of %d add up to it', limit => {
  const { pauseMs, grantsMax } = burstAt(limit)
  expect((grantsMax * 1000) / pauseMs / limit).toBeCloseTo(1, 1)
})

test('a blocked event loop is pressure only while synchronous calls arrive', async () => {
  let calls = 0
  using pressure = new Pressure({ callCount: () => calls, hasQueuedCalls: () => true })
  pressure.tick()
  expect(pressure.value).toBeUndefined()
  await until(() => {
    calls += 50
    pressure.tick()
    Bun.sleepSync(30)
    return (pressure.value ?? 0) > 1
  })
  for (let tick = 0; tick < 20; tick++) pressure.tick()
  expect(pressure.value).toBeUndefined()
})

test('calls that arrived while the ticks paused are no pressure', () => {
  let calls = 1
  using pressure = new Pressure({ callCount: () => calls, hasQueuedCalls: () => true })
  pressure.tick()
  pressure.pause()
  calls += 1000
  pressure.tick()
  expect(pressure.value).toBeUndefined()
  calls += 1
  pressure.tick()
  expect(pressure.value).toBeDefined()
})
