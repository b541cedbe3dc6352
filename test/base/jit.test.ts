import { afterEach, expect, jest, test } from 'bun:test'
import { systemClock } from '../../src/base/clock.ts'
import { deferJit } from '../../src/base/jit.ts'

afterEach(() => void jest.useRealTimers())

test.each([
  ['a quiet process', () => 100, 60],
  ['a busy start', (second: number) => (second === 1 ? 1000 : 100), 60],
  ['load from the start', () => 900, 2],
  ['later load', (second: number) => (second < 20 ? 0 : 600), 20],
])('the normal JIT policy returns once, with %s', (_, cpuMsIn, wantedSecond) => {
  jest.useFakeTimers()
  const changes: [second: number, isNormal: boolean][] = []
  let [second, cpuMs] = [0, 0]
  deferJit(
    { ...systemClock, monotonicMs: () => second * 1000 },
    { cpuMs: () => cpuMs, scaleThresholds: scale => changes.push([second, scale === 1]) },
  )
  for (second = 1; second < 100; second++) {
    cpuMs += cpuMsIn(second)
    jest.advanceTimersByTime(1000)
  }
  expect(changes).toEqual([
    [0, false],
    [wantedSecond, true],
  ])
})
