/** The shares of the queue, through encoded entries and rows as a restarted node reads them. */
import { expect, test } from 'bun:test'
import type { Limits } from '../../../src/config/queue.ts'
import { Dispatch } from '../../../src/queue/dispatch.ts'
import { applyToQueue } from '../../../src/store/queue/apply.ts'
import { ByteWriter } from '../../../src/store/queue/bytes.ts'
import type {
  AttemptEnd,
  EnqueueResult,
  NewCall,
  QueueCommand,
} from '../../../src/store/queue/commands.ts'
import { decodeEntry, encodeEntry } from '../../../src/store/queue/entry.ts'
import { QueueReads } from '../../../src/store/queue/reads.ts'
import type { QueueRows } from '../../../src/store/queue/rows.ts'
import { aCall, anEnd, limits as wide } from './calls.ts'

const [visitor, route, trusted] = ['visitor:shop', 'route:shop', 'trusted:shop']

function openQueue(given: Partial<Limits> = {}) {
  const limits = { ...wide, ...given }
  const records = new Map<string, Uint8Array>()
  const writer = new ByteWriter()
  const rows: QueueRows = {
    get(table, key) {
      const bytes = records.get(table.prefix + key)
      return bytes && table.decode(bytes)
    },
    put(table, key, row) {
      table.encode(row, writer)
      records.set(table.prefix + key, writer.take())
    },
    remove: (table, key) => void records.delete(table.prefix + key),
    keys: ({ prefix }, start, from, max) =>
      [...records.keys()]
        .filter(key => key.startsWith(prefix + start) && key >= prefix + from)
        .sort()
        .slice(0, max)
        .map(key => key.slice(1)),
  }
  const apply = (command: QueueCommand) =>
    applyToQueue(rows, decodeEntry(encodeEntry(command))).result
  let count = 0
  /** Returns the new call's id, or the limit that refused it. */
  const add = (share: string | undefined, fields: Partial<NewCall> = {}) => {
    const call = aCall(`c${++count}`, { share, ...fields })
    const result = apply({ type: 'keep', atMs: 1, limits, calls: [call] }) as EnqueueResult
    return result.ok ? call.id : result.reason
  }
  /** Adds calls until one is refused, and returns the ids of the others. */
  const fill = (share: string, fields = (): Partial<NewCall> => ({})) => {
    const ids: string[] = []
    for (let id = add(share, fields()); isId(id); id = add(share, fields())) ids.push(id)
    return ids
  }
  const end = (id: string, changes: Partial<AttemptEnd> = {}) =>
    apply({ type: 'end', atMs: 1, limits, ends: [anEnd(id, changes)] })
  return { reads: new QueueReads({ rows }), records, limits, apply, add, fill, end }
}

const isId = (text: string) => /^c\d+$/.test(text)

function inFile(bytes: number) {
  return { head: new Uint8Array(), body: new Uint8Array(), file: { hash: 'a'.repeat(64), bytes } }
}

const kinds: [string, Partial<Limits>, () => Partial<NewCall>][] = [
  ['calls', { waitingMax: 80 }, () => ({})],
  ['bytes', { bytesMax: 80 * 2 ** 20 }, () => ({ request: inFile(2 ** 20 - 512) })],
  [
    'keys',
    { idempotencyMax: 80 },
    () => ({ idempotency: { key: crypto.randomUUID(), request: 'r' } }),
  ],
]

test.each(kinds)('the visitors of all apps take no %s from anybody else', (_, limits, fields) => {
  const [calm, flooded] = [openQueue(limits), openQueue(limits)]
  const taken = ['shop', 'b', 'c', 'd', 'e', 'f'].map(app => flooded.fill(`visitor:${app}`, fields))
  expect(taken[0]).toHaveLength(10)
  expect(taken.flat().length).toBeLessThanOrEqual(20)
  for (const queue of [calm, flooded]) {
    const counts = [route, trusted, 'trusted:blog'].map(share => queue.fill(share, fields).length)
    expect(counts).toEqual([20, 20, 10])
  }
})

test('the routes of all apps leave room for schedules and tokens', () => {
  const { fill } = openQueue({ waitingMax: 80 })
  for (let app = 0; app < 10; app++) fill(`route:${app}`)
  expect(fill(trusted)).toHaveLength(10)
})

test('a batch counts against its share as a whole', () => {
  const { apply, limits, reads } = openQueue({ waitingMax: 80 })
  const calls = Array.from({ length: 11 }, (_, at) => aCall(`b${at}`, { share: visitor }))
  const result = apply({ type: 'keep', atMs: 1, limits, calls })
  expect(result).toEqual({ ok: false, call: 10, reason: 'share-calls-full' })
  expect(reads.totals.waiting).toBe(0)
})

test("visitors do not use up a function's max-waiting for others", () => {
  const { fill } = openQueue()
  const counts = [visitor, route, visitor].map(
    share => fill(share, () => ({ waitingMax: 3 })).length,
  )
  expect(counts).toEqual([3, 3, 0])
})

