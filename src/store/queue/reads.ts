/**
 * Reads of the queue as of the last locally applied entry. Waiting calls take no memory: rows are
 * read on demand, a few at a time.
 */

import { ifIntact } from '../damage/damage.ts'
import type { Content } from './commands.ts'
import type { QueueDb } from './db.ts'
import {
  type CallRow,
  calls,
  due,
  type FnRow,
  failed,
  files,
  fns,
  type IdempotencyRow,
  idempotencyKeys,
  listed,
  noTotals,
  numberFrom,
  ordered,
  requests,
  responses,
  type Table,
  type Totals,
  totals,
  visitorCalls,
  visitorsDue,
} from './rows.ts'

/** A call that may be dispatched, and its position in its function's queue. */
export interface DueCall {
  readonly id: string
  readonly dueMs: number
  readonly position: string
}

export interface ListedCall {
  /** `''` if the entry of the index is damaged. */
  readonly id: string
  readonly position: string
}

export interface FnInQueue extends FnRow {
  readonly fnId: string
}

const pageMax = 256

type Source = Pick<QueueDb, 'rows'> & { readonly isSuspect?: boolean }

export class QueueReads {
  readonly #db: Source
  readonly #rows: () => QueueDb['rows']

  constructor(db: Source) {
    this.#db = db
    this.#rows = () => db.rows
  }

  // Single calls.

  call(id: string): CallRow | undefined {
    return this.#rows().get(calls, id)
  }

  request(id: string): Content | undefined {
    return this.#rows().get(requests, id)
  }

  /** The stored response of a finished call, if there is one. */
  response(id: string): Content | undefined {
    return this.#rows().get(responses, id)
  }

  /** Undefined once the key has expired. */
  idempotencyKey(key: string): IdempotencyRow | undefined {
    const row = this.#rows().get(idempotencyKeys, key)
    return row !== undefined && row.untilMs > this.totals.nowMs ? row : undefined
  }

  // Calls to dispatch.

  /**
   * A function's due calls, in order. Dispatched calls are listed until they finish, so the caller
   * continues `after` the last `position`. New calls may sort before it; a change announces them.
   */
  due(fnId: string, nowMs: number, max: number, after = ''): readonly DueCall[] {
    const others = this.#dueIn(due, fnId, nowMs, max, after)
    if (!this.#hasVisitorCalls(fnId)) return others
    const ofVisitors = this.#dueIn(visitorsDue, fnId, nowMs, max, after)
    if (others.length === 0) return ofVisitors
    return [...others, ...ofVisitors]
      .sort((a, b) => (a.position < b.position ? -1 : 1))
      .slice(0, max)
  }

  /** The due calls that start before those of visitors. Empty if visitors have queued none. */
  dueBeforeVisitors(fnId: string, nowMs: number, max: number): readonly DueCall[] {
    return this.#hasVisitorCalls(fnId) ? this.#dueIn(due, fnId, nowMs, max, '') : []
  }

  /** A damaged counter must not hide calls. */
  #hasVisitorCalls(fnId: string): boolean {
    return ifIntact(() => this.#rows().get(visitorCalls, fnId) !== undefined) ?? true
  }

  #dueIn(index: Table<string>, fnId: string, nowMs: number, max: number, after: string): DueCall[] {
    const rows = this.#rows()
    const start = `${fnId} `
    // An earlier leader's clock may have been ahead, and its calls are due by that clock.
    const untilMs = Math.max(nowMs, this.totals.nowMs)
    const found: DueCall[] = []
    for (let from = after === '' ? start : `${after} `; found.length < max;) {
      const count = max - found.length
      const keys = rows.keys(index, start, from, count)
      for (const key of keys) {
        const dueMs = numberFrom(key, start.length)
        const id = ifIntact(() => this.#dueIdAt(index, key))
        if (id === undefined) continue
        if (dueMs > untilMs) return found
        found.push({ id, dueMs, position: key })
      }
      if (keys.length < count) break
      from = `${keys.at(-1)} `
    }
    return found
  }

  /** Throws if the call is damaged. */
  #dueIdAt(index: Table<string>, key: string): string {
    const id = this.#rows().get(index, key) ?? ''
    if (this.#db.isSuspect === true)
      for (const table of [calls, requests]) this.#rows().get<unknown>(table, id)
    return id
  }

  /** Functions that have calls, by id. */
  functions(): readonly FnInQueue[] {
    return [...this.eachFunction()]
  }

  /** The same, read a page at a time. Both leave out a function whose counters are damaged. */
  *eachFunction(): Iterable<FnInQueue> {
    for (const fnId of this.#keysOf(fns)) {
      const row = ifIntact(() => this.function(fnId))
      if (row !== undefined) yield { fnId, ...row }
    }
  }

  function(fnId: string): FnRow {
    return this.#rows().get(fns, fnId) ?? { waiting: 0, failed: 0, bytes: 0 }
  }

  // Files.

  /** Hashes of the files that calls need, read a page at a time. */
  files(): Iterable<string> {
    return this.#keysOf(files)
  }

  hasFile(hash: string): boolean {
    return this.#rows().get(files, hash) !== undefined
  }

  /** The ids of all calls, read a page at a time. */
  *callIds(): Iterable<string> {
    for (const key of this.#keysOf(listed)) yield this.#rows().get(listed, key) ?? ''
  }

  *#keysOf(table: Table<unknown>): Generator<string> {
    for (let from = ''; ;) {
      const keys = this.#rows().keys(table, '', from, pageMax)
      yield* keys
      if (keys.length < pageMax) return
      from = `${keys.at(-1)} `
    }
  }

  // Lists.

  /** A function's calls, newest first. The next page is `after` the last `position`. */
  list(fnId: string, which: 'all' | 'failed', max: number, after = ''): readonly ListedCall[] {
    return this.#page(which === 'all' ? listed : failed, `${fnId} `, max, after)
  }

  /** A function's unfinished calls with this order key, except visitors', oldest first. */
  withKey(fnId: string, orderKey: string, max: number, after = ''): readonly ListedCall[] {
    return this.#page(ordered, `${fnId} ${orderKey} `, max, after)
  }

  #page(table: Table<string>, start: string, max: number, after: string): readonly ListedCall[] {
    const rows = this.#rows()
    return rows.keys(table, start, after === '' ? start : `${start}${after} `, max).map(key => ({
      id: ifIntact(() => rows.get(table, key)) ?? '',
      position: key.slice(start.length),
    }))
  }

  get totals(): Totals {
    return this.#rows().get(totals, '') ?? noTotals
  }
}
