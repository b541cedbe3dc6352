/** Derives the queue's indexes and counters from the calls that are left after damage. */
import type { RootDatabase } from 'lmdb'
import { addKeyToChecksum, keyHashIn } from '../disk/checksums.ts'
import { ByteWriter } from '../queue/bytes.ts'
import { encodeWithChecksum, withoutChecksum } from '../queue/checksum.ts'
import * as tables from '../queue/rows.ts'
import { dueIndexOf, isVisitors, orderIndexOf, Shares } from '../queue/shares.ts'
import { callBytes } from '../queue/transaction.ts'

const { calls, requests, responses, idempotencyKeys, totals } = tables

/** The position, and the rows that cannot be derived. */
export function isPrimaryRow(key: string): boolean {
  const primary = [calls, requests, responses, idempotencyKeys, totals]
  return key === 'm' || primary.some(({ prefix }) => key.startsWith(prefix))
}

class Rows {
  readonly #records: RootDatabase<Uint8Array, string>
  readonly #writer = new ByteWriter()
  readonly #coversKeys: boolean

  constructor(records: RootDatabase<Uint8Array, string>) {
    this.#records = records
    this.#coversKeys = keyHashIn(records.get('m') as Uint8Array) !== 0
  }

  get<Row>(table: tables.Table<Row>, key: string): Row | undefined {
    const record = this.#records.get(table.prefix + key)
    return record && table.decode(withoutChecksum(record))
  }

  put<Row>(table: tables.Table<Row>, key: string, row: Row): void {
    const record = encodeWithChecksum(this.#writer, writer => table.encode(row, writer))
    if (this.#coversKeys) addKeyToChecksum(table.prefix + key, record)
    this.#records.putSync(table.prefix + key, record)
  }

  remove(table: tables.Table<unknown>, key: string): void {
    this.#records.removeSync(table.prefix + key)
  }

  keys({ prefix }: tables.Table<unknown>): string[] {
    const keys = this.#records.getKeys({ start: prefix, end: `${prefix}\x7f` })
    return Array.from(keys, key => key.slice(1))
  }
}

type Totals = { -readonly [Name in keyof tables.Totals]: number }

/** `records` holds the primary rows. A call without its row or its request is removed. */
export function rebuildQueue(records: RootDatabase<Uint8Array, string>): void {
  const rows = new Rows(records)
  const { nowMs, lastSeq } = rows.get(totals, '') ?? tables.noTotals
  const sums: Totals = { ...tables.noTotals, nowMs, lastSeq, sweepMs: 0 }
  for (const id of rows.keys(calls)) if (!rows.get(requests, id)) rows.remove(calls, id)
  for (const table of [requests, responses]) {
    for (const id of rows.keys(table)) if (!rows.get(calls, id)) rows.remove(table, id)
  }
  const bySeq = rows.keys(calls).map(id => ({ id, seq: rows.get(calls, id)?.seq ?? 0 }))
  const shares = new Shares(rows)
  const orderKeys = new Set<string>()
  const visitorsOrderKeys = new Set<string>()
  for (const { id } of bySeq.sort((a, b) => a.seq - b.seq)) {
    const stored = rows.get(calls, id) as tables.CallRow
    const row = { ...stored, bytes: callBytes + countContents(rows, id) }
    const order = `${row.fnId} ${row.orderKey}`
    // The call that held it back may be gone.
    const ownKeys = isVisitors(row.share) ? visitorsOrderKeys : orderKeys
    if (row.state === 'held' && !orderKeys.has(order) && !ownKeys.has(order)) row.state = 'waiting'
    if (!tables.isFinished(row)) ownKeys.add(order)
    rows.put(calls, id, row)
    indexCall(rows, id, row)
    countCall(rows, sums, row)
    shares.count(row, 1)
  }
  for (const key of rows.keys(idempotencyKeys)) {
    const { untilMs = 0, share } = rows.get(idempotencyKeys, key) ?? {}
    shares.countKey(share, 1)
    rows.put(tables.expiring, tables.untilKey(untilMs, key), idempotencyKeys.prefix + key)
    sums.idempotencyKeys += 1
  }
  shares.save(rows)
  rows.put(totals, '', sums)
}

/** Counts the references to files, and returns the size of the request and the response. */
function countContents(rows: Rows, id: string): number {
  let bytes = 0
  for (const { head, body, file } of [requests, responses].flatMap(t => rows.get(t, id) ?? [])) {
    bytes += head.length + body.length + (file?.bytes ?? 0)
    if (file === undefined) continue
    const count = (rows.get(tables.files, file.hash)?.count ?? 0) + 1
    rows.put(tables.files, file.hash, { count, bytes: file.bytes })
  }
  return bytes
}

function indexCall(rows: Rows, id: string, row: tables.CallRow): void {
  const { fnId, seq, state, orderKey, untilMs, share } = row
  rows.put(tables.listed, tables.listedKey(fnId, seq), id)
  if (state === 'waiting') rows.put(dueIndexOf(row), tables.dueKey(fnId, row.dueMs, seq), id)
  if (state === 'failed') {
    rows.put(tables.failed, tables.failedKey(fnId, row.endedMs, seq), id)
    rows.put(tables.expiring, tables.untilKey(untilMs, id), calls.prefix + id)
  } else if (tables.isFinished(row)) {
    rows.put(tables.finished, tables.untilKey(untilMs, id), id)
    if (share) rows.put(tables.finishedByShare, tables.shareKey(share, untilMs, id), id)
  } else if (orderKey !== '')
    rows.put(orderIndexOf(row), tables.orderedKey(fnId, orderKey, seq), id)
}

function countCall(rows: Rows, sums: Totals, row: tables.CallRow): void {
  const own = { waiting: 0, failed: 0, bytes: 0, ...rows.get(tables.fns, row.fnId) }
  for (const counters of [own, sums]) {
    counters.bytes += row.bytes
    if (row.state === 'failed') counters.failed += 1
    if (!tables.isFinished(row)) counters.waiting += 1
  }
  rows.put(tables.fns, row.fnId, own)
  sums.lastSeq = Math.max(sums.lastSeq, row.seq)
  if (row.state !== 'done' && row.state !== 'cancelled') return
  sums.done += 1
  sums.doneBytes += row.bytes
}