test('failed calls count until they are dropped, and can be redriven', () => {
  const { add, fill, end, apply, limits, reads } = openQueue({ bytesMax: 800_000 })
  const request = inFile(20_000)
  const ids = fill(visitor, () => ({ request }))
  for (const id of ids) end(id, { outcome: 'failed', answer: inFile(50_000) })
  expect(ids.map(id => reads.response(id))).toEqual(ids.map(() => undefined))
  expect(add(visitor, { request })).toBe('share-bytes-full')
  expect(apply({ type: 'redrive', atMs: 1, limits, ids: ids.slice(0, 1) })).toEqual(['ok'])
  apply({ type: 'drop', atMs: 1, ids })
  expect(add(visitor, { request })).toSatisfy(isId)
})

test('a redrive of results cannot exceed the share', () => {
  const { add, fill, end, apply, limits } = openQueue({ bytesMax: 800_000 })
  const request = inFile(20_000)
  const done = add(visitor, { request })
  end(done)
  fill(visitor, () => ({ request }))
  expect(apply({ type: 'redrive', atMs: 1, limits, ids: [done] })).toEqual(['share-bytes-full'])
})

test("follow-ups count against their source's share, and a call fails if they do not fit", () => {
  const { add, end, reads } = openQueue({ bytesMax: 800_000 })
  const ids = [1, 2, 3].map(() => add(visitor))
  for (const id of ids) end(id, { followUps: [aCall(`next-${id}`, { request: inFile(60_000) })] })
  expect(ids.map(id => [reads.call(id)?.state, reads.call(`next-${id}`)?.share])).toEqual([
    ['done', visitor],
    ['done', visitor],
    ['failed', undefined],
  ])
  expect(reads.call('c3')?.attempts[0]?.error).toStartWith('Not forwarded')
})

test.each([
  [{ doneMax: 20 }, 'visitor:blog'],
  [{ doneMax: 20 }, 'trusted:blog'],
  [{ bytesMax: 400_000 }, 'visitor:blog'],
  [{ bytesMax: 400_000 }, 'route:blog'],
])("with %j, the results of %s do not evict another app's", (limits, share) => {
  const { add, end, reads } = openQueue(limits)
  const answer = inFile(20_000)
  const kept = [1, 2, 3].map(() => add(trusted))
  for (const id of kept) end(id, { answer })
  for (let count = 0; count < 100; count++) end(add(share), { answer, keepMs: 7_200_000 })
  expect(kept.map(id => reads.call(id)?.state)).toEqual(['done', 'done', 'done'])
  expect(reads.totals.done).toBeLessThanOrEqual(21)
})

test('the visitors of many apps evict no results beyond their quarter', () => {
  const { add, end, reads } = openQueue({ doneMax: 20 })
  const kept = Array.from({ length: 14 }, () => add(trusted))
  for (const id of kept) end(id)
  for (let count = 0; count < 100; count++) end(add(`visitor:${count}`))
  expect(kept.filter(id => reads.call(id) === undefined)).toEqual([])
})

test('nothing of a share is left when its calls and keys have expired', () => {
  const { add, end, apply, limits, records } = openQueue()
  const ids = [visitor, route, trusted, undefined].map(share =>
    add(share, { orderKey: share ?? '', idempotency: { key: `key-${share}`, request: 'r' } }),
  )
  for (const [at, id] of ids.entries()) end(id, { outcome: at % 2 ? 'done' : 'failed' })
  apply({ type: 'move', atMs: 1, limits, fnId: 'g', ids })
  apply({ type: 'cancel', atMs: 1, keepMs: 5, ids })
  apply({ type: 'sweep', atMs: 1e9 })
  expect([...records.keys()]).toEqual(['t'])
})

function dispatchOf(reads: QueueReads, runningMax: number): Dispatch {
  const placement = { limitsOf: () => ({ runningMax }), place: () => 1, leased() {}, released() {} }
  return new Dispatch(1, reads, placement)
}

test("other calls start before the backlog of a function's visitors", () => {
  const { add, reads } = openQueue()
  for (const share of [visitor, visitor, visitor, route, trusted]) add(share)
  expect(
    dispatchOf(reads, 3)
      .grant(1, 9)
      .map(({ id }) => id),
  ).toEqual(['c4', 'c5', 'c1'])
})

test("a visitor's key holds up only visitors, and its calls still run one at a time", () => {
  const { add, end, reads } = openQueue()
  const orderKey = 'customer'
  add(visitor, { orderKey, dueMs: 1000 })
  for (const share of [trusted, visitor, trusted]) add(share, { orderKey })
  const dispatch = dispatchOf(reads, 9)
  const granted = (nowMs: number) => {
    dispatch.rewind()
    dispatch.wake('f')
    return dispatch.grant(nowMs, 9).map(({ id }) => id)
  }
  const finish = (id: string) => {
    end(id)
    dispatch.ended(id)
  }
  expect([granted(1), granted(2000)]).toEqual([['c2'], []])
  for (const [done, next] of [
    ['c2', 'c4'],
    ['c4', 'c1'],
    ['c1', 'c3'],
  ] as const) {
    finish(done)
    expect(granted(2000)).toEqual([next])
  }
})
