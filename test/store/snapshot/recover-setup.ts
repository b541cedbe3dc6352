/** Sets up the store of a cluster's surviving node, and checks the result of recovering it. */
import { expect } from 'bun:test'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { StateDb } from '../../../src/store/state/db.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { aJoin, anApp, entriesFrom, entryOf, openLog, writeLog } from '../sample.ts'

const confState = {
  voters: [1, 2, 3],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
}

/**
 * Creates node 2 of three, whose log has unapplied entries: a configuration change, the first entry
 * of a term, and an entry that is not known to be committed.
 */
export async function createSurvivor(dir: string) {
  const path = join(dir, 'store')
  mkdirSync(path)
  const conf = { index: 4, term: 1, kind: 'conf-v2' as const, bytes: new Uint8Array(3), confState }
  const { confState: _, ...bare } = conf
  const entries = [
    ...['one', 'u', 'three'].map((uuid, at) =>
      entryOf(at + 1, { type: 'node.join', ...aJoin(uuid) }),
    ),
    bare,
    entryOf(5, { type: 'app.create', app: anApp('applied') }),
    { ...bare, index: 6 },
    { index: 7, term: 3, kind: 'normal' as const, bytes: new Uint8Array() },
    entryOf(8, { type: 'node.update', id: 2, atMs: 1, patch: { state: 'draining' } }, 3),
    entryOf(9, { type: 'app.create', app: anApp('acknowledged elsewhere') }, 3),
  ]
  using db = new StateDb(join(path, 'state.db'))
  db.apply([...entries.slice(0, 3), conf, ...entries.slice(4, 5)])
  const log = await openLog(path, 0, 2)
  await writeLog(log, { entries, hardState: { term: 5, vote: 3, commit: 6 } })
  await log.close()
  return path
}

export const options = (storeDir: string) => ({ storeDir, clusterId: 'new', uuid: 'not used' })

export async function expectOnlyMember(storeDir: string) {
  using db = new StateDb(join(storeDir, 'state.db'))
  const queries = queriesOf(db.rows)
  expect(db.appliedIndex).toBe(9)
  expect(queries.app('acknowledged elsewhere')).toBeDefined()
  expect(db.confState).toEqual({ ...confState, voters: [2] })
  expect(queries.nodes().map(({ id, uuid, state }) => [id, uuid, state])).toEqual([
    [2, 'u', 'active'],
  ])
  expect(queries.nextNodeId()).toBe(4)
  const log = await openLog(storeDir)
  expect(log.identity).toEqual({ clusterId: 'new', nodeId: 2, uuid: 'u' })
  expect(log.hardState).toEqual({ term: 3, vote: 0, commit: 9 })
  expect([log.firstIndex, log.lastIndex, log.term(9)]).toEqual([10, 9, 3])
  // The log accepts further writes.
  await writeLog(log, { entries: entriesFrom(10, 1, 0, 4) })
  await log.close()
}
