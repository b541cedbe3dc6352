import { expect, test } from 'bun:test'
import { RestartTracker } from '../../../src/exec/start/restarts.ts'

test.each([
  ['instance', [1, 1, 1, 5, 1], [100, 200, 400, 0, 100]],
  ['worker', [1, 1, 29, 30, 1], [500, 1000, 2000, 500, 1000]],
] as const)('only early exits lengthen the delay of each %s', (purpose, runsS, delaysMs) => {
  const tracker = new RestartTracker(purpose)
  expect(runsS.map(ranS => tracker.recordExit(ranS * 1000, 0))).toEqual([...delaysMs])
})

test('the delay after failed starts doubles up to 5 s, and ends with a start that works', () => {
  const tracker = new RestartTracker('instance')
  const delaysMs = Array.from({ length: 8 }, () => {
    const nowMs = tracker.dueMs
    tracker.recordFailedStart(nowMs)
    tracker.recordFailedStart(nowMs + 1)
    return tracker.dueMs - nowMs
  })
  expect(delaysMs).toEqual([100, 200, 400, 800, 1600, 3200, 5000, 5000])
  expect(tracker.isBackingOff(0)).toBe(true)
  tracker.recordReady()
  expect(tracker.isBackingOff(0)).toBe(false)
})

test('an exit does not delay the start for a call, and a finished call resets its delay', () => {
  const tracker = new RestartTracker('instance')
  tracker.recordExit(1, 1000)
  expect([tracker.dueMs, tracker.isBackingOff(1000)]).toEqual([1100, false])
  tracker.recordServed()
  expect(tracker.recordExit(1, 2000)).toBe(100)
})
