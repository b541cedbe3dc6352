/** The watches and waiters of all nodes' sessions. They exist only in the leader's memory. */

import type { Bytes } from '../../store/redis/codec.ts'
import { qualifiedKey } from '../databases.ts'
import type { Block } from '../execute.ts'
import type { Batch } from './messages.ts'

export interface Watch {
  readonly appId: string
  /** Qualified with their databases. */
  readonly keys: Set<Bytes>
  isTripped: boolean
}

export interface Waiter {
  readonly stream: number
  readonly batch: Batch
  readonly block: Block
  /** When the client began to wait, on the monotonic clock. */
  readonly sinceMs: number
}

const owedCheckMs = 20

/** Values by two keys. */
class Table<Outer, Inner, Value> {
  readonly #groups = new Map<Outer, Map<Inner, Value>>()

  get isEmpty(): boolean {
    return this.#groups.size === 0
  }

  keys(): Iterable<Outer> {
    return this.#groups.keys()
  }

  has(outer: Outer): boolean {
    return this.#groups.has(outer)
  }

  get(outer: Outer, inner: Inner): Value | undefined {
    return this.#groups.get(outer)?.get(inner)
  }

  group(outer: Outer): ReadonlyMap<Inner, Value> {
    return this.#groups.get(outer) ?? new Map()
  }

  set(outer: Outer, inner: Inner, value: Value): Value {
    this.#groups.set(outer, (this.#groups.get(outer) ?? new Map()).set(inner, value))
    return value
  }

  delete(outer: Outer, inner: Inner): void {
    const group = this.#groups.get(outer)
    if (group?.delete(inner) === true && group.size === 0) this.#groups.delete(outer)
  }
}

export class Interests {
  /** By stream and session. */
  readonly #watches = new Table<number, number, Watch>()
  readonly #waiters = new Table<number, number, Waiter>()
  /** By app and qualified key. */
  readonly #byKey = new Table<string, Bytes, Set<Watch | Waiter>>()
  readonly #deadlines = new Map<Waiter, number>()
  /** By app: the waiters whose keys have changed, in the order in which they are served. */
  readonly #ready = new Table<string, Waiter, true>()
  /** By app: ready waiters whose node has no room for their reply. */
  readonly #parked = new Table<string, Waiter, true>()
  /** A waiter that is ready at its deadline gets one more try, however often its keys change. */
  readonly #lastTries = new WeakMap<Waiter, 'owed' | 'taken'>()
  readonly #onReady: (appId: string) => void
  /** No waiter's deadline is earlier. */
  nextDeadlineMs = Number.POSITIVE_INFINITY

  constructor(onReady: (appId: string) => void) {
    this.#onReady = onReady
  }

  readonly hasReady = (appId: string): boolean => this.#ready.has(appId)

  readyApps(): Iterable<string> {
    return this.#ready.keys()
  }

  watchOf(stream: number, session: number): Watch | undefined {
    return this.#watches.get(stream, session)
  }

  /** Returns the session's watch, which has no keys if it is new. */
  watch(stream: number, { session, appId }: Batch): Watch {
    return (
      this.#watches.get(stream, session) ??
      this.#watches.set(stream, session, { appId, keys: new Set(), isTripped: false })
    )
  }

  addKey(watch: Watch, key: Bytes): void {
    watch.keys.add(key)
    this.#link(watch.appId, key, watch)
  }

  unwatch(stream: number, session: number): void {
    const watch = this.#watches.get(stream, session)
    if (watch === undefined) return
    this.#watches.delete(stream, session)
    this.#unlink(watch.appId, watch.keys, watch)
  }

  addWaiter(waiter: Waiter): void {
    const { stream, batch, block, sinceMs } = waiter
    this.#waiters.set(stream, batch.session, waiter)
    for (const key of keysOf(block)) this.#link(batch.appId, key, waiter)
    if (block.timeoutMs === 0) return
    this.#deadlines.set(waiter, sinceMs + block.timeoutMs)
    this.nextDeadlineMs = Math.min(this.nextDeadlineMs, sinceMs + block.timeoutMs)
  }

  removeWaiter(waiter: Waiter): void {
    this.#waiters.delete(waiter.stream, waiter.batch.session)
    this.#unlink(waiter.batch.appId, keysOf(waiter.block), waiter)
    this.#deadlines.delete(waiter)
    this.#ready.delete(waiter.batch.appId, waiter)
    this.#parked.delete(waiter.batch.appId, waiter)
  }

