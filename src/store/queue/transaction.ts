/**
 * Row operations for apply.ts: enqueues, finishes and expires calls, and keeps indexes and counters
 * consistent. Pure.
 */
import { assert } from '../../base/errors.ts'
import type { Limits } from '../../config/queue.ts'
import type { Content, QueueChanges } from './commands.ts'
import {
  type CallRow,
  calls,
  dueKey,
  expiring,
  failed,
  failedKey,
  files,
  finished,
  finishedByShare,
  fns,
  type IdempotencyRow,
  idempotencyKeys,
  listed,
  listedKey,
  noTotals,
  numberFrom,
  ordered,
  orderedKey,
  type QueueRows,
  requests,
  responses,
  shareKey,
  type Table,
  type Totals,
  totals,
  untilKey,
  visitorsOrdered,
} from './rows.ts'
import { dueIndexOf, isVisitors, orderIndexOf, Shares } from './shares.ts'

/** Approximate size of a call's metadata. */
export const callBytes = 512
/** Each command may remove at least this many expired rows. */
const sweptMin = 32
/** Twice the calls of the largest command, so that eviction keeps ahead of them. */
const evictedMin = 2000

type FinalState = 'done' | 'failed' | 'cancelled'

export class QueueTransaction {
  readonly rows: QueueRows
  readonly shares: Shares
  readonly changes = {
    offered: new Map<string, number>(),
    endedIds: [] as string[],
    isReset: false,
  } satisfies QueueChanges
  readonly #totals: { -readonly [Name in keyof Totals]: Totals[Name] }

  constructor(rows: QueueRows, atMs: number) {
    this.rows = rows
    this.shares = new Shares(rows)
    this.#totals = { ...(rows.get(totals, '') ?? noTotals) }
    // Time never goes back, though the clocks of two leaders may differ.
    this.#totals.nowMs = Math.max(this.#totals.nowMs, atMs)
  }

  get totals(): Totals {
    return this.#totals
  }

  /** The bytes that cannot be evicted. */
  get heldBytes(): number {
    return this.#totals.bytes - this.#totals.doneBytes
  }

