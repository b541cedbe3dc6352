import { expect, test } from 'bun:test'
import { FndError } from '../../src/errors.ts'
import { periodsMax, UsageHistory, usageFrom } from '../../src/lb/usage.ts'
import { quiet } from './usages.ts'

const look = { calls: 0, memoryMb: 100, waitMs: 0, memoryWaitMs: 0, refusedTotal: 0 }
const shares = () => ({ cores: 0.25, own: 0.1 })

function looks(book: UsageHistory, count: number, ...changes: readonly object[]): void {
  for (let at = 0; at < count; at += 1) book.look({ ...look, ...changes[at] }, shares)
}

test('ten looks are a period: the most of each, what was refused in it, calls on average', () => {
  const book = new UsageHistory()
  looks(book, 9, { calls: 30, waitMs: 900.4, memoryWaitMs: 800, memoryMb: 300, refusedTotal: 2 })
  expect(book.periods).toEqual([])
  book.look({ ...look, refusedTotal: 5 }, shares)
  const waits = { waitMs: 900, memoryWaitMs: 800 }
  const first = { ...shares(), calls: 3, memoryMb: 300, refused: 5, ...waits }
  expect(book.periods).toEqual([first])
  looks(book, 10, ...Array.from({ length: 10 }, () => ({ refusedTotal: 6 })))
  expect(book.periods.map(({ refused }) => refused)).toEqual([5, 1])
})

test('it keeps ten minutes, and begins anew when nodes come or go', () => {
  const book = new UsageHistory()
  looks(book, 10 * periodsMax + 50)
  expect(book.periods).toHaveLength(periodsMax)
  looks(book, 5)
  book.restart()
  looks(book, 9)
  expect(book.periods).toEqual([])
  looks(book, 1)
  expect(book.periods).toHaveLength(1)
})

test('what another node tells is taken only if it makes sense', () => {
  const told = { cores: 2, memoryMb: 1000, periods: [quiet] }
  expect(usageFrom({ ...told, more: 1 })).toEqual(told)
  const nonsense = [
    null,
    'usage',
    {},
    { ...told, cores: '2' },
    { ...told, memoryMb: -1 },
    { ...told, periods: {} },
    { ...told, periods: [null] },
    { ...told, periods: [{ ...quiet, waitMs: null }] },
    { ...told, periods: Array.from({ length: periodsMax + 1 }, () => quiet) },
  ]
  for (const head of nonsense) expect(() => usageFrom(head)).toThrow(FndError)
})
