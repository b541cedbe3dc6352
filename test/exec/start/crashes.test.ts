import { expect, test } from 'bun:test'
import { CrashTracker } from '../../../src/exec/start/crashes.ts'

/** Runs of these lengths in seconds follow each other without a pause. */
function after(runsS: number[], isFailure = true) {
  const tracker = new CrashTracker()
  let nowMs = 0
  for (const ranS of runsS) {
    nowMs += ranS * 1000
    tracker.record({ reason: `after ${ranS} s`, ranMs: ranS * 1000, isFailure }, nowMs)
  }
  const countWhenUp = (upS: number) => tracker.current([upS * 1000], nowMs + upS * 1000)?.count
  return { tracker, nowMs, countWhenUp }
}

test('crashes that are less than five minutes apart form a series', () => {
  const { tracker, nowMs } = after([1, 100, 2])
  expect(tracker.current([], nowMs)).toEqual({
    count: 3,
    reason: 'after 2 s',
    firstMs: 1000,
    lastMs: 103_000,
  })
  expect(after([1, 1, 301]).countWhenUp(0)).toBe(1)
})

test('a series ends with a run of 30 s that is twice as long as the last one', () => {
  expect([29, 30].map(after([1, 1]).countWhenUp)).toEqual([2, undefined])
  expect([99, 100].map(after([50, 50]).countWhenUp)).toEqual([2, undefined])
})

test('a stop by fnd ends a series only after a stable run', () => {
  const { tracker, nowMs } = after([1, 1])
  tracker.recordStop(5000)
  expect(tracker.current([], nowMs)?.count).toBe(2)
  tracker.recordStop(30_000)
  expect(tracker.current([], nowMs)).toBeUndefined()
})

test('a program that limits its own lifetime is not crashing, unless it exits at once', () => {
  expect(after([60, 60, 60], false).countWhenUp(0)).toBe(1)
  expect(after([1, 1, 1], false).countWhenUp(0)).toBe(3)
})
