/** Tests how the log handles a damaged file. */
import { describe, expect, test } from 'bun:test'
import { truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { open } from 'lmdb'
import { StartError } from '../../../src/base/errors.ts'
import { encodeHardState, type LogKey } from '../../../src/store/log/records.ts'
import { entriesFrom, openLog, temporaryDir, withFive, writeLog } from '../sample.ts'

/** First index of a segment, or the name of another record. */
type Key = number | string

/** Changes the records directly, bypassing the log. */
async function tamper(dir: string, change: (records: Map<Key, Uint8Array>) => void): Promise<void> {
  const root = open<Uint8Array, LogKey>({
    path: join(dir, 'log.mdb'),
    encoding: 'binary',
    noSubdir: true,
    overlappingSync: false,
  })
  const records = new Map<Key, Uint8Array>()
  for (const { key, value } of root.getRange()) {
    records.set(typeof key === 'string' ? key : key[0], Uint8Array.from(value))
  }
  const before = new Set(records.keys())
  change(records)
  const keyOf = (key: Key): LogKey => (typeof key === 'number' ? [key, key] : key)
  await root.batch(() => {
    for (const key of before) if (!records.has(key)) void root.remove(keyOf(key))
    for (const [key, value] of records) void root.put(keyOf(key), value)
  })
  await root.close()
}

describe('damage', () => {
  const flip = (key: Key, at: number) => (records: Map<Key, Uint8Array>) => {
    const record = records.get(key)
    if (record === undefined) throw new Error('no such record')
    record[at] = (record[at] ?? 0) ^ 0x10
  }
  test.each([
    ['a byte of the contents', flip(3, 70)],
    ['a byte of the index', flip(3, 9)],
    ['a byte of the hard state', flip(3, 30)],
    ['a byte of the term', flip(3, 54)],
    ['a byte of the kind', flip(3, 60)],
    ['a byte of the checksum', flip(3, 5)],
    ['the last entry', flip(5, 70)],
    ['a record cut short', (records: Map<Key, Uint8Array>) => records.set(3, new Uint8Array(7))],
    [
      'a misplaced record',
      (records: Map<Key, Uint8Array>) => records.set(3, records.get(4) ?? new Uint8Array()),
    ],
  ])('%s is detected on reading', async (_, change) => {
    using dir = temporaryDir()
    await withFive(dir.path)
    await tamper(dir.path, records => void change(records))
    const reading = async () => {
      await using stack = new AsyncDisposableStack()
      const log = await openLog(dir.path)
      stack.defer(() => log.close())
      return log.read(1, 1e6)
    }
    await expect(reading()).rejects.toBeInstanceOf(StartError)
    await expect(reading()).rejects.toThrow(/entry [35].*join the cluster as a new node/)
  })

  test.each([
    ['in the middle', 3, 3, 3],
    ['at the front', 1, 1, 1],
    ['at the end, where it was committed', 5, 5, 5],
  ])('a record that is missing %s is detected on opening', async (_, key, first, last) => {
    using dir = temporaryDir()
    await withFive(dir.path)
    const log = await openLog(dir.path)
    await writeLog(log, { hardState: { term: 1, vote: 1, commit: 5 } })
    await log.close()
    await tamper(dir.path, records => void records.delete(key))
    const lacks = `lacks entries between ${first} and ${last}`
    await expect(openLog(dir.path)).rejects.toThrow(new RegExp(`${lacks}.*new node`))
  })

  test.each(['hard', 'base', 'identity'])('to the %s record is detected on opening', async name => {
    using dir = temporaryDir()
    await withFive(dir.path)
    await tamper(dir.path, flip(name, 10))
    await expect(openLog(dir.path)).rejects.toThrow(new RegExp(`record of ${name}.*new node`))
    await tamper(dir.path, records => void records.delete(name))
    await expect(openLog(dir.path)).rejects.toThrow(/lacks its hard state or identity.*new node/)
  })

  test.each([
    ['another vote', { term: 1, vote: 2, commit: 0 }],
    ['a later term, but an earlier commit', { term: 2, vote: 1, commit: 0 }],
  ])('%s than the last segment says is detected on opening', async (_, hardState) => {
    using dir = temporaryDir()
    const log = await openLog(dir.path)
    await writeLog(log, { entries: entriesFrom(1, 2) })
    await writeLog(log, { entries: entriesFrom(3, 1), hardState: { term: 1, vote: 1, commit: 2 } })
    await log.close()
    await tamper(
      dir.path,
      records => void records.set('hard', encodeHardState({ hardState, settled: undefined })),
    )
    await expect(openLog(dir.path)).rejects.toThrow(/hard states contradict.*new node/)
  })

  test('a file of another format is refused', async () => {
    using dir = temporaryDir()
    writeFileSync(join(dir.path, 'log.mdb'), 'not an environment'.repeat(1000))
    await expect(openLog(dir.path)).rejects.toThrow(/is not an LMDB environment.*damaged/)
  })
})

describe('a log that is truncated', () => {
  test.each([1, 4096, 8192, 10_000, 3 * 4096, 40_000])('to %d bytes is refused', async size => {
    using dir = temporaryDir()
    const log = await openLog(dir.path)
    await writeLog(log, { entries: entriesFrom(1, 50, 1000) })
    await log.close()
    truncateSync(join(dir.path, 'log.mdb'), size)
    const reading = async () => {
      const again = await openLog(dir.path)
      const entries = again.read(1, 1e6)
      return entries.length
    }
    await expect(reading()).rejects.toBeInstanceOf(StartError)
  })
})

test('a log from before 0.1.0 is refused, and not treated as empty', async () => {
  using dir = temporaryDir()
  const root = open({ path: join(dir.path, 'log.mdb'), noSubdir: true, overlappingSync: false })
  await root.openDB<string, number>('entries', {}).put(1, 'an entry')
  await root.close()
  await expect(openLog(dir.path)).rejects.toThrow('older than fnd 0.1.0')
})
