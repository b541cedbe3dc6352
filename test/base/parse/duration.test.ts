import { expect, test } from 'bun:test'
import { parseDuration } from '../../../src/base/parse/duration.ts'

test.each([
  ['90', 90_000],
  [1.5, 1500],
  ['5ms', 5],
  ['1h30m', 5_400_000],
  ['2d', 172_800_000],
])('%p is %d ms', (value, ms) => {
  expect(parseDuration(value)).toBe(ms)
})

test('anything else is no duration', () => {
  const values = ['', '-1s', 's', '1 s', '1w', '1e3', '1..2', null, [1]]
  expect(values.filter(value => parseDuration(value) !== undefined)).toEqual([])
})
