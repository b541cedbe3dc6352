import { afterEach, expect, jest, test } from 'bun:test'
import { deferJit, resumeJit, withJit } from '../../src/base/jit.ts'

afterEach(() => void jest.useRealTimers())

test('the normal JIT thresholds return once, by CPU time and not by age', () => {
  jest.useFakeTimers()
  const scales: number[] = []
  let cpuMs = 500
  deferJit({ cpuMs: () => cpuMs, scaleThresholds: scale => scales.push(scale) })
  jest.advanceTimersByTime(60_000)
  expect(scales).toEqual([50])
  cpuMs = 3000
  jest.advanceTimersByTime(2000)
  expect(scales).toEqual([50, 1])
  expect(jest.getTimerCount()).toBe(0)
})

test('a server that has started gets the normal thresholds at once, and keeps no timer', () => {
  jest.useFakeTimers()
  const scales: number[] = []
  deferJit({ cpuMs: () => 0, scaleThresholds: scale => scales.push(scale) })
  resumeJit()
  resumeJit()
  expect(scales).toEqual([50, 1])
  expect(jest.getTimerCount()).toBe(0)
})

test('a loop gets the normal thresholds, and a deferral goes on only if there is one', () => {
  const scales: number[] = []
  deferJit({ cpuMs: () => 0, scaleThresholds: scale => scales.push(scale) })
  expect(withJit(() => scales.at(-1))).toBe(1)
  expect(scales).toEqual([50, 1, 50])
  resumeJit()
  expect(withJit(() => 'done')).toBe('done')
  expect(scales).toEqual([50, 1, 50, 1])
})
