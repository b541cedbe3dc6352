/** Keys, their deadlines and their deletion. docs/internals/redis-storage.md describes the rows. */

import type { Bytes } from '../../store/redis/codec.ts'
import { type EventName, messagesOf } from '../events.ts'
import type { ExecutionContext } from '../types.ts'
import { hashed, isLong, Reader, readUint, sized, uint56, varint } from './encoding.ts'
import { fail } from './failure.ts'
import { OrderedRows } from './ordered-rows.ts'
import { pagedMark, readPages } from './pages.ts'
import { decodeSpans, encodeSpans, noSpans, type Span } from './spans.ts'
import { type Row, type Store, take } from './store.ts'
import { type DatabaseTotals, decodeTotals, prefixOf, type Totals, totalsOf } from './totals.ts'

/** The position in this list is stored. */
const keyTypes = ['string', 'hash', 'list', 'set', 'zset', 'stream'] as const
export type KeyType = (typeof keyTypes)[number]
/** Is added to the stored type of a head that has hidden ranges. */
const hiddenFlag = 8

export interface Head {
  readonly key: Bytes
  readonly row: Bytes
  type: KeyType
  /** In Unix milliseconds, or 0 for none. */
  deadline: number
  /** Names the rows of the members. It is 0 while the head holds everything. */
  id: number
  /** The number of members, or of a string's bytes. */
  count: number
  data: Bytes
  /** The time of the key's row in the index of deadlines, which is never after `deadline`. */
  indexedAt: number
  /** The ranges of removed members whose rows await the sweep. */
  hidden: readonly Span[]
  /** Whether the key has a row in the index of keys with hidden ranges. */
  awaitsSweep: boolean
  isStored: boolean
  /** `data` unpacked or a long string, and the members' prefix, kept for the next command. */
  items: Bytes[] | undefined
  members: Bytes | undefined
}

export const longestInlineString = 2048
/** A deleted key with more members leaves them to the sweep. */
const mostMembersDeletedAtOnce = 64

export function isPaged(head: Head): boolean {
  return head.type === 'string' && head.id !== 0 && head.data === pagedMark
}

/** The start of the rows of heads, given the row of totals. The hashed key follows it. */
export function headsPrefixOf(totals: Bytes | undefined, database: number): Bytes {
  return `${prefixOf(totalsOf(decodeTotals(totals), database))}k`
}

/** The value in a head's row, if it is a string that lies there and has not expired. */
export function liveStringIn(row: Bytes, nowMs: number): Bytes | undefined {
  const reader = new Reader(row)
  const type = keyTypes[reader.varint()]
  const deadline = reader.varint()
  // This skips `indexedAt`, and below `count` and a long key.
  reader.varint()
  const id = reader.varint()
  if (type !== 'string' || id !== 0 || hasPassed(deadline, nowMs)) return undefined
  reader.varint()
  reader.sized()
  return reader.rest()
}

function hasPassed(deadline: number, nowMs: number): boolean {
  return deadline !== 0 && deadline < nowMs
}

/** What a database and its commands need of their app. app-data.ts describes the members. */
export interface Databases {
  readonly context: ExecutionContext
  readonly store: Store
  readonly totals: Totals
  selected: Keyspace
  areTotalsChanged: boolean
  database(number: number): Keyspace
  usedDatabases(): Keyspace[]
  flush(databases: readonly Keyspace[]): void
  swap(first: Keyspace, second: Keyspace): void
  newId(): number
  discard(prefix: Bytes): void
  isFull(): boolean
}

/** The keys of one database during one request. */
export class Keyspace {
  readonly app: Databases
  readonly number: number
  readonly context: ExecutionContext
  readonly store: Store
  readonly nowMs: number
  prefix: Bytes
  hasDroppedStream = false
  private totals: DatabaseTotals
  private areAllChanged = false
  private readonly heads = new Map<Bytes, Head>()
  private changedKeys: Set<Bytes> | undefined

  constructor(app: Databases, number: number) {
    this.app = app
    this.number = number
    this.context = app.context
    this.store = app.store
    this.nowMs = app.context.nowMs
    this.totals = totalsOf(app.totals, number)
    this.prefix = prefixOf(this.totals)
  }

