import { expect, test } from 'bun:test'
import {
  parseRestoreTime,
  requireSnapshotAt,
  zoneNoteOf,
} from '../../../src/cli/apps/volumes/restore/at-time.ts'
import { withoutMostFrequent } from '../../../src/volumes/messages/snapshot-list.ts'
import type { WireVolumeSnapshot } from '../../../src/wire/volumes.ts'

function parse(text: string, now = '2026-03-10T15:00:00Z'): string {
  return new Date(parseRestoreTime(text, Date.parse(now))).toISOString()
}

function snapshotsAt(seconds: readonly number[]): WireVolumeSnapshot[] {
  return seconds.map((second, index) => ({
    number: index + 1,
    created_at: new Date(second * 1000).toISOString(),
    reason: 'periodic',
    bytes: 0,
    copied_bytes: 0,
    pause_ms: 0,
    is_frequent: true,
  }))
}

test.each([
  ['14:03:20', '2026-03-10T14:03:20.000Z'],
  [' 9:05\r', '2026-03-10T09:05:00.000Z'],
  ['14:03:20.25z', '2026-03-10T14:03:20.250Z'],
  ['15:30+01:00', '2026-03-10T14:30:00.000Z'],
  ['01:30+11:00', '2026-03-10T14:30:00.000Z'],
  ['06:00-08:00', '2026-03-10T14:00:00.000Z'],
  ['2026-03-09 23:00', '2026-03-09T23:00:00.000Z'],
  ['01:34:32 UTC', '2026-03-10T01:34:32.000Z'],
  ['1:34gmt', '2026-03-10T01:34:00.000Z'],
  ['15:30:00.5 +0100', '2026-03-10T14:30:00.500Z'],
  ['2026-03-09 23:00:01 UTC', '2026-03-09T23:00:01.000Z'],
  ['2026-03-09 23:00 -01:00', '2026-03-10T00:00:00.000Z'],
  ['90s', '2026-03-10T14:58:30.000Z'],
])('--at %j is %s', (text, time) => {
  expect(parse(text)).toBe(time)
})

test('a time of day in the future is refused, except for last night', () => {
  expect(parse('23:58', '2026-03-10T00:02:00Z')).toBe('2026-03-09T23:58:00.000Z')
  for (const text of ['16:03:20', '23:58', '2026-03-11'])
    expect(() => parse(text)).toThrow('in the future; it is 2026-03-10T15:00:00.000Z')
  for (const text of ['', '14', '25:00', '14:61', '2pm', '14:03+99:00', '14:03 CET'])
    expect(() => parse(text)).toThrow('14:03:20 (UTC), "14:03:20 UTC", 14:03:20+01:00, 2h, 2026')
})

test('a time without an offset gets a note outside UTC', () => {
  expect(zoneNoteOf('14:03:20', -330)).toEndWith('--at 14:03:20-05:30')
  expect(zoneNoteOf('2026-03-09 23:00', 60)).toEndWith("--at '2026-03-09 23:00+01:00'")
  for (const text of ['14:03+01:00', '14:03Z', '14:03 UTC', '14:03 +01:00', '2h'])
    expect(zoneNoteOf(text, 60)).toBeUndefined()
  expect(zoneNoteOf('14:03:20', 0)).toBeUndefined()
})

test('the last snapshot up to the time is chosen, and never a later one', () => {
  // The third and fourth are those of a restore, and the last repeats an older one.
  const all = snapshotsAt([10, 20, 30, 30, 10])
  const at = (second: number) => requireSnapshotAt('shop/db', all, second * 1000).number
  expect([20, 29.999, 31].map(at)).toEqual([2, 2, 4])
  expect(() => at(9)).toThrow('its oldest is from 1970-01-01T00:00:10.000Z')
})

test('a list shows few of the frequent snapshots, and all others', () => {
  const all = snapshotsAt(Array.from({ length: 1800 }, (_, second) => second)).map(one =>
    one.number === 100 ? { ...one, is_frequent: false } : one,
  )
  const shown = withoutMostFrequent(all).map(({ number }) => number)
  expect(shown).toEqual([99, 100, 600, 1200, 1796, 1797, 1798, 1799, 1800])
})
