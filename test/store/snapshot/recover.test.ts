/** Tests recovering a cluster from one node's state, which is offline and repeatable. */
import { describe, expect, test } from 'bun:test'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { recoverLog, recoverStore } from '../../../src/store/snapshot/recover.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import {
  aJoin,
  anApp,
  copyLog,
  entriesFrom,
  entryOf,
  openLog,
  snapshotOf,
  temporaryDir,
  writeLog,
} from '../sample.ts'
import { createSurvivor, expectOnlyMember, options } from './recover-setup.ts'

describe('recovery', () => {
  test('applies the whole log, and leaves the only member of a new cluster', async () => {
    using dir = temporaryDir()
    const storeDir = await createSurvivor(dir.path)
    const recovered = await recoverStore(options(storeDir))
    expect(recovered).toEqual({
      identity: { clusterId: 'new', nodeId: 2, uuid: 'u' },
      index: 9,
      term: 3,
      appliedCount: 4,
      waitingCalls: 0,
    })
    expect(existsSync(join(storeDir, 'log.new'))).toBe(false)
    await expectOnlyMember(storeDir)
  })

  test('changes nothing when it is repeated', async () => {
    using dir = temporaryDir()
    const storeDir = await createSurvivor(dir.path)
    await recoverStore(options(storeDir))
    const { index, appliedCount } = await recoverStore(options(storeDir))
    expect([index, appliedCount]).toEqual([9, 0])
    await expectOnlyMember(storeDir)
  })

  test('that crashed between its steps is completed by the next run', async () => {
    using dir = temporaryDir()
    const storeDir = await createSurvivor(dir.path)
    const copy = join(dir.path, 'copy')
    cpSync(storeDir, copy, { recursive: true })
    // The new log exists, and the state is unchanged.
    await recoverLog(copy, { clusterId: 'other', nodeId: 2, uuid: 'u' }, { index: 5, term: 1 })
    mkdirSync(join(copy, 'log.new'))
    {
      using db = new StateDb(join(copy, 'state.db'))
      expect(db.confState.voters).toEqual([1, 2, 3])
    }
    const { identity, index } = await recoverStore(options(copy))
    expect([identity.clusterId, identity.nodeId, index]).toEqual(['new', 2, 5])
    using db = new StateDb(join(copy, 'state.db'))
    expect(db.confState.voters).toEqual([2])
  })

  test('discards a journal with writes that were not checkpointed', async () => {
    using dir = temporaryDir()
    const storeDir = await createSurvivor(dir.path)
    using crashed = temporaryDir()
    const old = await openLog(storeDir)
    for (let index = 10; index <= 300; index++) {
      await writeLog(old, { entries: entriesFrom(index, 1, 10, 5) })
    }
    // As after a kill, the journal is full of writes with higher numbers than a new journal's.
    copyLog(storeDir, crashed.path)
    await old.close()
    const identity = { clusterId: 'new', nodeId: 2, uuid: 'u' }
    await recoverLog(crashed.path, identity, { index: 9, term: 3 })
    for (const _start of [1, 2]) {
      const fresh = await openLog(crashed.path)
      expect(fresh.identity).toEqual(identity)
      expect(fresh.hardState).toEqual({ term: 3, vote: 0, commit: 9 })
      expect([fresh.firstIndex, fresh.lastIndex]).toEqual([10, 9])
      await fresh.close()
    }
    const journal = readFileSync(join(crashed.path, 'log-0.journal'))
    expect(journal.every(byte => byte === 0)).toBe(true)
    const again = await openLog(crashed.path)
    await writeLog(again, { entries: entriesFrom(10, 2, 10, 4) })
    copyLog(crashed.path, storeDir)
    await again.close()
    const killed = await openLog(storeDir)
    expect(killed.read(10, 1e6)).toEqual(entriesFrom(10, 2, 10, 4))
    await killed.close()
  })

  test('finishes a pending snapshot install first', async () => {
    using dir = temporaryDir()
    const storeDir = await createSurvivor(dir.path)
    const log = await openLog(storeDir)
    using other = new StateDb(join(dir.path, 'other.db'))
    for (let index = 1; index <= 20; index++) {
      other.apply([entryOf(index, { type: 'app.create', app: anApp(`${index}`) }, 6)])
    }
    const database = join(dir.path, 'other.db')
    await using taken = await snapshotOf(other, database, join(dir.path, 'snapshots'))
    mkdirSync(join(storeDir, 'staged'))
    cpSync(taken.path, join(storeDir, 'staged', taken.name))
    const hardState = { term: 6, vote: 0, commit: 20 }
    await writeLog(log, { hardState, reset: { index: 20, term: 6, data: taken.name } })
    await log.close()
    const { index, term } = await recoverStore(options(storeDir))
    expect([index, term]).toEqual([20, 6])
    expect(readdirSync(join(storeDir, 'staged'))).toEqual([])
  })

  test('of a state without a log gives the node an id that was never used', async () => {
    using dir = temporaryDir()
    const storeDir = await createSurvivor(dir.path)
    for (const name of ['log.mdb', 'log.mdb-lock']) rmSync(join(storeDir, name))
    const { identity } = await recoverStore({ storeDir, clusterId: 'new', uuid: 'fresh' })
    expect(identity).toEqual({ clusterId: 'new', nodeId: 4, uuid: 'fresh' })
    using db = new StateDb(join(storeDir, 'state.db'))
    const queries = queriesOf(db.rows)
    expect([db.confState.voters, queries.nextNodeId()]).toEqual([[4], 5])
    // Without a row it would count as removed.
    const rows = () => queries.nodes().map(({ id, uuid, peerAddress }) => [id, uuid, peerAddress])
    expect(rows()).toEqual([[4, 'fresh', '']])
    db.apply([entryOf(6, { type: 'node.join', ...aJoin('fresh', { id: 4 }) })])
    expect(rows()).toEqual([[4, 'fresh', 'fresh:8081']])
  })

  test('does not touch a damaged log', async () => {
    using dir = temporaryDir()
    const storeDir = await createSurvivor(dir.path)
    await Bun.write(join(storeDir, 'log.mdb'), 'something else'.repeat(1000))
    await expect(recoverStore(options(storeDir))).rejects.toThrow(/is not an LMDB environment/)
    using db = new StateDb(join(storeDir, 'state.db'))
    expect(db.confState.voters).toEqual([1, 2, 3])
  })
})
