/** An entry that throws is undone on every replica; an error of one replica is not passed over. */
import { Database } from 'bun:sqlite'
import { describe, expect, spyOn, test } from 'bun:test'
import { join } from 'node:path'
import { FndError, StartError } from '../../src/base/errors.ts'
import { systemClock as scheduler } from '../../src/base/time/clock.ts'
import type { QueueCommand } from '../../src/store/queue/commands.ts'
import { QueueDb } from '../../src/store/queue/db.ts'
import { encodeEntry } from '../../src/store/queue/entry.ts'
import { QueueTransaction } from '../../src/store/queue/transaction.ts'
import { RedisDb } from '../../src/store/redis/db.ts'
import { encodeEffect, encodeRedisEntry, noBatch } from '../../src/store/redis/entry.ts'
import { isDeterministic, rejected } from '../../src/store/rejection.ts'
import type { Command } from '../../src/store/state/commands.ts'
import { StateDb } from '../../src/store/state/db.ts'
import { collectFaults } from '../faults.ts'
import { until } from '../until.ts'
import { noRanges } from './no-ranges.ts'
import { aCall, anEnd, limits, openQueueing } from './queue/calls.ts'
import { MemoryRecords } from './queue/memory-records.ts'
import { anApp, entryOf, temporaryDir } from './sample.ts'

const create = (name: string) => ({ type: 'app.create', app: anApp(name) }) as const
const rawEntry = (index: number, bytes: Uint8Array) =>
  ({ index, term: 1, kind: 'normal', bytes }) as const

test('only errors that every replica would meet are deterministic', () => {
  using db = new Database(':memory:')
  db.run('CREATE TABLE t (a UNIQUE); INSERT INTO t VALUES (1)')
  const errorOf = (sql: string) => Promise.try(() => db.run(sql)).catch(cause => cause)
  const own = [
    new FndError('disk-full'),
    new StartError('damaged'),
    new RangeError('Out of memory'),
    Object.assign(new Error('read'), { code: 'EIO', syscall: 'read' }),
    Object.assign(new Error('lmdb'), { code: -30796 }),
    ...['IOERR_READ', 'CORRUPT', 'FULL', 'NOMEM', 'BUSY'].map(code =>
      Object.assign(new Error(code), { code: `SQLITE_${code}` }),
    ),
  ]
  expect(own.filter(isDeterministic)).toEqual([])
  return Promise.all(['INSERT INTO t VALUES (1)', "SELECT json('{')"].map(errorOf)).then(ofSql =>
    expect([new TypeError('x'), ...ofSql].map(isDeterministic)).toEqual([true, true, true]),
  )
})

describe('the state', () => {
  // The app is written before the missing command throws.
  const poison = { type: 'batch', commands: [create('half'), null] } as unknown as Command
  const commands = [create('A'), create('B'), poison, create('C'), poison, create('D')]
  const entries = commands.map((command, at) => entryOf(at + 1, command))
  const names = (db: StateDb) => db.rows.all('SELECT id FROM apps ORDER BY id').map(row => row.id)

  test('undoes only the entry that throws, however the entries are batched', () => {
    using faults = collectFaults()
    using whole = new StateDb(':memory:')
    using single = new StateDb(':memory:')
    const outcomes = whole.apply(entries)
    for (const entry of entries) single.apply([entry])
    expect(outcomes.map(outcome => outcome?.ok)).toEqual([true, true, false, true, false, true])
    expect(names(whole)).toEqual(['A', 'B', 'C', 'D'])
    expect([names(single), single.stateHash]).toEqual([names(whole), whole.stateHash])
    expect(faults.all.slice(0, 2).map(fault => fault.details)).toEqual(
      [3, 5].map(index => ({ index, command: 'batch', isRejected: true })),
    )
  })

  test('keeps the rejection when its transaction is lost and repeated', () => {
    using faults = collectFaults()
    using db = new StateDb(':memory:')
    db.apply(entries)
    const { stateHash } = db
    expect(() => db.rows.get('INSERT OR ROLLBACK INTO apps SELECT * FROM apps')).toThrow()
    expect([names(db), db.stateHash]).toEqual([['A', 'B', 'C', 'D'], stateHash])
    expect(faults.all).toHaveLength(2)
  })
})

