import { Database } from 'bun:sqlite'
import { describe, expect, test } from 'bun:test'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import type { App } from '../../../src/model/objects.ts'
import { commandVersion } from '../../../src/store/state/codec.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { StateDb } from '../../../src/store/state/db.ts'
import { queriesOf } from '../../../src/store/state/kinds.ts'
import { treeMaker } from '../../files.ts'
import { aJoin, anApp, entryOf } from '../sample.ts'

const tree = treeMaker()
const freshPath = () => join(tree(), 'state.db')

function add(db: StateDb, name: string): void {
  db.apply([entryOf(db.appliedIndex + 1, { type: 'app.create', app: anApp(name) })])
}

const walBytes = (path: string) => statSync(`${path}-wal`).size

/** Adds apps until the WAL has grown by some megabytes. */
function growWal(db: StateDb, path: string, bytes: number): void {
  const end = walBytes(path) + bytes
  const config = { v: 'v'.repeat(100_000) }
  while (walBytes(path) < end) {
    tryToAdd(db, `big${db.appliedIndex}`, { config })
  }
}

test('a flush reports as durable all that was applied before it was requested', async () => {
  using db = new StateDb(freshPath())
  add(db, 'A')
  const flushed = new Promise((resolve, reject) => {
    db.flush((error, index) => (error === undefined ? resolve(index) : reject(error)))
  })
  add(db, 'B')
  expect(await flushed).toBe(1)
})

test('the WAL is checkpointed and truncated while changes continue', async () => {
  const path = freshPath()
  using db = new StateDb(path)
  const mib = 1024 * 1024
  for (let round = 0; round < 3; round++) {
    growWal(db, path, 5 * mib)
    while (walBytes(path) > mib) {
      await Bun.sleep(1)
      tryToAdd(db, `C${db.appliedIndex}`)
    }
  }
  db.settle()
  // No change was lost.
  using reader = new Database(path, { readonly: true })
  expect(reader.query('PRAGMA integrity_check').get()).toEqual({ integrity_check: 'ok' })
  const count = reader.query<{ count: number }, []>('SELECT count(*) AS count FROM apps').get()
  expect(count?.count).toBe(db.appliedIndex)
})

test('a long-running reader pins the WAL, and blocks nobody', async () => {
  const path = freshPath()
  using db = new StateDb(path)
  add(db, 'A')
  db.settle()
  const reader = new Database(path, { readonly: true })
  reader.run('BEGIN')
  expect(reader.query('SELECT count(*) AS count FROM apps').get()).toEqual({ count: 1 })
  for (let round = 0; round < 3; round++) {
    growWal(db, path, 5 * 1024 * 1024)
    await Bun.sleep(20)
  }
  expect(walBytes(path)).toBeGreaterThan(10 * 1024 * 1024)
  reader.run('COMMIT')
  reader.close()
  const config = { v: 'v'.repeat(100_000) }
  while (walBytes(path) > 1024 * 1024) {
    await Bun.sleep(1)
    tryToAdd(db, `D${db.appliedIndex}`, { config })
  }
})

/** Adds an app unless another writer blocks it, in which case the driver would retry. */
function tryToAdd(db: StateDb, name: string, changes: Partial<App> = {}): void {
  const app = anApp(name, changes)
  try {
    db.apply([entryOf(db.appliedIndex + 1, { type: 'app.create', app })])
    db.settle()
  } catch (error) {
    expect(error).toMatchObject({ code: 'write-overload' })
  }
}

test('a database of a later schema is refused', () => {
  const path = freshPath()
  new StateDb(path)[Symbol.dispose]()
  const raw = new Database(path)
  raw.run('PRAGMA user_version = 4')
  raw.close()
  expect(() => new StateDb(path)).toThrow(/schema 4.*newer fnd/)
})

describe('an older database', () => {
  const toTwo = [
    'DROP TABLE nodes',
    'ALTER TABLE meta DROP COLUMN conf_state',
    'ALTER TABLE meta DROP COLUMN next_node_id',
    'ALTER TABLE meta DROP COLUMN cluster_version',
  ]
  test.each([
    [2, toTwo],
    [1, [...toTwo, 'DROP TABLE registries']],
  ])('of schema %d keeps its rows, and is migrated to the current schema', (version, steps) => {
    const path = freshPath()
    const old = new StateDb(path)
    add(old, 'A')
    const { stateHash } = old
    old[Symbol.dispose]()
    const raw = new Database(path)
    for (const step of [...steps, `PRAGMA user_version = ${version}`]) raw.run(step)
    raw.close()
    using db = new StateDb(path)
    expect(db.rows.all('SELECT id FROM apps')).toEqual([{ id: 'A' }])
    expect([db.appliedIndex, db.stateHash]).toEqual([1, stateHash])
    expect(db.confState.voters).toEqual([1])
    const columns = (table: string, of: StateDb) => of.rows.all(`PRAGMA table_info(${table})`)
    using fresh = new StateDb(':memory:')
    for (const table of ['registries', 'nodes', 'meta']) {
      expect(columns(table, db)).toEqual(columns(table, fresh))
      expect(columns(table, db)).not.toEqual([])
    }
  })
})

