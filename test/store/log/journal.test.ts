/**
 * Tests the journal's files together with LMDB: kills, damage, and logs from before the journal.
 */
import { describe, expect, test } from 'bun:test'
import {
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { open } from 'lmdb'
import { StartError } from '../../../src/base/errors.ts'
import { encodeSectors, sectorBuffer, sectorBytes } from '../../../src/store/log/journal-sectors.ts'
import {
  decodeRecord,
  encodeJournalWrite,
  type LogKey,
  type Segment,
} from '../../../src/store/log/records.ts'
import { seeded } from '../../seed.ts'
import {
  copyLog,
  entriesFrom,
  openLog,
  openSmallLog,
  outputUntilKilled,
  temporaryDir,
  writeLog,
} from '../sample.ts'
import {
  createCrashedLog,
  createPreJournalLog,
  expectMixedEntries,
  expectUpgraded,
  files,
  fixture,
} from './journal-setup.ts'

/** Encodes a journal write with this number as sectors. */
function sectorsOf(number: number, turn: Segment): Uint8Array {
  const room = sectorBuffer(new Uint8Array(64 * 1024))
  return encodeSectors({ number, bytes: encodeJournalWrite(turn) }, room)
}

/**
 * Runs the writer, kills it some time after its first write, and returns the last acknowledged
 * index.
 */
async function writeAndKill(dir: string, forMs: number): Promise<number> {
  const text = await outputUntilKilled([fixture('writer'), dir], forMs)
  return Number(text.split('\n').at(-2))
}

describe('a log that is killed', () => {
  test('at any moment keeps all acknowledged entries', async () => {
    using dir = temporaryDir()
    const moments = await fc.sample(fc.integer({ min: 0, max: 200 }), seeded(4))
    let last = 0
    // A slow disk needs more rounds to write as much.
    for (let round = 0; round < moments.length || last <= 200; round++) {
      const acknowledged = await writeAndKill(dir.path, moments[round] ?? 200)
      expect(acknowledged).toBeGreaterThan(last)
      // The directory is copied first, so that the crashed state is opened twice.
      using copy = temporaryDir()
      copyLog(dir.path, copy.path)
      await expectMixedEntries(copy.path, acknowledged)
      last = await expectMixedEntries(dir.path, acknowledged)
    }
  })
})

describe('a journal file', () => {
  test.each([
    ['missing', (path: string) => rmSync(path), /cannot be read \(.*ENOENT.*new node/],
    ['empty', (path: string) => truncateSync(path, 0), /has 0 bytes instead of 16384.*new node/],
    ['cut short', (path: string) => truncateSync(path, 16_000), /has 16000 bytes instead of 16384/],
    ['longer', (path: string) => truncateSync(path, 16_896), /has 16896 bytes instead of 16384/],
  ])('that is %s is refused', async (_, damage, reason) => {
    for (const name of files) {
      using dir = temporaryDir()
      await createCrashedLog(dir.path)
      damage(join(dir.path, name))
      await expect(openSmallLog(dir.path)).rejects.toThrow(reason)
      await expect(openSmallLog(dir.path)).rejects.toBeInstanceOf(StartError)
    }
  })

  test('of an unexpected length is refused, and left unchanged', async () => {
    using dir = temporaryDir()
    await createCrashedLog(dir.path)
    await expect(openLog(dir.path)).rejects.toThrow(/has 16384 bytes instead of 2097152/)
    const log = await openSmallLog(dir.path)
    expect(log.read(1, 1e6)).toEqual(entriesFrom(1, 40))
    await log.close()
  })

  test('with a flipped bit in a sector that is not checkpointed is refused', async () => {
    using dir = temporaryDir()
    await createCrashedLog(dir.path)
    const path = join(dir.path, 'log-1.journal')
    const good = readFileSync(path)
    for (let sector = 0; sector < 9; sector++) {
      const bad = new Uint8Array(good)
      const at = sector * sectorBytes + ((sector * 61) % sectorBytes)
      bad[at] = (bad[at] ?? 0) ^ 0x08
      writeFileSync(path, bad)
      await expect(openSmallLog(dir.path)).rejects.toThrow(/has a damaged sector.*new node/)
    }
    writeFileSync(path, good)
    const log = await openSmallLog(dir.path)
    expect(log.read(1, 1e6)).toEqual(entriesFrom(1, 40))
    await log.close()
  })

  test('that lost a sector in the middle is refused', async () => {
    using dir = temporaryDir()
    await createCrashedLog(dir.path)
    const path = join(dir.path, 'log-1.journal')
    const bytes = readFileSync(path)
    writeFileSync(path, bytes.fill(0, 3 * sectorBytes, 4 * sectorBytes))
    await expect(openSmallLog(dir.path)).rejects.toThrow(/lacks write 35, but holds write 40/)
  })

  test('that was refused is not held open', async () => {
    using dir = temporaryDir()
    await createCrashedLog(dir.path)
    await contradict(dir.path, { entries: entriesFrom(50, 1), hardState: free })
    const descriptors = () => readdirSync('/proc/self/fd').length
    await expect(openSmallLog(dir.path)).rejects.toThrow(StartError)
    const before = descriptors()
    for (let nth = 0; nth < 10; nth++) {
      await expect(openSmallLog(dir.path)).rejects.toThrow(StartError)
    }
    expect(descriptors()).toBeLessThan(before + 10)
  })
})

const free = { term: 1, vote: 0, commit: 0 }

/** Appends a well-formed write after the last one. */
async function contradict(dir: string, turn: Segment): Promise<void> {
  const path = join(dir, 'log-1.journal')
  const journal = readFileSync(path)
  journal.set(sectorsOf(41, turn), 9 * sectorBytes)
  writeFileSync(path, journal)
}

describe('a journal of another log', () => {
  test('whose log is an earlier copy is refused once it was overwritten', async () => {
    using dir = temporaryDir()
    using earlier = temporaryDir()
    using crashed = temporaryDir()
    const log = await openSmallLog(dir.path)
    await writeLog(log, { entries: entriesFrom(1, 3) })
    copyLog(dir.path, earlier.path)
    for (let index = 4; index <= 100; index++) {
      await writeLog(log, { entries: entriesFrom(index, 1) })
    }
    copyLog(dir.path, crashed.path)
    await log.close()
    copyFileSync(join(earlier.path, 'log.mdb'), join(crashed.path, 'log.mdb'))
    await expect(openSmallLog(crashed.path)).rejects.toThrow(/lacks write 1, but holds.*new node/)
    // The log opens with its own journal.
    const own = await openSmallLog(earlier.path)
    expect(own.read(1, 1e6)).toEqual(entriesFrom(1, 3))
    await own.close()
  })

  const turns: [string, Segment, RegExp][] = [
    ['has a gap', { entries: entriesFrom(42, 1), hardState: free }, /lacks entries between 41 and/],
    [
      'takes the term back',
      { entries: [], hardState: { term: 0, vote: 0, commit: 0 } },
      /journal contradicts the log.*new node/,
    ],
    [
      'commits what is not there',
      { entries: [], hardState: { term: 1, vote: 0, commit: 41 } },
      /lacks entries between 41 and 41/,
    ],
  ]
  test.each(turns)('that %s is refused', async (_, turn, reason) => {
    using dir = temporaryDir()
    await createCrashedLog(dir.path)
    await contradict(dir.path, turn)
    await expect(openSmallLog(dir.path)).rejects.toThrow(reason)
  })

  test('that votes twice, or replaces committed entries, is refused', async () => {
    for (const second of [
      { entries: [], hardState: { term: 3, vote: 1, commit: 40 } },
      { entries: entriesFrom(40, 1, 10, 3), hardState: { term: 3, vote: 2, commit: 40 } },
    ]) {
      using dir = temporaryDir()
      await createCrashedLog(dir.path)
      await contradict(dir.path, { entries: [], hardState: { term: 3, vote: 2, commit: 40 } })
      const path = join(dir.path, 'log-1.journal')
      const journal = readFileSync(path)
      journal.set(sectorsOf(42, second), 10 * sectorBytes)
      writeFileSync(path, journal)
      await expect(openSmallLog(dir.path)).rejects.toThrow(
        /journal contradicts the log: store\/log.mdb/,
      )
    }
  })
})

async function hardRecordIn(dir: string): Promise<Uint8Array> {
  const path = join(dir, 'log.mdb')
  const root = open<Uint8Array, LogKey>({ path, encoding: 'binary', noSubdir: true })
  const record = Uint8Array.from(root.get('hard') ?? [])
  await root.close()
  return record
}

describe('a log from before the journal', () => {
  test('gets a journal, and keeps its entries and newest hard state', async () => {
    using dir = temporaryDir()
    await createPreJournalLog(dir.path)
    expect((await hardRecordIn(dir.path))[0]).toBe(1)
    await expectUpgraded(dir.path)
    for (const name of files) expect(existsSync(join(dir.path, name))).toBe(true)
    const log = await openSmallLog(dir.path)
    await writeLog(log, { entries: entriesFrom(11, 1, 10, 4) })
    expect(log.lastIndex).toBe(11)
    await log.close()
  })

  test('is then refused by versions that cannot read the journal', async () => {
    using dir = temporaryDir()
    await createPreJournalLog(dir.path)
    const before = await hardRecordIn(dir.path)
    // Those versions know only format 1.
    expect(decodeRecord(before, 'hard')).toMatchObject({ index: 2, term: 1 })
    await expectUpgraded(dir.path)
    const record = await hardRecordIn(dir.path)
    expect(record[0]).toBe(3)
    expect(() => decodeRecord(record, 'hard')).toThrow(/version 3.*Start the version of fnd that/)
  })
})
