import { afterEach, expect, jest, test } from 'bun:test'
import { FndError } from '../../src/base/errors.ts'
import { asFndError, contain, every, onFault } from '../../src/base/faults.ts'
import { systemClock } from '../../src/base/time/clock.ts'

afterEach(() => void jest.useRealTimers())

function collectFaults() {
  const seen: string[] = []
  const listening = onFault((cause, unit) => void seen.push(`${unit.operation}: ${cause}`))
  return Object.assign(seen, listening)
}

test('an operational error passes, and anything else is reported and masked', () => {
  using seen = collectFaults()
  const busy = new FndError('busy')
  expect(asFndError(busy, { operation: 'call' })).toBe(busy)
  expect(asFndError(new TypeError('x'), { operation: 'call' }).code).toBe('internal')
  expect([...seen]).toEqual(['call: TypeError: x'])
})

test('contain reports a throw and a rejection', async () => {
  using seen = collectFaults()
  contain({ operation: 'now' }, () => {
    throw new Error('a')
  })
  contain({ operation: 'later' }, () => Promise.reject(new Error('b')))
  await Promise.resolve()
  expect([...seen]).toEqual(['now: Error: a', 'later: Error: b'])
})

test('a periodic task backs off while it fails, and returns to its interval', () => {
  jest.useFakeTimers()
  using seen = collectFaults()
  const runs: number[] = []
  let second = 0
  using _task = every(systemClock, 'task', 1000, () => {
    runs.push(second)
    if (second < 200) throw new Error('bug')
  })
  for (second = 1; second <= 250; second++) jest.advanceTimersByTime(1000)
  expect(runs).toEqual([1, 2, 4, 8, 16, 32, 64, 125, 186, 247, 248, 249, 250])
  expect(seen.length).toBe(9)
})
