import { afterEach, expect, jest, test } from 'bun:test'
import pino from 'pino'
import { noteStart, SafeMode } from '../../src/health/safe-mode.ts'
import { temporaryDir } from '../store/sample.ts'

afterEach(() => void jest.useRealTimers())

/** Starts and crashes after each of the given times. Returns which runs were in safe mode. */
function crashAfter(dataDir: string, runsMs: number[], safeMode: 'auto' | 'off' = 'auto') {
  jest.useFakeTimers()
  return runsMs.map(ms => {
    const { isOn } = new SafeMode({ dataDir, safeMode }, pino({ level: 'silent' }))
    jest.advanceTimersByTime(ms)
    jest.clearAllTimers()
    return Number(isOn)
  })
}

test('only consecutive early crashes count', () => {
  using dir = temporaryDir()
  const runs = [1, 1, 1, 1, 10_000, 1, 1, 1, 1, 9999, 1]
  expect(crashAfter(dir.path, runs)).toEqual([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1])
  expect(crashAfter(dir.path, [1], 'off')).toEqual([0])
})

test('a crash soon after safe mode has ended leads straight back to it', () => {
  using dir = temporaryDir()
  crashAfter(dir.path, [1, 1, 1, 1, 1])
  expect(crashAfter(dir.path, [129_000, 130_000, 1])).toEqual([1, 1, 0])
})

test('a start in which an operator made a change does not count', () => {
  using dir = temporaryDir()
  crashAfter(dir.path, [1, 1, 1, 1])
  new SafeMode(
    { dataDir: dir.path, safeMode: 'auto' },
    pino({ level: 'silent' }),
  ).onOperatorChange()
  expect(crashAfter(dir.path, [1, 1])).toEqual([0, 0])
})

test('safe mode ends by itself after two minutes', () => {
  using dir = temporaryDir()
  crashAfter(dir.path, [1, 1, 1, 1, 1])
  using mode = new SafeMode({ dataDir: dir.path, safeMode: 'auto' }, pino({ level: 'silent' }))
  const seen: boolean[] = []
  mode.onEnd(() => seen.push(mode.isOn))
  jest.advanceTimersByTime(119_999)
  expect(() => mode.throwIfOn()).toThrow(/safe mode/)
  jest.advanceTimersByTime(1)
  expect([seen, mode.warnings(), mode.readyChecks()]).toEqual([[false], [], []])
})

test('a start that ends before the store is open is noticed by the next', () => {
  using dir = temporaryDir()
  expect([noteStart(dir.path), noteStart(dir.path)]).toEqual([false, true])
  new SafeMode({ dataDir: dir.path, safeMode: 'auto' }, pino({ level: 'silent' }))[Symbol.dispose]()
  expect(noteStart(dir.path)).toBe(false)
})