  get keyCount(): number {
    return this.totals.keyCount
  }

  /** Tells watches and waiters what the request has changed. */
  reportChanges(): void {
    const { context, number, changedKeys } = this
    if (this.areAllChanged) context.allKeysChanged(number)
    if (changedKeys) for (const key of changedKeys) context.keyChanged(number, key)
  }

  /** Makes the keys of another generation those of this database. */
  replaceAll(totals: DatabaseTotals): void {
    this.totals = totals
    this.prefix = prefixOf(totals)
    this.heads.clear()
    this.areAllChanged = true
    this.app.totals.databases[this.number] = totals
    this.app.areTotalsChanged = true
  }

  private decode(row: Bytes, value: Bytes | undefined, key?: Bytes): Head {
    const reader = new Reader(value ?? '\0\0\0\0\0\0')
    const code = reader.varint()
    const awaitsSweep = code >= hiddenFlag
    const type = keyTypes[code % hiddenFlag] as KeyType
    const deadline = reader.varint()
    const indexedAt = reader.varint()
    const id = reader.varint()
    const count = reader.varint()
    const longKey = reader.sized()
    const hidden = awaitsSweep ? decodeSpans(reader.sized()) : noSpans
    const data = reader.rest()
    const isStored = value !== undefined
    key ??= longKey || row.slice(4)
    return {
      key,
      row,
      type,
      deadline,
      id,
      count,
      data,
      indexedAt,
      hidden,
      awaitsSweep,
      isStored,
      items: undefined,
      members: undefined,
    }
  }

  private isDue(head: Head): boolean {
    return hasPassed(head.deadline, this.nowMs)
  }

  private expire(head: Head): void {
    this.context.counters.expired++
    this.remove(head)
    this.notify('expired', head.key)
  }

  /** The head of a key, stored or not. A request has one such object for each key. */
  private load(key: Bytes): Head {
    let head = this.heads.get(key)
    if (head === undefined) {
      const row = hashed(key)
      head = this.decode(row, this.store.get(`${this.prefix}k${row}`), key)
      this.heads.set(key, head)
      if (this.isDue(head)) this.expire(head)
    }
    return head
  }

  find(key: Bytes, type?: KeyType): Head | undefined {
    const head = this.load(key)
    if (!head.isStored) return undefined
    if (type !== undefined && head.type !== type) {
      fail('Operation against a key holding the wrong kind of value', 'WRONGTYPE')
    }
    return head
  }

  /** Finds a key, or gives the head of an empty one, which exists once it is saved. */
  open(key: Bytes, type: KeyType): Head {
    const head = this.find(key, type) ?? this.load(key)
    head.type = type
    return head
  }

  /** Empties a key of any type. It keeps its deadline, and must be saved. */
  overwrite(key: Bytes, type: KeyType): Head {
    const head = this.load(key)
    this.dropMembers(head)
    head.type = type
    return head
  }

  private write(head: Head): void {
    const { deadline, indexedAt, key } = head
    // A later deadline keeps the index row, so that extending a session writes one row.
    if (deadline === 0 ? indexedAt !== 0 : indexedAt === 0 || deadline < indexedAt) {
      this.index(head, deadline)
    }
    this.indexHidden(head)
    const code = keyTypes.indexOf(head.type) + (head.awaitsSweep ? hiddenFlag : 0)
    const data = head.awaitsSweep ? sized(encodeSpans(head.hidden)) + head.data : head.data
    const times = varint(code) + varint(deadline) + varint(head.indexedAt)
    const rest = varint(head.id) + varint(head.count) + sized(isLong(key) ? key : '') + data
    this.store.put(`${this.prefix}k${head.row}`, times + rest)
  }

  /** Stores a head and reports the change. A collection without members is deleted. */
  save(head: Head, event?: EventName): void {
    const isEmpty = head.count === 0 && head.type !== 'string' && head.type !== 'stream'
    if (!isEmpty && !head.isStored) {
      this.setStored(head, true)
      this.notify('new', head.key)
    }
    if (event !== undefined) this.notify(event, head.key)
    if (isEmpty) return this.delete(head)
    this.write(head)
    this.reportChange(head.key)
  }

