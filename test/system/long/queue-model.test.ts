/**
 * Compares random commands with a list-based queue (naive-queue.ts). Rows are flushed at random
 * times, and the process restarts at random times and replays what was not yet flushed.
 */
import { expect, test } from 'bun:test'
import * as fc from 'fast-check'
import type { CommittedEntry } from '../../../src/raft/ports.ts'
import type { AttemptEnd, NewCall, QueueCommand } from '../../../src/store/queue/commands.ts'
import { QueueDb } from '../../../src/store/queue/db.ts'
import { decodeEntry, encodeEntry } from '../../../src/store/queue/entry.ts'
import { QueueReads } from '../../../src/store/queue/reads.ts'
import { seeded } from '../../seed.ts'
import { MemoryRecords } from '../../store/queue/memory-records.ts'
import { NaiveQueue } from '../../store/queue/naive-queue.ts'

const dayMs = 24 * 3_600_000
const fnIds = ['f1', 'f2'] as const
const id = fc.constantFrom('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h')
const ids = fc.array(id, { minLength: 1, maxLength: 3 })
/**
 * Time mostly advances a little, sometimes goes back (another leader's clock), and rarely a day.
 */
const step = fc.oneof(
  { weight: 8, arbitrary: fc.integer({ min: -5, max: 20 }) },
  { weight: 1, arbitrary: fc.constantFrom(dayMs / 2, dayMs) },
)
const bytes = fc.uint8Array({ maxLength: 40 })
const content = fc.record({
  head: bytes,
  body: bytes,
  file: fc.constantFrom(undefined, undefined, { hash: '1f', bytes: 7 }, { hash: '2f', bytes: 9 }),
})
const limits = fc.record({
  waitingMax: fc.constantFrom(4, 100),
  bytesMax: fc.constantFrom(3000, 1e6),
  idempotencyMax: fc.constantFrom(2, 100),
  doneMax: fc.constantFrom(1, 3, 100),
})
const call: fc.Arbitrary<NewCall> = fc.record({
  id,
  fnId: fc.constantFrom(...fnIds),
  dueMs: fc.integer({ min: 0, max: 200 }),
  orderKey: fc.constantFrom('', '', 'x', 'y'),
  idempotency: fc.option(
    fc.record({ key: fc.constantFrom('k', 'l', 'm'), request: fc.constantFrom('r', 's') }),
    { nil: undefined, freq: 2 },
  ),
  request: content,
  waitingMax: fc.constantFrom(2, 100),
})
const end: fc.Arbitrary<AttemptEnd> = fc.record({
  id,
  attempt: fc.constantFrom(1, 1, 1, 2, 2, 3),
  outcome: fc.constantFrom('done', 'failed', 'retry', 'lost'),
  dueMs: fc.integer({ min: 0, max: 200 }),
  keepMs: fc.integer({ min: 0, max: 100 }),
  startedMs: fc.constant(1),
  endedMs: fc.constant(2),
  nodeId: fc.constant(3),
  status: fc.constantFrom(0, 200, 500),
  error: fc.constantFrom('', 'it broke: ü'),
  exception: fc.constantFrom(undefined, 'Error: €'),
  answer: fc.option(content, { nil: undefined }),
  followUps: fc.array(
    call.map(one => ({ ...one, idempotency: undefined })),
    { maxLength: 1 },
  ),
})
const command = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      type: fc.constant('keep' as const),
      limits,
      calls: fc.array(call, { minLength: 1, maxLength: 4 }),
    }),
  },
  {
    weight: 5,
    arbitrary: fc.record({
      type: fc.constant('end' as const),
      limits,
      ends: fc.array(end, { minLength: 1, maxLength: 3 }),
    }),
  },
  fc.record({ type: fc.constant('cancel' as const), keepMs: fc.nat(50), ids }),
  fc.record({ type: fc.constant('redrive' as const), limits, ids }),
  fc.record({ type: fc.constant('move' as const), limits, fnId: fc.constantFrom(...fnIds), ids }),
  fc.record({ type: fc.constant('drop' as const), ids }),
  fc.record({ type: fc.constant('sweep' as const) }),
)
const event = fc.record({
  command,
  step,
  disk: fc.constantFrom('rest', 'rest', 'write', 'finish', 'crash'),
})

const soon = (run: () => void) => run()
const scheduler = { monotonicMs: () => 0, soon, after: () => () => undefined }
const openQueue = (records: MemoryRecords) =>
  new QueueDb({ records, scheduler, limits: { rowsMax: 12, heldFactor: 1000 } })

function idsOf(db: QueueDb, fnId: string, nowMs: number): string[] {
  const queue = new QueueReads(db)
  const found: string[] = []
  for (let after = ''; ;) {
    const piece = queue.due(fnId, nowMs, 2, after)
    for (const { id: each } of piece) found.push(each)
    after = piece.at(-1)?.position ?? ''
    if (piece.length < 2) return found
  }
}

test('any commands match the list model, whenever rows are flushed', async () => {
  const property = fc.property(fc.array(event, { maxLength: 60, size: 'max' }), events => {
    const records = new MemoryRecords()
    const naive = new NaiveQueue()
    const log: CommittedEntry[] = []
    let db = openQueue(records)
    let atMs = 100
    for (const { command: given, step: passed, disk } of events) {
      atMs += passed
      const timed = { ...given, atMs: Math.max(0, atMs) } as QueueCommand
      const entryBytes = encodeEntry(timed)
      expect(decodeEntry(entryBytes)).toEqual(timed)
      const entry = { index: log.length + 1, term: 1, kind: 'normal' as const, bytes: entryBytes }
      log.push(entry)
      expect(db.apply([entry])).toEqual([naive.apply(timed)])
      if (disk === 'write') db.flush(() => undefined)
      if (disk === 'finish') records.finish?.()
      if (disk === 'crash') {
        const { hash } = db
        records.finish = undefined
        db = openQueue(records)
        db.apply(log.slice(db.appliedIndex))
        expect(db.hash).toBe(hash)
      }
      expect([...new QueueReads(db).files()]).toEqual(naive.files)
      for (const fnId of fnIds) {
        const newestFirst = naive.calls.filter(one => one.given.fnId === fnId).reverse()
        const listed = new QueueReads(db).list(fnId, 'all', 10)
        expect(listed.map(one => one.id)).toEqual(newestFirst.map(one => one.given.id))
        for (const nowMs of [naive.nowMs, naive.nowMs + 1000]) {
          expect(idsOf(db, fnId, nowMs)).toEqual(naive.due(fnId, nowMs))
        }
      }
    }
  })
  await fc.assert(property, seeded(150))
})