  /** Forgets a session, or all sessions of a stream. */
  leave(stream: number, session?: number): void {
    const sessions =
      session === undefined
        ? [...this.#watches.group(stream).keys(), ...this.#waiters.group(stream).keys()]
        : [session]
    for (const each of sessions) {
      this.unwatch(stream, each)
      const waiter = this.#waiters.get(stream, each)
      if (waiter !== undefined) this.removeWaiter(waiter)
    }
  }

  /**
   * Trips the watches, and makes the waiters ready: those of a qualified key, of a database given
   * by its number, or of all keys.
   */
  changed(appId: string, key?: Bytes | number): void {
    if (this.#byKey.isEmpty) return
    const keys = typeof key === 'string' ? [key] : this.#keysIn(appId, key)
    for (const each of keys) {
      const waiters: Waiter[] = []
      for (const interest of this.#byKey.get(appId, each) ?? []) {
        if ('isTripped' in interest) interest.isTripped = true
        else waiters.push(interest)
      }
      // After a leader change, waiters register again in any order.
      for (const waiter of waiters.sort((a, b) => a.sinceMs - b.sinceMs)) this.#setReady(waiter)
    }
  }

  #keysIn(appId: string, database: number | undefined): Iterable<Bytes> {
    const prefix = database === undefined ? '' : qualifiedKey(database, '')
    return this.#byKey
      .group(appId)
      .keys()
      .filter(key => key.startsWith(prefix))
  }

  takeReady(appId: string): Waiter | undefined {
    const [waiter] = this.#ready.group(appId).keys()
    if (waiter === undefined) return undefined
    this.#ready.delete(appId, waiter)
    if (this.#lastTries.has(waiter)) this.#lastTries.set(waiter, 'taken')
    return waiter
  }

  park(waiter: Waiter): void {
    this.#parked.set(waiter.batch.appId, waiter, true)
  }

  unpark(appId: string): void {
    for (const waiter of this.#parked.group(appId).keys()) {
      this.#parked.delete(appId, waiter)
      this.#setReady(waiter)
    }
  }

  /** Removes and returns the waiters whose time is up, unless they are owed a last try. */
  takeOverdue(nowMs: number): Waiter[] {
    const overdue: Waiter[] = []
    if (nowMs < this.nextDeadlineMs) return overdue
    this.nextDeadlineMs = Number.POSITIVE_INFINITY
    for (const [waiter, deadlineMs] of this.#deadlines) {
      const { appId } = waiter.batch
      const isOwed =
        deadlineMs <= nowMs &&
        this.#ready.get(appId, waiter) &&
        this.#lastTries.get(waiter) !== 'taken'
      if (isOwed) this.#lastTries.set(waiter, 'owed')
      const dueMs = isOwed ? nowMs + owedCheckMs : deadlineMs
      if (dueMs <= nowMs) overdue.push(waiter)
      else this.nextDeadlineMs = Math.min(this.nextDeadlineMs, dueMs)
    }
    for (const waiter of overdue) this.removeWaiter(waiter)
    return overdue
  }

  #setReady(waiter: Waiter): void {
    this.#ready.set(waiter.batch.appId, waiter, true)
    this.#onReady(waiter.batch.appId)
  }

  #link(appId: string, key: Bytes, interest: Watch | Waiter): void {
    const interests = this.#byKey.get(appId, key) ?? this.#byKey.set(appId, key, new Set())
    interests.add(interest)
  }

  #unlink(appId: string, keys: Iterable<Bytes>, interest: Watch | Waiter): void {
    for (const key of keys) {
      const interests = this.#byKey.get(appId, key)
      if (interests?.delete(interest) && interests.size === 0) this.#byKey.delete(appId, key)
    }
  }
}

function keysOf({ database, keys }: Block): Bytes[] {
  return keys.map(key => qualifiedKey(database, key))
}

export function isSameWait(a: Waiter, b: Waiter): boolean {
  const [first, second] = [a.block.retry, b.block.retry]
  if (a.batch.appId !== b.batch.appId || first.length !== second.length) return false
  return (
    a.block.database === b.block.database && first.every((argument, at) => argument === second[at])
  )
}
