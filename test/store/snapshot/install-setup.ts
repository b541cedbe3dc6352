/** Sets up a member with a staged snapshot, for tests of installing it. */
import { expect } from 'bun:test'
import { cpSync, existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { StateDb } from '../../../src/store/state/db.ts'
import { anApp, entriesFrom, entryOf, openLog, snapshotOf, writeLog } from '../sample.ts'

export const confState = {
  voters: [1, 2, 3],
  votersOutgoing: [],
  learners: [4],
  learnersNext: [],
  autoLeave: false,
}

/**
 * Creates the directory of a member at index 3, with another member's snapshot at index 50 staged.
 * Its WAL holds changes that are not in the database yet, as after a crash.
 */
export async function prepare(dir: string) {
  const otherDir = join(dir, 'other')
  const own = join(dir, 'own')
  for (const path of [otherDir, own]) mkdirSync(path)
  const database = join(otherDir, 'state.db')
  using other = new StateDb(database)
  const conf = { index: 1, term: 1, kind: 'conf-v2' as const, bytes: new Uint8Array(1), confState }
  other.apply([conf])
  for (let index = 2; index <= 50; index++) {
    other.apply([entryOf(index, { type: 'app.create', app: anApp(`new${index}`) }, 4)])
  }
  await using taken = await snapshotOf(other, database, join(otherDir, 'snapshots'))
  mkdirSync(join(own, 'staged'))
  cpSync(taken.path, join(own, 'staged', taken.name))
  using db = new StateDb(join(own, 'state.db'))
  for (let index = 1; index <= 3; index++) {
    db.apply([entryOf(index, { type: 'app.create', app: anApp(`old${index}`) })])
  }
  db.settle()
  const log = await openLog(own)
  await writeLog(log, { entries: entriesFrom(1, 3) })
  await log.close()
  const template = join(dir, 'template')
  cpSync(own, template, { recursive: true })
  expect(existsSync(join(template, 'state.db-wal'))).toBe(true)
  return { template, name: taken.name, stateHash: other.stateHash }
}
