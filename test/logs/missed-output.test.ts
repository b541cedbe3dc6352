import { expect, test } from 'bun:test'
import { pageLinesMax } from '../../src/logs/local/search.ts'
import { missedLinesOf } from '../../src/logs/missed-output.ts'

const line = (timeMs: number, text: string) => ({ timeMs, text, stream: 'stdout' }) as const
const missed = (...args: Parameters<typeof missedLinesOf>) =>
  missedLinesOf(...args).map(({ text }) => text)

test('the last stored line is not repeated, whoever read it first', () => {
  const kept = [line(1000, 'old'), line(5000, 'ready'), line(5010, 'new'), line(9000, 'ready')]
  for (const storedMs of [4990, 5020])
    expect(missed(kept, [line(1001, 'old'), line(storedMs, 'ready')])).toEqual(['new', 'ready'])
})

test('nor is one that a busy daemon has read much later, or long before the last', () => {
  const stored = [line(3000, 'a'), line(5010, 'b')]
  expect(missed([line(3020, 'a'), line(5900, 'b'), line(6000, 'c')], stored)).toEqual(['c'])
})

test('equal lines are counted', () => {
  const kept = [line(5000, 'tick'), line(5010, 'tick'), line(5020, 'tick')]
  expect(missed(kept, [line(5001, 'tick')])).toEqual(['tick', 'tick'])
})

test('an empty log gets all lines', () => {
  expect(missed([line(1000, 'first')], [])).toEqual(['first'])
})

test('lines from before a full page are not taken for missed ones', () => {
  const kept = Array.from({ length: 2000 }, (_, at) => line(5000 + Math.floor(at / 10), `${at}`))
  const stored = kept.slice(1999 - pageLinesMax, 1999)
  expect(missed(kept, stored)).toEqual(['1999'])
})