describe('entries without a command', () => {
  const confState = {
    voters: [1, 2],
    votersOutgoing: [1],
    learners: [3],
    learnersNext: [],
    autoLeave: true,
  }
  const conf = (index: number) => ({
    index,
    term: 2,
    kind: 'conf-v2' as const,
    bytes: new Uint8Array([1]),
    confState,
  })
  const empty = { index: 1, term: 2, kind: 'normal' as const, bytes: new Uint8Array() }

  test('advance index, term and hash, and keep the configuration', () => {
    const path = freshPath()
    const db = new StateDb(path)
    const hashes = [db.stateHash]
    expect(db.apply([empty])).toEqual([undefined])
    hashes.push(db.stateHash)
    expect(db.confState.voters).toEqual([1])
    expect(db.apply([conf(2), { ...empty, index: 3 }])).toEqual([undefined, undefined])
    hashes.push(db.stateHash)
    expect(new Set(hashes).size).toBe(3)
    db[Symbol.dispose]()
    using again = new StateDb(path)
    expect([again.appliedIndex, again.appliedTerm]).toEqual([3, 2])
    expect(again.confState).toEqual(confState)
  })

  test('a configuration entry without its configuration is a bug', () => {
    using db = new StateDb(':memory:')
    const { confState: _, ...bare } = conf(1)
    expect(() => db.apply([bare])).toThrow(/carries its resulting configuration/)
    expect([db.appliedIndex, db.confState.voters]).toEqual([0, [1]])
  })

  test('change the hash differently for different configurations', () => {
    using one = new StateDb(':memory:')
    using other = new StateDb(':memory:')
    one.apply([conf(1)])
    other.apply([{ ...conf(1), confState: { ...confState, autoLeave: false } }])
    expect(one.stateHash).not.toBe(other.stateHash)
  })
})

describe('the command version', () => {
  test('is never lowered', () => {
    using db = new StateDb(':memory:')
    const queries = queriesOf(db.rows)
    expect(queries.clusterVersion()).toBe(3)
    for (const version of [2, 3, 1]) {
      db.apply([entryOf(db.appliedIndex + 1, { type: 'cluster.version', version })])
      expect(queries.clusterVersion()).toBe(3)
    }
  })

  test('is fatal if this fnd does not support it, in the log or the state', () => {
    const path = freshPath()
    const db = new StateDb(path)
    const raised = entryOf(1, { type: 'cluster.version', version: commandVersion + 1 })
    expect(() => db.apply([raised])).toThrow(/newer fnd/)
    expect(db.appliedIndex).toBe(0)
    db[Symbol.dispose]()
    const raw = new Database(path)
    raw.run('UPDATE meta SET cluster_version = ?', [commandVersion + 1])
    raw.close()
    expect(() => new StateDb(path)).toThrow(/newer fnd/)
  })
})

test('node ids are never reused', () => {
  using db = new StateDb(':memory:')
  const queries = queriesOf(db.rows)
  const run = (command: Command) => db.apply([entryOf(db.appliedIndex + 1, command)])[0]
  const join = (uuid: string, changes = {}) => run({ type: 'node.join', ...aJoin(uuid, changes) })
  expect(join('a')).toMatchObject({ ok: true, object: { id: 1, state: 'active' } })
  expect(join('b')).toMatchObject({ ok: true, object: { id: 2 } })
  expect(run({ type: 'node.remove', id: 2 })).toEqual({ ok: true, object: null })
  expect(queries.node(2)).toBeUndefined()
  expect(queries.nextNodeId()).toBe(3)
  expect(join('b')).toMatchObject({ ok: true, object: { id: 3 } })
  // The node was wiped, and rejoins at its old address.
  expect(join('c', { peerAddress: 'b:8081' })).toMatchObject({ ok: true, object: { id: 4 } })
  expect(queries.nodes().map(({ id, state }) => [id, state])).toEqual([
    [1, 'active'],
    [3, 'replaced'],
    [4, 'active'],
  ])
  // A newer fnd restarts it at another address: it keeps its id, and replaces no node.
  const moved = { peerAddress: 'a:8081', version: '2.0.0' }
  expect(join('c', moved)).toMatchObject({ ok: true, object: { id: 4, ...moved } })
  expect(queries.node(1)?.state).toBe('active')
  expect(join('d', { id: 1 })).toEqual({ ok: false, code: 'node-exists' })
  expect(run({ type: 'node.remove', id: 9 })).toEqual({ ok: false, code: 'node-not-found' })
})

