/** Sets up a snapshot and a staging directory, for tests of receiving snapshots. */
import { expect } from 'bun:test'
import { join } from 'node:path'
import { frameBytesMax } from '../../../src/store/snapshot/frames.ts'
import { Staging } from '../../../src/store/snapshot/staging.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { anApp, entryOf, snapshotOf } from '../sample.ts'

/** Creates a snapshot of a few frames, and a directory to receive it. */
export async function prepareSnapshot(dir: string) {
  const database = join(dir, 'state.db')
  using db = new StateDb(database)
  const config = { text: 'x'.repeat(50_000) }
  for (let index = 1; index <= 50; index++) {
    db.apply([entryOf(index, { type: 'app.create', app: anApp(`${index}`, { config }) })])
  }
  const taken = await snapshotOf(db, database, join(dir, 'snapshots'))
  expect(taken.bytes).toBeGreaterThan(2 * frameBytesMax)
  const stagedDir = join(dir, 'staged')
  return { taken, stagedDir, staging: newStaging(stagedDir) }
}

export function newStaging(dir: string, keep = '', freeBytesMin = 0): Staging {
  return new Staging({ dir, keep, freeBytesMin })
}
