/** When new WAL is enough. test/system/postgres has the same doubts with real servers. */
import { expect, test } from 'bun:test'
import {
  type Base,
  type Facts,
  findDoubt,
  heldDirs,
  isRenewalDue,
  sliceBytesOf,
} from '../../../src/volumes/postgres/decide.ts'
import { type Control, parseControl, segmentNameOf } from '../../../src/volumes/postgres/formats.ts'

const mib = 2 ** 20
const control: Control = {
  systemId: '7',
  isInProduction: true,
  checkpointLsn: 40 * mib,
  redoLsn: 20 * mib,
  timeline: 1,
  hasFullPageWrites: true,
  logsAllChanges: true,
  segmentBytes: 16 * mib,
}
const marks = { server: '', configuration: '', databases: '', slots: '', prepared: '' }
const base: Base = { control, marks, lastSegment: 2, dataBytes: 400 * mib }
const top: Facts['top'] = {
  ...Object.fromEntries([...heldDirs, 'log'].map(name => [name, 'directory'])),
  'postmaster.pid': 'file',
}
const plain = { hasTablespaces: false, hasSummaries: false, foreignPath: undefined }
const facts: Facts = { ...plain, control, top, marks, lastSegment: 2 }
const spareBytes = 10_000 * mib

function after(walMib: number): Facts & { control: Control } {
  const redoLsn = control.redoLsn + walMib * mib
  return { ...facts, control: { ...control, redoLsn, checkpointLsn: redoLsn }, lastSegment: 999 }
}

test('checkpoints and new segments raise no doubt', () => {
  expect(findDoubt(base, facts, 0)).toBeUndefined()
  expect(findDoubt(base, after(800), spareBytes)).toBeUndefined()
})

test.each<[string, Partial<Facts>]>([
  ['version is unknown', { control: undefined }],
  ['another cluster', { control: { ...control, systemId: '8' } }],
  ['new timeline', { control: { ...control, timeline: 2 } }],
  ['not running as a primary', { control: { ...control, isInProduction: false } }],
  ['wal_level', { control: { ...control, logsAllChanges: false } }],
  ['full_page_writes', { control: { ...control, hasFullPageWrites: false } }],
  ['recovery.signal', { top: { ...top, 'recovery.signal': 'file' } }],
  ['pg_wal is not a plain directory', { top: { ...top, pg_wal: 'other' } }],
  ['may not cover orioledb_data', { top: { ...top, orioledb_data: 'directory' } }],
  ['may not cover base/5/pgrn', { foreignPath: 'base/5/pgrn' }],
  ['tablespace', { hasTablespaces: true }],
  ['summarizes', { hasSummaries: true }],
  ['segment of its WAL was gone', { lastSegment: undefined }],
  ['before it had been copied', { lastSegment: 1 }],
  ['restarted', { marks: { ...marks, server: 'other' } }],
  ['earlier checkpoint', after(-1)],
  ['grown too fast', after(801)],
])('a doubt says: %s', (reason, change) => {
  expect(findDoubt(base, { ...facts, ...change }, spareBytes)).toContain(reason)
})

test('a renewal follows the size of the tables, and begins long before the volume is full', () => {
  const isDue = (walMib: number, dataMib: number, spare = spareBytes) =>
    isRenewalDue({ ...base, dataBytes: dataMib * mib }, after(walMib).control, spare)
  expect([isDue(31, 1), isDue(99, 400), isDue(1023, 1e5), isDue(0, 1, 0)]).not.toContain(true)
  expect([isDue(32, 1), isDue(100, 400), isDue(1024, 1e5)]).not.toContain(false)
  expect(isDue(10, 400, 40 * mib)).toBe(true)
  expect(findDoubt(base, after(41), 40 * mib)).toContain('would not fit')
})

test('the slices of a renewal outpace the WAL long before that has grown too fast', () => {
  const sliceMib = (walMib: number, spare = spareBytes) =>
    sliceBytesOf(base, { control: after(walMib).control, lastSegment: 12 }, spare) / mib
  expect([100, 200, 400].map(walMib => sliceMib(walMib))).toEqual([96, 176, 336])
  expect(sliceMib(100, 200 * mib)).toBe(336)
})

test('the name of a segment depends on its size', () => {
  expect(segmentNameOf(control, 0x1ab)).toBe('0000000100000001000000AB')
  expect(segmentNameOf({ ...control, segmentBytes: mib }, 0x1ab)).toBe('0000000100000000000001AB')
})

test.each([0, 100, 8192, 8193])('%d zeros are no pg_control', bytes => {
  expect(parseControl(Buffer.alloc(bytes))).toBeUndefined()
})
