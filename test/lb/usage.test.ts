import { expect, test } from 'bun:test'
import { isUsageReport, periodsMax, UsageHistory } from '../../src/lb/autoscale/usage.ts'
import { quiet } from './usages.ts'

const sample = { calls: 0, memoryMb: 100, waitMs: 0, memoryWaitMs: 0, refusedTotal: 0 }
const shares = () => ({ cores: 0.25, own: 0.1 })

function addSamples(history: UsageHistory, count: number, ...changes: readonly object[]): void {
  for (let at = 0; at < count; at += 1) history.sample({ ...sample, ...changes[at] }, shares)
}

test('ten samples form a period with their maxima, refusals and mean calls', () => {
  const history = new UsageHistory()
  addSamples(history, 9, {
    calls: 30,
    waitMs: 900.4,
    memoryWaitMs: 800,
    memoryMb: 300,
    refusedTotal: 2,
  })
  expect(history.periods).toEqual([])
  history.sample({ ...sample, refusedTotal: 5 }, shares)
  const waits = { waitMs: 900, memoryWaitMs: 800 }
  const first = { ...shares(), calls: 3, memoryMb: 300, queueMb: 0, full: 0, refused: 5, ...waits }
  expect(history.periods).toEqual([first])
  addSamples(history, 10, ...Array.from({ length: 10 }, () => ({ refusedTotal: 6 })))
  expect(history.periods.map(({ refused }) => refused)).toEqual([5, 1])
})

test('the history keeps ten minutes, and resets when the membership changes', () => {
  const history = new UsageHistory()
  addSamples(history, 10 * periodsMax + 50)
  expect(history.periods).toHaveLength(periodsMax)
  addSamples(history, 5)
  history.restart()
  addSamples(history, 9)
  expect(history.periods).toEqual([])
  addSamples(history, 1)
  expect(history.periods).toHaveLength(1)
})

test("another node's usage is accepted only if it is valid", () => {
  const reported = { cores: 2, memoryMb: 1000, periods: [quiet] }
  expect(isUsageReport({ ...reported, more: 1 })).toBe(true)
  const invalid = [
    null,
    'usage',
    {},
    { ...reported, cores: '2' },
    { ...reported, memoryMb: -1 },
    { ...reported, periods: {} },
    { ...reported, periods: [null] },
    { ...reported, periods: [{ ...quiet, waitMs: null }] },
    { ...reported, periods: Array.from({ length: periodsMax + 1 }, () => quiet) },
  ]
  expect(invalid.filter(isUsageReport)).toEqual([])
})
