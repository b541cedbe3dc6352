import { expect, test } from 'bun:test'
import { parseTimestamp } from '../../../src/base/parse/timestamp.ts'

test.each([
  ['2026-01-31T10:00:00Z', Date.UTC(2026, 0, 31, 10)],
  ['2026-01-31t10:00:00.5z', Date.UTC(2026, 0, 31, 10, 0, 0, 500)],
  ['2026-01-31T10:00:00.999999999+01:00', Date.UTC(2026, 0, 31, 9, 0, 0, 999)],
  ['2026-01-31T24:00:00Z', Date.UTC(2026, 1, 1)],
  ['2028-02-29T00:00:00Z', Date.UTC(2028, 1, 29)],
])('parses %s', (text, ms) => expect(parseTimestamp(text)).toBe(ms))

test.each([
  '2026-02-29T00:00:00Z',
  '2026-02-30T00:00:00Z',
  '2026-04-31T00:00:00+01:00',
  '2026-01-31T23:59:60Z',
  '2026-01-31T10:00:00',
  '2026-01-31',
])('refuses %s', text => expect(parseTimestamp(text)).toBeUndefined())