describe('the queue', () => {
  const keep = (...ids: string[]): QueueCommand => ({
    type: 'keep',
    atMs: 1,
    limits,
    calls: ids.map(id => aCall(id, { orderKey: 'k' })),
  })
  const end = (id: string): QueueCommand => ({ type: 'end', atMs: 1, limits, ends: [anEnd(id)] })

  /** Returns the results and the stored rows. The last step of some attempts throws. */
  function run(commands: QueueCommand[], errorOf: (attempt: number) => Error | undefined) {
    const records = new MemoryRecords()
    const db = new QueueDb({ records, scheduler })
    const { saveTotals } = QueueTransaction.prototype
    let attempts = 0
    using _spy = spyOn(QueueTransaction.prototype, 'saveTotals').mockImplementation(function (
      this: QueueTransaction,
    ) {
      saveTotals.call(this)
      const error = errorOf(++attempts)
      if (error !== undefined) throw error
    })
    const results = db.apply(commands.map((one, at) => rawEntry(at + 1, encodeEntry(one))))
    db.flush(() => undefined)
    records.finish?.()
    // The record of the position holds the index and the hash of the results.
    records.rows.delete('m')
    return { results, rows: records.rows, hash: db.hash }
  }

  test.each([keep('c', 'd'), end('a')])('undoes a $type that throws twice', poison => {
    using faults = collectFaults()
    const bug = (attempt: number) => ([2, 3].includes(attempt) ? new TypeError('bug') : undefined)
    const { results, rows } = run([keep('a', 'b'), poison, keep('e')], bug)
    expect(results[1]).toBe(rejected)
    expect(rows).toEqual(run([keep('a', 'b'), keep('e')], () => undefined).rows)
    expect(faults.all.map(fault => fault.details)).toEqual([
      { index: 2, command: `queue.${poison.type}`, isRejected: true },
    ])
  })

  test('applies an entry that throws once, as the other replicas do', () => {
    using faults = collectFaults()
    const commands = [keep('a', 'b'), end('a'), keep('c')]
    const once = run(commands, attempt => (attempt === 2 ? new TypeError('bug') : undefined))
    expect(once).toEqual(run(commands, () => undefined))
    expect(faults.all).toHaveLength(1)
  })

  test('does not pass over an error of its disk', () => {
    const failure = Object.assign(new Error('EIO'), { syscall: 'read' })
    expect(() => run([keep('a')], () => failure)).toThrow(failure)
  })
})

test('Redis applies nothing of an entry that cannot be read to its end', () => {
  using faults = collectFaults()
  const records = { ...noRanges, get: () => undefined, write: () => undefined }
  const db = new RedisDb({ records, create: () => records, scheduler })
  const pass = (effects: string) =>
    ({
      type: 'pass',
      epoch: 1,
      sequence: 1,
      nowMs: 1,
      isDeletion: false,
      effects,
      parcels: [],
    }) as const
  const results = db.apply(
    [
      { type: 'begin', leader: 1, failed: noBatch } as const,
      pass(encodeEffect('half', '1') + encodeEffect('cut', 'value').slice(0, -3)),
      pass(encodeEffect('whole', '1')),
    ].map((entry, at) => rawEntry(at + 1, Buffer.from(encodeRedisEntry(entry), 'latin1'))),
  )
  expect([results, db.get('half'), db.get('whole')]).toEqual([[true, false, true], undefined, '1'])
  expect(faults.all).toHaveLength(1)
})

test('a listener that throws affects neither the entry nor other listeners', async () => {
  using faults = collectFaults()
  using dir = temporaryDir()
  await using store = await openQueueing(join(dir.path, 'data'))
  const bug = () => {
    throw new FndError('write-overload')
  }
  let attempts = 0
  let others = 0
  store.onTable('apps', () => ++attempts < 3 && bug())
  store.onTable('apps', () => others++)
  store.queue.onChange(bug)
  const stop = store.member.onChange(bug)
  expect((await store.state.proposeLocally(create('A'))).outcome.ok).toBe(true)
  const kept = await store.queue.propose({ type: 'keep', atMs: 1, limits, calls: [aCall('a')] })
  stop()
  expect(kept.result).toMatchObject({ ok: true })
  await until(() => attempts === 3, 'the watcher of the table is called until it succeeds')
  expect([others, store.routes.appById('A')?.id]).toEqual([1, 'A'])
  expect(new Set(faults.all.map(fault => fault.operation)).size).toBe(3)
})
