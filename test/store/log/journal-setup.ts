/** Sets up logs for the journal tests: one left by a kill, and one from before the journal. */
import { expect } from 'bun:test'
import { join } from 'node:path'
import { open } from 'lmdb'
import {
  baseRecord,
  encodeHardState,
  encodeSegment,
  keyOf,
  type LogKey,
  textRecord,
} from '../../../src/store/log/records.ts'
import { mixedEntries } from '../fixtures/mixed.ts'
import { copyLog, entriesFrom, openSmallLog, temporaryDir, writeLog } from '../sample.ts'

export const fixture = (name: string) => join(import.meta.dir, '../fixtures', `${name}.ts`)
export const files = ['log-0.journal', 'log-1.journal'] as const

/** Checks that the log holds the acknowledged entries, and returns its last index. */
export async function expectMixedEntries(dir: string, acknowledged: number): Promise<number> {
  const log = await openSmallLog(dir)
  const { firstIndex, lastIndex, hardState } = log
  expect(lastIndex).toBeGreaterThanOrEqual(acknowledged)
  // The log holds at most one write more than was acknowledged.
  expect(lastIndex).toBeLessThanOrEqual(acknowledged + 3)
  if (lastIndex > 0) expect(hardState).toMatchObject({ term: 1, vote: 1 })
  expect(hardState.commit).toBeGreaterThanOrEqual(acknowledged - 3)
  const held = log.read(firstIndex, 1e9)
  expect(held).toEqual(mixedEntries(firstIndex, lastIndex - firstIndex + 1))
  await log.close()
  return lastIndex
}

/**
 * Creates a log as a kill leaves it, with 40 writes of one entry each. The first 31 fill a file and
 * are checkpointed, or about to be; the others are in the second file.
 */
export async function createCrashedLog(dir: string): Promise<void> {
  using own = temporaryDir()
  const log = await openSmallLog(own.path)
  for (let index = 1; index <= 40; index++) await writeLog(log, { entries: entriesFrom(index, 1) })
  copyLog(own.path, dir)
  await log.close()
}

const newest = { term: 4, vote: 2, commit: 9 }

/** Creates a log from before the journal, whose newest hard state is in its last entry. */
export async function createPreJournalLog(dir: string): Promise<void> {
  const root = open<Uint8Array, LogKey>({
    path: join(dir, 'log.mdb'),
    encoding: 'binary',
    noSubdir: true,
    overlappingSync: false,
  })
  const identity = JSON.stringify({ clusterId: 'old', nodeId: 2, uuid: 'u' })
  await root.batch(() => {
    void root.put('identity', textRecord(identity))
    void root.put('base', baseRecord({ index: 0, term: 0 }))
    const hardState = { term: 1, vote: 0, commit: 2 }
    void root.put('hard', encodeHardState({ hardState, settled: undefined }))
    for (let index = 1; index <= 10; index++) {
      const entries = entriesFrom(index, 1, 100, index < 10 ? 1 : 4)
      const own = index < 10 ? { term: 1, vote: 0, commit: index - 1 } : newest
      void root.put(keyOf(entries), encodeSegment(entries, own))
    }
  })
  await root.close()
}

export async function expectUpgraded(dir: string): Promise<void> {
  for (const _start of [1, 2]) {
    const log = await openSmallLog(dir)
    expect(log.identity).toEqual({ clusterId: 'old', nodeId: 2, uuid: 'u' })
    expect(log.hardState).toEqual(newest)
    expect(log.read(1, 1e6)).toEqual([...entriesFrom(1, 9, 100), ...entriesFrom(10, 1, 100, 4)])
    await log.close()
  }
}
