import { afterEach, beforeEach, expect, jest, test } from 'bun:test'
import { alignedDelayMs, systemClock } from '../../../src/base/time/clock.ts'
import { PacedTimer } from '../../../src/base/time/paced-timer.ts'

beforeEach(() => jest.useFakeTimers())
afterEach(() => jest.useRealTimers())

test('a task runs only from a wake until its work is done', () => {
  let runs = 0
  using timer = new PacedTimer(systemClock, 'test', { busyMs: 10 }, () => ++runs < 5)
  jest.advanceTimersByTime(1000)
  expect(runs).toBe(0)
  timer.wake()
  jest.advanceTimersByTime(1000)
  expect([runs, timer.isResting]).toEqual([5, true])
  timer[Symbol.dispose]()
  timer.wake()
  expect(jest.getTimerCount()).toBe(0)
})

test('a wake from within a resting run is not lost', () => {
  let runs = 0
  using timer: PacedTimer = new PacedTimer(systemClock, 'test', { busyMs: 10, restMs: 100 }, () => {
    if (++runs === 1) timer.wake()
    return false
  })
  jest.advanceTimersByTime(150)
  expect(runs).toBe(2)
})

test.each([200, 250, 1000, 5000])('timers of %d ms reach a common beat in small steps', ms => {
  const beatMs = Math.min(ms, 1000)
  for (let startMs = 0.5; startMs < 1000; startMs += 37) {
    let nowMs = startMs
    for (let run = 0; run < 11; run++) {
      const delayMs = alignedDelayMs(ms, nowMs)
      expect(delayMs).toBeWithin(0.9 * ms, ms + 3)
      nowMs += delayMs
    }
    expect(nowMs % beatMs).toBeLessThan(1)
  }
})
