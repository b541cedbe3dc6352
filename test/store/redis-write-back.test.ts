/** Writes of Redis rows that meet a second crash or a full disk. Each row is one transaction. */
import { expect, mock, test } from 'bun:test'
import { FndError } from '../../src/base/errors.ts'
import type { CommittedEntry } from '../../src/raft/ports.ts'
import { toBuffer } from '../../src/store/redis/codec.ts'
import { RedisDb } from '../../src/store/redis/db.ts'
import { encodeEffect, encodeRedisEntry, noBatch } from '../../src/store/redis/entry.ts'
import { lateWriteLimits } from '../../src/store/redis/file.ts'
import type { RedisRecords } from '../../src/store/redis/records.ts'
import { virtualTime } from '../virtual-time.ts'
import { noRanges } from './no-ranges.ts'

const keys = ['\x01a', '\x01b', '\x01c']

/** The first entry begins an epoch, and each later one sets every key to its index. */
function entryAt(index: number, padding = ''): CommittedEntry {
  const effects = keys.map(key => encodeEffect(key, `${index}${padding}`)).join('')
  const pass = { epoch: 1, sequence: index - 1, nowMs: 0, isDeletion: false, effects, parcels: [] }
  const entry = encodeRedisEntry(
    index === 1 ? { type: 'begin', leader: 1, failed: noBatch } : { type: 'pass', ...pass },
  )
  return { index, term: 1, kind: 'normal', bytes: toBuffer(entry) }
}

/** Another start on the same rows stands for a crash. */
function start(rows = new Map<string, string | undefined>()) {
  const { clock, advance } = virtualTime()
  const disk = { transactionsLeft: Infinity }
  const records: RedisRecords = {
    ...noRanges,
    get: key => rows.get(key),
    write: (changes, done) =>
      clock.soon(() => {
        if (disk.transactionsLeft-- <= 0) return done(new FndError('disk-full'))
        for (const [key, value] of changes) rows.set(key, value)
        done(undefined)
      }),
  }
  const db = new RedisDb({ records, create: () => records, scheduler: clock, rowsPerSlice: 1 })
  return {
    db,
    rows,
    disk,
    advance,
    stored: () => keys.map(key => rows.get(key)).join(),
    /** Applies the log up to `index`, and writes until the disk is full. */
    write(index: number, transactions = Infinity) {
      while (db.appliedIndex < index) db.apply([entryAt(db.appliedIndex + 1)])
      disk.transactionsLeft = transactions
      db.flush(() => undefined)
      advance(10)
    },
  }
}

function startWithHalfWrite() {
  const node = start()
  node.write(2)
  node.write(5, 2)
  expect(node.stored()).toBe('5,5,2')
  return node
}

test('a half-written file stays so through writes, until the replay has completed it', () => {
  const { db, rows, write } = start(startWithHalfWrite().rows)
  const copy = mock()
  db.whenWhole(copy)
  for (const index of [3, 4]) {
    write(index)
    const afterCrash = start(rows).db
    expect([afterCrash.appliedIndex, afterCrash.partialUntil]).toEqual([index, 5])
    expect(db.partialUntil).toBe(5)
    expect(copy).not.toHaveBeenCalled()
  }
  write(5)
  expect([db.partialUntil, start(rows).db.partialUntil]).toEqual([0, 0])
  expect(copy).toHaveBeenCalledTimes(1)
})

test('after a second crash within a write, the replay must still reach the newest row', () => {
  const { rows, write, stored } = start(startWithHalfWrite().rows)
  write(3, 1)
  expect(stored()).toBe('3,5,2')
  const { db } = start(rows)
  expect([db.appliedIndex, db.partialUntil]).toEqual([2, 5])
})

test('a full disk during the replay does not shorten it', () => {
  const { db, write } = start(startWithHalfWrite().rows)
  write(3, 1)
  write(3)
  expect([db.durablePosition.index, db.partialUntil]).toEqual([3, 5])
})

test('a copy waits while the disk is full, and then has the write completed', () => {
  const { db, disk, advance, stored } = startWithHalfWrite()
  const copies: string[] = []
  db.whenWhole(() => copies.push(stored()))
  advance(5000)
  expect(copies).toEqual([])
  disk.transactionsLeft = Infinity
  advance(5000)
  expect(copies).toEqual(['5,5,5'])
})

test('a snapshot replaces the rows that a full disk has left unwritten', () => {
  const { db } = startWithHalfWrite()
  const leader = start()
  leader.write(7)
  db.detach()
  db.attach({ ...noRanges, get: key => leader.rows.get(key), write: () => expect.unreachable() })
  expect([db.partialUntil, ...keys.map(key => db.get(key))]).toEqual([0, '7', '7', '7'])
})

test('a write waits for the last of two copies', () => {
  const { db, write, advance, stored } = start()
  write(2)
  const copies: (() => void)[] = []
  for (let count = 0; count < 2; count++) db.whenWhole(onBegun => copies.push(onBegun))
  write(3)
  for (const onBegun of copies) {
    expect(stored()).toBe('2,2,2')
    onBegun()
    advance(10)
  }
  expect(stored()).toBe('3,3,3')
})

test.each([
  { busyS: 0, writtenS: 5 },
  { busyS: 7, writtenS: 15 },
  { busyS: 60, writtenS: 30 },
])('a burst and $busyS s of writes leave memory after $writtenS s', ({ busyS, writtenS }) => {
  const { clock, advance } = virtualTime()
  const records: RedisRecords = {
    ...noRanges,
    get: () => undefined,
    write: (_, done) => clock.soon(() => done(undefined)),
  }
  const limits = lateWriteLimits(2 ** 32, 2 ** 32, 0)
  const db = new RedisDb({ records, create: () => records, scheduler: clock, limits })
  db.apply([entryAt(1), entryAt(2, 'x'.repeat(2 ** 19))])
  advance(10)
  let seconds = 0
  for (; db.durablePosition.index === 0 && seconds < 60; seconds++) {
    if (seconds < busyS) db.apply([entryAt(db.appliedIndex + 1)])
    advance(1000)
  }
  expect(seconds).toBe(writtenS)
})