  saveTotals(): void {
    this.shares.save(this.rows)
    this.rows.put(totals, '', { ...this.#totals })
  }

  // Enqueueing, finishing and removing calls.

  /** Appends a call to the queue. Returns its row. */
  enqueue(id: string, call: CallRow): CallRow {
    const { fnId, orderKey } = call
    this.#totals.lastSeq += 1
    const seq = this.#totals.lastSeq
    const isHeld =
      orderKey !== '' &&
      (this.#firstOf(ordered, call) !== undefined ||
        (isVisitors(call.share) && this.#firstOf(visitorsOrdered, call) !== undefined))
    if (orderKey !== '') this.rows.put(orderIndexOf(call), orderedKey(fnId, orderKey, seq), id)
    this.rows.put(listed, listedKey(fnId, seq), id)
    this.#updateCounters(fnId, 1, 0, 0)
    const row: CallRow = { ...call, seq, state: 'held' }
    this.shares.count(row, 1)
    return isHeld ? row : this.offer(id, row)
  }

  /** Makes a call dispatchable at its due time. Returns the updated row. */
  offer(id: string, row: CallRow): CallRow {
    const { nowMs } = this.#totals
    const dueMs = Math.max(row.dueMs, nowMs)
    this.rows.put(dueIndexOf(row), dueKey(row.fnId, dueMs, row.seq), id)
    const { offered } = this.changes
    offered.set(row.fnId, dueMs > nowMs ? Math.min(dueMs, offered.get(row.fnId) ?? dueMs) : 0)
    return { ...row, state: 'waiting', dueMs }
  }

  /** Removes a call from the index of due calls. */
  withdraw(row: CallRow): void {
    if (row.state !== 'waiting') return
    this.rows.remove(dueIndexOf(row), dueKey(row.fnId, row.dueMs, row.seq))
  }

  /** Moves a call to a final state, which releases the next one with its order key. */
  finish(id: string, row: CallRow, state: FinalState, keepMs: number, response?: Content): void {
    const { nowMs } = this.#totals
    this.withdraw(row)
    if (row.orderKey !== '') this.#leaveOrder(row)
    const untilMs = nowMs + keepMs
    const responseBytes = response === undefined ? 0 : this.#storeContent(responses, id, response)
    const bytes = row.bytes + responseBytes
    this.#updateCounters(row.fnId, -1, state === 'failed' ? 1 : 0, responseBytes)
    const ended: CallRow = { ...row, state, bytes, endedMs: nowMs, untilMs }
    this.rows.put(calls, id, ended)
    this.shares.count(row, -1)
    this.shares.count(ended, 1)
    if (state === 'failed') {
      this.rows.put(failed, failedKey(row.fnId, nowMs, row.seq), id)
      this.rows.put(expiring, untilKey(untilMs, id), calls.prefix + id)
    } else {
      this.#totals.done += 1
      this.#totals.doneBytes += bytes
      this.rows.put(finished, untilKey(untilMs, id), id)
      if (row.share) this.rows.put(finishedByShare, shareKey(row.share, untilMs, id), id)
    }
    this.#totals.sweepMs = Math.min(this.#totals.sweepMs, untilMs)
    this.changes.endedIds.push(id)
  }

  /** Undoes `finish`, keeping only the call's row and its request. */
  revive(id: string, row: CallRow): CallRow {
    this.rows.remove(listed, listedKey(row.fnId, row.seq))
    const response = this.rows.get(responses, id)
    const responseBytes = response === undefined ? 0 : this.#dropContent(responses, id, response)
    if (row.state === 'failed') {
      this.rows.remove(failed, failedKey(row.fnId, row.endedMs, row.seq))
      this.rows.remove(expiring, untilKey(row.untilMs, id))
    } else {
      this.#totals.done -= 1
      this.#totals.doneBytes -= row.bytes
      this.rows.remove(finished, untilKey(row.untilMs, id))
      if (row.share) this.rows.remove(finishedByShare, shareKey(row.share, row.untilMs, id))
    }
    this.shares.count(row, -1)
    this.#updateCounters(row.fnId, 0, row.state === 'failed' ? -1 : 0, -responseBytes)
    return { ...row, bytes: row.bytes - responseBytes, endedMs: 0, untilMs: 0 }
  }

  /** Gives a revived call to another function. Returns the updated row. */
  reassign(revived: CallRow, fnId: string): CallRow {
    this.#updateCounters(revived.fnId, 0, 0, -revived.bytes)
    this.#updateCounters(fnId, 0, 0, revived.bytes)
    return { ...revived, fnId }
  }

  /** Removes all rows of a finished call. */
  remove(id: string, ended: CallRow): void {
    const { fnId, bytes } = this.revive(id, ended)
    const request = this.rows.get(requests, id)
    if (request !== undefined) this.#dropContent(requests, id, request)
    this.rows.remove(calls, id)
    this.#updateCounters(fnId, 0, 0, -bytes)
  }

  /** Stores a request, and returns the size that it counts against the limits. */
  storeRequest(id: string, fnId: string, request: Content): number {
    const bytes = callBytes + this.#storeContent(requests, id, request)
    this.#updateCounters(fnId, 0, 0, bytes)
    return bytes
  }

  /** Undefined once the key has expired, even if its row is still there. */
  idempotencyOf(key: string): IdempotencyRow | undefined {
    const row = this.rows.get(idempotencyKeys, key)
    return row !== undefined && row.untilMs > this.#totals.nowMs ? row : undefined
  }

  storeIdempotencyKey(key: string, row: Omit<IdempotencyRow, 'untilMs'>, keepMs: number): void {
    const old = this.rows.get(idempotencyKeys, key)
    if (old !== undefined) this.#expire(expiring, untilKey(old.untilMs, key))
    const untilMs = this.#totals.nowMs + keepMs
    this.rows.put(idempotencyKeys, key, { ...row, untilMs })
    this.shares.countKey(row.share, 1)
    this.rows.put(expiring, untilKey(untilMs, key), idempotencyKeys.prefix + key)
    this.#totals.idempotencyKeys += 1
    this.#totals.sweepMs = Math.min(this.#totals.sweepMs, untilMs)
  }

  // Expiry and eviction.

  sweep(max = sweptMin): void {
    if (this.#totals.sweepMs > this.#totals.nowMs) return
    const nextMs = [finished, expiring].map(table => this.#sweep(table, max))
    this.#totals.sweepMs = Math.min(...nextMs)
  }

  /** Returns the time of the table's next expiry. */
  #sweep(table: Table<string>, max: number): number {
    const keys = this.rows.keys(table, '', '', max + 1)
    for (const [at, key] of keys.entries()) {
      const untilMs = numberFrom(key, 0)
      if (untilMs > this.#totals.nowMs || at === max) return untilMs
      this.#expire(table, key)
    }
    return noTotals.sweepMs
  }

  #expire(table: Table<string>, key: string): void {
    const text = this.rows.get(table, key) ?? ''
    if (text[0] === idempotencyKeys.prefix && table === expiring) {
      this.shares.countKey(this.rows.get(idempotencyKeys, text.slice(1))?.share, -1)
      this.rows.remove(idempotencyKeys, text.slice(1))
      this.rows.remove(expiring, key)
      this.#totals.idempotencyKeys -= 1
      return
    }
    const id = table === expiring ? text.slice(1) : text
    const row = this.rows.get(calls, id)
    assert(row !== undefined, 'an expiring call has a row')
    this.remove(id, row)
  }

  /**
   * Evicts successful calls until `bytes` more fit the limits. They are taken from the largest
   * share, and within it those that would expire first.
   */
  evict(bytes: number, limits: Limits): void {
    const { doneMax, bytesMax } = limits
    const isOver = () => this.#totals.done > doneMax || this.#totals.bytes + bytes > bytesMax
    // Bounded, so that lowering a limit does not block the event loop.
    let left = evictedMin + bytes / callBytes
    let candidates: readonly string[] | undefined
    for (; left > 0 && this.#totals.done > 0 && isOver(); left -= sweptMin) {
      candidates ??= this.shares.list(this.rows)
      const share = this.shares.chooseToEvict(candidates, this.#totals, limits)
      const [table, start] = share === undefined ? [finished, ''] : [finishedByShare, `${share} `]
      for (const key of this.rows.keys(table, start, start, sweptMin)) {
        if (isOver()) this.#expire(table, key)
      }
    }
  }

  // Derived data.

  #firstOf(index: Table<string>, { fnId, orderKey }: CallRow): string | undefined {
    return this.rows.keys(index, `${fnId} ${orderKey} `, '', 1)[0]
  }

  /** A visitor's call waits for all earlier calls, and another call only for those like it. */
  #leaveOrder(row: CallRow): void {
    this.rows.remove(orderIndexOf(row), orderedKey(row.fnId, row.orderKey, row.seq))
    if (row.state === 'held') return
    const first = this.#firstOf(ordered, row)
    if (first !== undefined) this.#release(ordered, first)
    const ofVisitor = this.#firstOf(visitorsOrdered, row)
    if (ofVisitor !== undefined && (first === undefined || ofVisitor < first))
      this.#release(visitorsOrdered, ofVisitor)
  }

  #release(index: Table<string>, key: string): void {
    const id = this.rows.get(index, key) ?? ''
    const row = this.rows.get(calls, id)
    if (row?.state === 'held') this.rows.put(calls, id, this.offer(id, row))
  }

  #updateCounters(fnId: string, waiting: number, failures: number, bytes: number): void {
    const old = this.rows.get(fns, fnId) ?? { waiting: 0, failed: 0, bytes: 0 }
    const row = {
      waiting: old.waiting + waiting,
      failed: old.failed + failures,
      bytes: old.bytes + bytes,
    }
    if (row.bytes === 0 && row.waiting === 0) this.rows.remove(fns, fnId)
    else this.rows.put(fns, fnId, row)
    this.#totals.waiting += waiting
    this.#totals.failed += failures
    this.#totals.bytes += bytes
  }

  #storeContent(table: Table<Content>, id: string, content: Content): number {
    const { head, body, file } = content
    this.rows.put(table, id, content)
    if (file !== undefined) {
      const count = (this.rows.get(files, file.hash)?.count ?? 0) + 1
      this.rows.put(files, file.hash, { count, bytes: file.bytes })
    }
    return head.length + body.length + (file?.bytes ?? 0)
  }

  #dropContent(table: Table<Content>, id: string, { head, body, file }: Content): number {
    this.rows.remove(table, id)
    if (file !== undefined) {
      const count = (this.rows.get(files, file.hash)?.count ?? 1) - 1
      if (count > 0) this.rows.put(files, file.hash, { count, bytes: file.bytes })
      else this.rows.remove(files, file.hash)
    }
    return head.length + body.length + (file?.bytes ?? 0)
  }
}
