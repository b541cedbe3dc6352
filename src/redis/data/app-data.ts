/** What an app's databases share: the totals, the scripts, the quota and the discarded rows. */
import type { Bytes } from '../../store/redis/codec.ts'
import type { ExecutionContext } from '../types.ts'
import { uint32 } from './encoding.ts'
import { type Databases, Keyspace } from './keyspace.ts'
import { Store, take } from './store.ts'
import { decodeTotals, encodeTotals, type Totals, totalsOf, totalsRow } from './totals.ts'

const rowsFreedOnDemand = 2000

/** The data of one app during one request. */
export class AppData implements Databases {
  readonly context: ExecutionContext
  readonly store: Store
  readonly totals: Totals
  /** The database of the next command. `SELECT` changes it within a transaction or script. */
  selected: Keyspace
  areTotalsChanged = false
  /** Each database that the request has used. */
  private readonly opened: Keyspace[]

  constructor(context: ExecutionContext, database = 0) {
    this.context = context
    this.store = new Store(context.rows, context.work)
    this.totals = decodeTotals(this.store.get(totalsRow))
    this.selected = new Keyspace(this, database)
    this.opened = [this.selected]
  }

  /** Ends a request that keeps its effects. */
  finish(): void {
    if (this.areTotalsChanged) this.store.put(totalsRow, encodeTotals(this.totals))
    for (const db of this.opened) db.reportChanges()
  }

  database(number: number): Keyspace {
    for (const db of this.opened) if (db.number === number) return db
    const db = new Keyspace(this, number)
    this.opened.push(db)
    return db
  }

  /** All databases that may have keys. */
  usedDatabases(): Keyspace[] {
    return this.totals.databases.flatMap((one, number) => (one ? this.database(number) : []))
  }

  flush(databases: readonly Keyspace[]): void {
    const filled = databases.filter(db => db.keyCount > 0)
    for (const db of filled) {
      this.discard(db.prefix)
      const { generation } = totalsOf(this.totals, db.number)
      db.replaceAll({ generation: generation + 1, keyCount: 0, expiringCount: 0 })
    }
    if (filled.length > 0) this.collectGarbage(rowsFreedOnDemand)
  }

  swap(first: Keyspace, second: Keyspace): void {
    if (first === second || first.keyCount + second.keyCount === 0) return
    const totals = totalsOf(this.totals, first.number)
    first.replaceAll(totalsOf(this.totals, second.number))
    second.replaceAll(totals)
  }

  newId(): number {
    this.areTotalsChanged = true
    return ++this.totals.lastId
  }

  get scriptPrefix(): Bytes {
    return `s${uint32(this.totals.scriptGeneration)}`
  }

  flushScripts(): void {
    this.discard(this.scriptPrefix)
    this.totals.scriptGeneration++
    this.areTotalsChanged = true
  }

  /** Leaves all rows under a prefix, which is never used again, to the sweep. */
  discard(prefix: Bytes): void {
    this.store.put(`g${prefix}`, '')
  }

  /** Deletes expired keys and discarded rows. Returns whether more may be left. */
  sweep(limit: number, includesHidden: boolean): boolean {
    const databases = this.usedDatabases()
    // Each database has its share, so that a busy cache does not delay the expiry of the others.
    const share = Math.ceil(limit / databases.length)
    let hasMore = false
    for (const db of databases) hasMore = this.store.isBusy || db.sweepExpired(share) || hasMore
    return hasMore || this.collectGarbage(limit, includesHidden) <= 0
  }

  /** Deletes up to `limit` discarded or hidden rows, and returns how much of the limit is left. */
  collectGarbage(limit: number, includesHidden = true): number {
    let left = limit
    for (const [prefix] of take(this.store.range('g'), limit)) {
      if (this.store.isBusy) return 0
      left = this.deleteDiscarded(prefix, left)
      if (left <= 0) break
    }
    while (includesHidden && left > 0) {
      if (this.store.isBusy) return 0
      const spent = this.sweepHidden(left)
      if (spent === 0) break
      left -= spent
    }
    return left
  }

  /** Returns the rest of the budget. */
  private deleteDiscarded(prefix: Bytes, budget: number): number {
    const left = this.store.deleteRange(prefix, budget)
    if (left <= 0) return left
    this.store.delete(`g${prefix}`)
    return left - 1
  }

  private sweepHidden(budget: number): number {
    for (const db of this.usedDatabases()) {
      const spent = db.sweepHidden(budget)
      if (spent > 0) return spent
    }
    return 0
  }

  /** Whether the app has used up its bytes, even without its hidden and discarded rows. */
  isFull(): boolean {
    const { context } = this
    if (context.usedBytes() < context.limits.appBytes) return false
    this.collectGarbage(rowsFreedOnDemand)
    // The limit is negative while the disk is full, and no deletion gets below that.
    return context.limits.appBytes < 0 || this.exceeds(context.limits.appBytes - 1)
  }

  /**
   * Whether the app is larger than `bytes` without its hidden and discarded rows. It deletes as
   * many as that takes and the request may, because an app that has made room must have it at once.
   */
  exceeds(bytes: number): boolean {
    while (this.context.usedBytes() > bytes) {
      if (this.store.isNearLimit) return true
      const [discarded] = take(this.store.range('g'), 1)
      if (discarded !== undefined) this.deleteDiscarded(discarded[0], rowsFreedOnDemand)
      else if (this.sweepHidden(rowsFreedOnDemand) === 0) return true
    }
    return false
  }
}