  /** Like `remove`, with the event `del`. */
  delete(head: Head): void {
    if (head.isStored) this.notify('del', head.key)
    this.remove(head)
  }

  /** Publishes a keyspace event, if the app has asked for its class. */
  notify(event: EventName, key: Bytes): void {
    const { eventFlags } = this.app.totals
    if (eventFlags === 0) return
    for (const one of messagesOf(eventFlags, this.number, event, key)) this.context.announce(...one)
  }

  remove(head: Head): void {
    this.dropMembers(head)
    head.deadline = 0
    if (!head.isStored) return
    this.index(head, 0)
    this.indexHidden(head)
    this.setStored(head, false)
    this.store.delete(`${this.prefix}k${head.row}`)
    this.reportChange(head.key)
  }

  /** Deletes a key of any type, and gives the head of an empty one. */
  replace(key: Bytes, type: KeyType): Head {
    this.remove(this.load(key))
    return this.open(key, type)
  }

  /** Replaces a key of any type by what `fill` saves. Without a result, the key is deleted. */
  storeResult(key: Bytes, type: KeyType, event: EventName, fill: (head: Head) => void): void {
    const head = this.overwrite(key, type)
    head.deadline = 0
    fill(head)
    if (head.count === 0) this.delete(head)
    else this.notify(event, key)
  }

  reportChange(key: Bytes): void {
    this.changedKeys ??= new Set()
    this.changedKeys.add(key)
  }

  private setStored(head: Head, isStored: boolean): void {
    head.isStored = isStored
    this.totals.keyCount += isStored ? 1 : -1
    this.app.areTotalsChanged = true
  }

  private index(head: Head, time: number): void {
    if (head.indexedAt !== 0)
      this.store.delete(`${this.prefix}x${uint56(head.indexedAt)}${head.row}`)
    if (time !== 0) this.store.put(`${this.prefix}x${uint56(time)}${head.row}`, '')
    const added = Math.sign(time) - Math.sign(head.indexedAt)
    this.totals.expiringCount += added
    this.app.areTotalsChanged ||= added !== 0
    head.indexedAt = time
  }

  private indexHidden(head: Head): void {
    const hasHidden = head.hidden.length > 0
    if (hasHidden === head.awaitsSweep) return
    if (hasHidden) this.store.put(`${this.prefix}h${head.row}`, '')
    else this.store.delete(`${this.prefix}h${head.row}`)
    head.awaitsSweep = hasHidden
  }

  /** The prefix of the rows of a key's members. */
  membersOf(head: Head): Bytes {
    head.id ||= this.app.newId()
    head.members ??= `${this.prefix}m${uint56(head.id)}`
    return head.members
  }

  orderedRowsOf(head: Head): OrderedRows {
    return new OrderedRows(this.store, head, this.membersOf(head))
  }

  private dropMembers(head: Head): void {
    this.hasDroppedStream ||= head.type === 'stream'
    if (head.id !== 0) {
      const members = this.membersOf(head)
      if (isPaged(head)) {
        const isGone =
          !this.store.isBusy && this.store.deleteRange(members, mostMembersDeletedAtOnce) > 0
        if (!isGone) this.app.discard(members)
      } else if (head.type === 'string') this.store.delete(members)
      else if (head.type === 'stream' || head.hidden.length > 0) this.app.discard(members)
      else if (head.count > 0) {
        const isSmall = head.count <= mostMembersDeletedAtOnce && !this.store.isBusy
        if (!isSmall || this.store.deleteRange(members, 4 * head.count) <= 0)
          this.app.discard(members)
      }
    }
    head.id = 0
    head.count = 0
    head.data = ''
    head.hidden = noSpans
    head.items = undefined
    head.members = undefined
  }

  /** The size of the head's row, and of the row of its deadline. */
  bytesOfHead(head: Head): number {
    const row = `${this.prefix}k${head.row}`
    const indexBytes = head.indexedAt === 0 ? 0 : row.length + uint56(head.indexedAt).length
    return row.length + (this.store.get(row)?.length ?? 0) + indexBytes
  }

