import type { Bytes } from '../../store/redis/codec.ts'
import type { EventName } from '../events.ts'
import {
  pack,
  Reader,
  readUint64,
  shorten,
  sized,
  uint56,
  uint64,
  unpack,
  varint,
} from './encoding.ts'
import type { Head, Keyspace } from './keyspace.ts'
import type { OrderedRows } from './ordered-rows.ts'
import { take } from './store.ts'

/** Milliseconds in the upper 64 bits, and a sequence number in the lower. */
export type StreamId = bigint

export const largestPart = 2n ** 64n - 1n
export const largestId: StreamId = 2n ** 128n - 1n

export function formatId(id: StreamId): Bytes {
  return `${id >> 64n}-${id & largestPart}`
}

export const encodeId = (id: StreamId): Bytes => uint64(id >> 64n) + uint64(id)
const afterId = (id: StreamId): Bytes => `${encodeId(id)}\0`
export const decodeId = (bytes: Bytes): StreamId =>
  (readUint64(bytes, 0) << 64n) | readUint64(bytes, 8)

export interface StreamEntry {
  readonly id: StreamId
  readonly fields: Bytes[]
}

export interface Group {
  readonly name: Bytes
  /** Names the rows of its consumers and pending entries. */
  readonly number: number
  lastId: StreamId
  /** -1 where it is not known. */
  entriesRead: number
  pendingCount: number
}

export interface Consumer {
  readonly name: Bytes
  seenAt: number
  /** 0 until it has received an entry. */
  activeAt: number
}

export interface Pending {
  readonly id: StreamId
  consumer: Bytes
  deliveredAt: number
  deliveries: number
}

function decodeGroup(value: Bytes): Group {
  const reader = new Reader(value)
  const [name, number, lastId] = [reader.sized(), reader.varint(), decodeId(reader.take(16))]
  return { name, number, lastId, entriesRead: reader.varint() - 1, pendingCount: reader.varint() }
}

function decodeConsumer(value: Bytes): Consumer {
  const reader = new Reader(value)
  return { name: reader.sized(), seenAt: reader.varint(), activeAt: reader.varint() }
}

function decodePending(id: StreamId, value: Bytes): Pending {
  const reader = new Reader(value)
  return { id, consumer: reader.sized(), deliveredAt: reader.varint(), deliveries: reader.varint() }
}

/** A stream's entries and consumer groups. Only the entries are a change of the key. */
export class Stream {
  lastId: StreamId = 0n
  largestDeletedId: StreamId = 0n
  entriesAdded = 0
  private readonly db: Keyspace
  private readonly head: Head

  constructor(db: Keyspace, head: Head) {
    this.db = db
    this.head = head
    if (head.data === '') return
    const reader = new Reader(head.data)
    this.lastId = decodeId(reader.take(16))
    this.entriesAdded = reader.varint()
    if (!reader.isDone) this.largestDeletedId = decodeId(reader.take(16))
  }

  get size(): number {
    return this.head.count
  }

  get exists(): boolean {
    return this.head.isStored
  }

  notify(event: EventName): void {
    this.db.notify(event, this.head.key)
  }

  save(event?: EventName): void {
    // The id is given now, because the rows of groups are written without the head.
    this.db.membersOf(this.head)
    const deleted = this.largestDeletedId === 0n ? '' : encodeId(this.largestDeletedId)
    this.head.data = encodeId(this.lastId) + varint(this.entriesAdded) + deleted
    this.db.save(this.head, event)
  }

  private get rows(): OrderedRows {
    return this.db.orderedRowsOf(this.head)
  }

  get groupsPrefix(): Bytes {
    return `${this.db.membersOf(this.head)}g`
  }

  groupPrefix(group: Group, kind: 'c' | 'p' | ''): Bytes {
    return `${this.db.membersOf(this.head)}r${uint56(group.number)}${kind}`
  }

  add(id: StreamId, fields: readonly Bytes[]): void {
    this.rows.put(encodeId(id), pack(fields))
    this.lastId = id
    this.entriesAdded++
    this.head.count++
  }

  get(id: StreamId): Bytes[] | undefined {
    const value = this.rows.get(encodeId(id))
    return value === undefined ? undefined : unpack(value)
  }

  /** The entry must exist. */
  delete(id: StreamId): void {
    this.rows.delete(encodeId(id))
    this.head.count--
  }

  /** Both ends are included. */
  *entries(first = 0n, last = largestId, isReverse = false): Generator<StreamEntry> {
    if (this.size === 0 || first > this.lastId || first > last) return
    for (const [key, value] of this.rows.range(encodeId(first), afterId(last), isReverse)) {
      yield { id: decodeId(key), fields: unpack(value) }
    }
  }

