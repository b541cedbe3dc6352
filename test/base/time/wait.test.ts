import { afterEach, expect, jest, test } from 'bun:test'
import { Serial, SingleFlight } from '../../../src/base/serial.ts'
import { backoffMs } from '../../../src/base/time/backoff.ts'
import { systemClock, type TimerClock } from '../../../src/base/time/clock.ts'
import { nextTurn, pollUntil, resolvesWithin, withTimeout } from '../../../src/base/time/wait.ts'

afterEach(() => void jest.useRealTimers())

test('withTimeout settles like the work or gives up, and leaves no timer', async () => {
  jest.useFakeTimers()
  expect(await withTimeout(systemClock, Promise.resolve(1), 100)).toBe(1)
  const failed = withTimeout(systemClock, Promise.reject('no'), 100)
  expect(await failed.catch(cause => cause)).toBe('no')
  expect(jest.getTimerCount()).toBe(0)
  const late = resolvesWithin(systemClock, new Promise(() => {}), 100)
  jest.advanceTimersByTime(100)
  expect(await late).toBe(false)
})

/** Its timers fire at once, and move its time. */
function hurriedClock(): TimerClock {
  let nowMs = 0
  return {
    ...systemClock,
    monotonicMs: () => nowMs,
    after(delayMs, run) {
      nowMs += delayMs
      return systemClock.after(0, run)
    },
  }
}

test.each([
  ['holds at once', 0, 25, [true, 0]],
  ['holds later', 20, 25, [true, 20]],
  ['holds at the last check', 30, 25, [true, 30]],
  ['holds too late', 40, 25, [false, 30]],
  ['has no time limit', 40, undefined, [true, 40]],
])('pollUntil with a condition that %s', async (_, metMs, timeoutMs, expected) => {
  for (const wrap of [(isMet: boolean) => isMet, async (isMet: boolean) => isMet]) {
    const clock = hurriedClock()
    const options = { pollMs: 10, ...(timeoutMs !== undefined && { timeoutMs }) }
    const isMet = await pollUntil(clock, () => wrap(clock.monotonicMs() >= metMs), options)
    expect([isMet, clock.monotonicMs()]).toEqual(expected)
  }
})

test('pollUntil rejects if its condition does', async () => {
  const polling = pollUntil(systemClock, () => Promise.reject(new Error('no')), { pollMs: 10 })
  await expect(polling).rejects.toThrow('no')
})

test('a backoff doubles up to its limit, and one of 0 stays 0', () => {
  expect([1, 2, 3, 4, 5000].map(n => backoffMs(n, 100, 500))).toEqual([100, 200, 400, 500, 500])
  expect(backoffMs(5000, 0, 500)).toBe(0)
})

test('serial tasks do not overlap, and go on after a failure', async () => {
  const serial = new Serial()
  const events: string[] = []
  const first = serial.run(async () => {
    await nextTurn(systemClock)
    events.push('first')
    throw new Error('no')
  })
  void serial.run(async () => events.push('second'))
  await expect(first).rejects.toThrow('no')
  await serial.settled()
  expect(events).toEqual(['first', 'second'])
})

test('callers share a flight, and those that need a fresh one share the next', async () => {
  let runs = 0
  const flight = new SingleFlight(async () => ++runs)
  const results = [flight.run(), flight.runFresh(), flight.run(), flight.runFresh()]
  await flight.settled()
  expect(flight.isRunning).toBe(false)
  expect(await Promise.all(results)).toEqual([1, 2, 1, 2])
})