test('index, rows and hash survive a restart together', () => {
  const path = freshPath()
  const db = new StateDb(path)
  add(db, 'A')
  const { appliedIndex, stateHash } = db
  db[Symbol.dispose]()
  using again = new StateDb(path)
  expect([again.appliedIndex, again.stateHash]).toEqual([appliedIndex, stateHash])
  expect(appliedIndex).toBe(1)
})

test('entries that another writer blocks are applied by the next attempt', () => {
  const path = freshPath()
  using db = new StateDb(path)
  const writer = new Database(path)
  writer.run('BEGIN IMMEDIATE')
  expect(() => add(db, 'A')).toThrow(expect.objectContaining({ code: 'write-overload' }))
  expect(db.appliedIndex).toBe(0)
  writer.run('COMMIT')
  writer.close()
  add(db, 'A')
  expect(db.appliedIndex).toBe(1)
})

describe('an applied, unsettled change', () => {
  const names = (db: Pick<Database, 'query'>) =>
    db
      .query<{ id: string }, []>('SELECT id FROM apps')
      .all()
      .map(({ id }) => id)

  test('is visible to other connections only once it is settled', () => {
    const path = freshPath()
    using db = new StateDb(path)
    using other = new Database(path, { readonly: true })
    add(db, 'A')
    add(db, 'B')
    expect(db.rows.all('SELECT id FROM apps')).toEqual([{ id: 'A' }, { id: 'B' }])
    expect(names(other)).toEqual([])
    db.settle()
    expect(names(other)).toEqual(['A', 'B'])
    const meta = other.query('SELECT applied_index, hex(state_hash) AS hash FROM meta').get()
    expect(meta).toEqual({ applied_index: 2, hash: db.stateHash.toUpperCase() })
  })

  test('is kept when a later entry cannot be applied', () => {
    const path = freshPath()
    using db = new StateDb(path)
    add(db, 'A')
    const { stateHash } = db
    const raised = entryOf(3, { type: 'cluster.version', version: commandVersion + 1 })
    const app = anApp('B')
    expect(() => db.apply([entryOf(2, { type: 'app.create', app }), raised])).toThrow(/newer fnd/)
    expect(db.rows.all('SELECT id FROM apps')).toEqual([{ id: 'A' }])
    expect([db.appliedIndex, db.stateHash]).toEqual([1, stateHash])
    add(db, 'B')
    db.settle()
    using other = new Database(path, { readonly: true })
    expect(names(other)).toEqual(['A', 'B'])
  })

  test('is kept when a failed query rolls back the transaction', () => {
    const path = freshPath()
    using db = new StateDb(path)
    add(db, 'A')
    add(db, 'B')
    const { stateHash } = db
    const failing = 'INSERT OR ROLLBACK INTO apps SELECT * FROM apps'
    for (const query of ['get', 'all'] as const) {
      expect(() => db.rows[query](failing)).toThrow(/UNIQUE/)
      expect(db.rows.all('SELECT id FROM apps')).toEqual([{ id: 'A' }, { id: 'B' }])
      expect([db.appliedIndex, db.stateHash]).toEqual([2, stateHash])
    }
    add(db, 'C')
    db.settle()
    using other = new Database(path, { readonly: true })
    expect(names(other)).toEqual(['A', 'B', 'C'])
  })

  test('stops the node when it cannot be applied again', () => {
    const path = freshPath()
    {
      using db = new StateDb(path)
      add(db, 'A')
      db.settle()
      add(db, 'B')
      // Simulates losing the transaction while another writer holds the lock.
      db.rows.get('ROLLBACK')
      using writer = new Database(path)
      writer.run('BEGIN IMMEDIATE')
      expect(() => db.rows.get('SELECT absent')).toThrow(/no such column/)
      for (const use of [() => db.rows.get('SELECT 1'), () => add(db, 'C'), () => db.settle()]) {
        expect(use).toThrow(/cannot be reapplied; restart fnd/)
      }
    }
    using again = new StateDb(path)
    expect([again.appliedIndex, again.rows.all('SELECT id FROM apps')]).toEqual([1, [{ id: 'A' }]])
  })

  test('is not durable, and a flush settles it', async () => {
    const path = freshPath()
    using db = new StateDb(path)
    add(db, 'A')
    const index = await new Promise((resolve, reject) => {
      db.flush((error, durable) => (error === undefined ? resolve(durable) : reject(error)))
    })
    expect(index).toBe(1)
    using other = new Database(path, { readonly: true })
    expect(names(other)).toEqual(['A'])
  })
})