  /** Deletes up to `count` of the oldest entries below `id`, in multiples of `unit`. */
  trim(count: number, id: StreamId | undefined, unit: number): number {
    if (count < Math.min(unit, this.size) || this.size === 0) return 0
    const { rows } = this
    const most = this.db.context.work.removedMembers
    const end = id === undefined ? undefined : encodeId(id)
    const first = take(rows.positions('', end), Math.min(count, most + 1))
    let removed = first.length
    if (removed > most) removed = end === undefined ? count : rows.count({ start: '', end }, count)
    if (removed < this.size) removed -= removed % unit
    if (removed > most) rows.remove({ start: '', end: `${rows.positionAt(removed - 1)}\0` })
    else for (const position of first.slice(0, removed)) rows.delete(position)
    this.head.count -= removed
    return removed
  }

  get firstId(): StreamId {
    return take(this.entries(), 1)[0]?.id ?? 0n
  }

  group(name: Bytes): Group | undefined {
    const value = this.exists ? this.db.store.get(this.groupsPrefix + shorten(name)) : undefined
    return value === undefined ? undefined : decodeGroup(value)
  }

  groups(): Group[] {
    return Array.from(this.db.store.range(this.groupsPrefix), ([, value]) => decodeGroup(value))
  }

  saveGroup({ name, number, lastId, entriesRead, pendingCount }: Group): void {
    const counts = varint(entriesRead + 1) + varint(pendingCount)
    const value = sized(name) + varint(number) + encodeId(lastId) + counts
    this.db.store.put(this.groupsPrefix + shorten(name), value)
  }

  deleteGroup(group: Group): void {
    this.db.store.delete(this.groupsPrefix + shorten(group.name))
    this.db.app.discard(this.groupPrefix(group, ''))
  }

  consumer(group: Group, name: Bytes): Consumer | undefined {
    const value = this.db.store.get(this.groupPrefix(group, 'c') + shorten(name))
    return value === undefined ? undefined : decodeConsumer(value)
  }

  consumers(group: Group): Consumer[] {
    const rows = this.db.store.range(this.groupPrefix(group, 'c'))
    return Array.from(rows, ([, value]) => decodeConsumer(value))
  }

  saveConsumer(group: Group, { name, seenAt, activeAt }: Consumer): void {
    const value = sized(name) + varint(seenAt) + varint(activeAt)
    this.db.store.put(this.groupPrefix(group, 'c') + shorten(name), value)
  }

  deleteConsumer(group: Group, name: Bytes): void {
    this.db.store.delete(this.groupPrefix(group, 'c') + shorten(name))
  }

  pending(group: Group, id: StreamId): Pending | undefined {
    const value = this.db.store.get(this.groupPrefix(group, 'p') + encodeId(id))
    return value === undefined ? undefined : decodePending(id, value)
  }

  *allPending(group: Group, first = 0n, last = largestId): Generator<Pending> {
    if (first > last) return
    const prefix = this.groupPrefix(group, 'p')
    for (const [key, value] of this.db.store.range(prefix, encodeId(first), afterId(last))) {
      yield decodePending(decodeId(key), value)
    }
  }

  /** The group must be saved after this and after `deletePending`. */
  savePending(group: Group, { id, consumer, deliveredAt, deliveries }: Pending): void {
    const key = this.groupPrefix(group, 'p') + encodeId(id)
    if (this.db.store.get(key) === undefined) group.pendingCount++
    this.db.store.put(key, sized(consumer) + varint(deliveredAt) + varint(deliveries))
  }

  deletePending(group: Group, id: StreamId): boolean {
    if (this.pending(group, id) === undefined) return false
    this.db.store.delete(this.groupPrefix(group, 'p') + encodeId(id))
    group.pendingCount--
    return true
  }

  /** Whether an entry from `id` on was deleted, so that counts of entries cannot be trusted. */
  hasGapFrom(id: StreamId): boolean {
    const deleted = this.largestDeletedId
    return this.size > 0 && deleted !== 0n && id <= deleted && this.firstId <= deleted
  }

  /** How many entries were ever added up to `id`, or -1 if that cannot be known. */
  entriesUpTo(id: StreamId): number {
    if (this.entriesAdded === 0) return 0
    if (id > this.lastId) return -1
    if (id === this.lastId || this.size === 0) return this.entriesAdded
    const { firstId } = this
    if (this.largestDeletedId >= firstId || id > firstId) return -1
    return this.entriesAdded - this.size + Number(id === firstId)
  }
}