  /** The bytes with `start <= offset < end`, as far as the string has them. */
  readSubstring(head: Head, start: number, end: number): Bytes {
    if (isPaged(head)) {
      return readPages(this.store, this.membersOf(head), start, Math.min(end, head.count))
    }
    const part = this.readStringOnce(head).slice(start, end)
    this.store.charge(0, part.length)
    return part
  }

  /** For a string without pages, of which one request may read many parts. */
  readStringOnce(head: Head): Bytes {
    if (head.id === 0) return head.data
    head.items ??= [this.readString(head)]
    return head.items[0] as Bytes
  }

  readString(head: Head): Bytes {
    if (isPaged(head)) return this.readSubstring(head, 0, head.count)
    if (head.id !== 0) return this.store.get(this.membersOf(head)) ?? ''
    this.store.charge(0, head.count)
    return head.data
  }

  /** Sets a key of any type. Without a deadline it keeps the one that it has. */
  writeString(key: Bytes, value: Bytes, deadline?: number): void {
    const head = this.overwrite(key, 'string')
    if (value.length > longestInlineString) this.store.put(this.membersOf(head), value)
    else head.data = value
    head.count = value.length
    head.deadline = deadline ?? head.deadline
    if (this.isDue(head)) this.remove(head)
    else this.save(head)
  }

  private liveHeads(rows: readonly Row[]): Head[] {
    const heads = rows.map(([row, value]) => this.decode(row, value))
    const live = heads.filter(head => !this.isDue(head))
    // A key that was reported as expired must not come back.
    if (live.length < heads.length) this.context.logTime?.()
    return live
  }

  scan(cursor: number, count: number): { cursor: number; heads: Head[] } {
    const page = this.store.page(`${this.prefix}k`, cursor, count)
    return { cursor: page.cursor, heads: this.liveHeads(page.rows) }
  }

  randomKey(): Bytes | undefined {
    // Expired keys are deleted on the way. After many of them, one is returned as Redis does.
    for (let tries = 0; ; tries++) {
      const row = this.store.pick(`${this.prefix}k`, this.context.random())
      const key = row && this.decode(row[0], row[1]).key
      if (key === undefined || this.find(key) || tries === 1000) return key
    }
  }

  /**
   * Deletes some hidden rows, and returns how much of the budget that took, or 0 if it could not.
   * It changes no member, so it reports no change, and lets no key expire.
   */
  sweepHidden(budget: number): number {
    const row = take(this.store.range(`${this.prefix}h`), 1)[0]?.[0]
    if (row === undefined) return 0
    const stored = this.decode(row, this.store.get(`${this.prefix}k${row}`))
    if (!stored.awaitsSweep) {
      // A salvage drops a damaged head, and leaves its rows in the indexes.
      this.store.delete(`${this.prefix}h${row}`)
      return 1
    }
    // A request of a full app sweeps between its commands, and may hold this head.
    const head = this.heads.get(stored.key) ?? stored
    // Moving a row logs its value, and the reserve of a full disk is for deletions.
    const spent = this.orderedRowsOf(head).sweep(budget, this.context.limits.appBytes >= 0)
    if (spent > 0) this.write(head)
    return spent
  }

  /** Deletes expired keys. Returns whether more may be left. */
  sweepExpired(limit: number): boolean {
    const due: Row[] = take(this.store.range(`${this.prefix}x`, '', uint56(this.nowMs)), limit)
    let left = limit
    for (const [entry] of due) {
      const row = entry.slice(7)
      const head = this.decode(row, this.store.get(`${this.prefix}k${row}`))
      left -= 1 + (head.id === 0 ? 0 : Math.min(head.count, mostMembersDeletedAtOnce))
      const isOrphan = head.indexedAt !== readUint(entry, 0, 7)
      if (isOrphan) this.store.delete(`${this.prefix}x${entry}`)
      else if (this.isDue(head)) this.expire(head)
      else {
        this.index(head, head.deadline)
        this.write(head)
      }
      if (left <= 0 || this.store.isBusy) return true
    }
    return false
  }

  checkValueSize(bytes: number): void {
    const most = this.context.limits.valueBytes
    if (bytes <= most) return
    const advice = 'Store it in smaller parts, or raise FND_REDIS_MAX_VALUE'
    fail(`string exceeds maximum allowed size (${most} bytes). ${advice}`)
  }
}
