/**
 * The rows of a list, sorted set or stream, by position. A large removal only notes its range in
 * the key's head, which hides the rows there until the sweep has deleted them. What is written into
 * a hidden range meanwhile lies in interim rows, so a reader never has to step over hidden ones.
 */
import type { Bytes } from '../../store/redis/codec.ts'
import { hashed } from './encoding.ts'
import { addSpan, covers, type Span, splitSpan, subtractSpan } from './spans.ts'
import type { Row, RowReader, Store, Window } from './store.ts'

/** What these rows need of their key's head. */
interface Owner {
  readonly type: string
  readonly count: number
  hidden: readonly Span[]
}

/** The mark of interim rows, which sorts after all other member rows. */
export const interimMark = 't'
const afterAllPositions = '\xff'.repeat(17)
/** Every write of the key logs its hidden ranges. */
const mostHiddenRanges = 16
/** The sweep must be able to move an interim row within one log entry. */
const longestInterimValue = 2 ** 20
const mostSweptAtOnce = 250

export class OrderedRows {
  readonly prefix: Bytes
  private readonly end: Bytes
  private readonly store: Store
  private readonly head: Owner
  private readonly members: Bytes

  constructor(store: Store, head: Owner, members: Bytes) {
    this.store = store
    this.head = head
    this.members = members
    const isList = head.type === 'list'
    this.prefix = isList ? members : members + (head.type === 'zset' ? 's' : 'e')
    this.end = isList ? interimMark : afterAllPositions
  }

  private get interim(): Bytes {
    return this.members + interimMark
  }

  private keyOf(position: Bytes): Bytes {
    return (covers(this.head.hidden, position) ? this.interim : this.prefix) + position
  }

  get(position: Bytes): Bytes | undefined {
    return this.store.get(this.keyOf(position))
  }

  /** The head must be saved afterwards. */
  put(position: Bytes, value: Bytes): void {
    if (value.length > longestInterimValue && covers(this.head.hidden, position)) {
      this.delete(position)
      this.head.hidden = subtractSpan(this.head.hidden, { start: position, end: `${position}\0` })
    }
    this.store.put(this.keyOf(position), value)
  }

  delete(position: Bytes): void {
    this.store.delete(this.keyOf(position))
  }

  range(start = '', end = this.end, isReverse = false): Generator<Row> {
    if (this.head.hidden.length > 0) return this.rangeInParts({ start, end }, isReverse)
    return this.store.range(this.prefix, start, end, isReverse)
  }

  private *rangeInParts(span: Span, isReverse: boolean): Generator<Row> {
    const parts = splitSpan(span, this.head.hidden)
    for (const { start, end, isCovered } of isReverse ? parts.reverse() : parts) {
      yield* this.store.range(isCovered ? this.interim : this.prefix, start, end, isReverse)
    }
  }

  /** The rows of a window within a span. */
  slice<T>(span: Span, { isReverse, offset, count }: Window, reader: RowReader<T>): T[] {
    const parts = splitSpan(span, this.head.hidden)
    const items: T[] = []
    let rows = 0
    for (const part of isReverse ? parts.reverse() : parts) {
      if (items.length >= count) break
      const window = { isReverse, offset: Math.max(0, offset - rows), count: count - items.length }
      const prefix = part.isCovered ? this.interim : this.prefix
      rows += this.store.collect(prefix, part, window, reader, items)
    }
    return items
  }

  *positions(start = '', end = this.end, isReverse = false): Generator<Bytes> {
    for (const [position, value] of this.range(start, end, isReverse)) {
      this.store.release(position.length + value.length)
      yield position
    }
  }

  private *positionsOutside({ start, end }: Span): Generator<Bytes> {
    yield* this.positions('', start)
    yield* this.positions(end)
  }

  /**
   * Counts up to `most` members, of a key that has one row for each. It walks inside and outside
   * the span in turn, and stops when either side ends.
   */
  count(span: Span, most = Infinity): number {
    using outside = this.positionsOutside(span)
    let count = 0
    for (const _ of this.positions(span.start, span.end)) {
      if (outside.next().done) return Math.min(most, this.head.count - count)
      if (++count >= most) break
    }
    return count
  }

  /** Finds a member from the nearer end, in a key that has one row for each. */
  positionAt(rank: number): Bytes {
    const fromEnd = this.head.count - 1 - rank
    let left = Math.min(rank, fromEnd)
    for (const position of this.positions('', this.end, fromEnd < rank)) {
      if (left-- === 0) return position
    }
    throw new Error('a key has fewer members than its head says')
  }

  /** Removes a span that is not empty. The caller corrects the head's count, and saves it. */
  remove(span: Span): void {
    const { head, store } = this
    const hidden = addSpan(head.hidden, span)
    const mayHide = hidden.length <= Math.max(mostHiddenRanges, head.hidden.length)
    for (const { start, end, isCovered } of splitSpan(span, head.hidden)) {
      if (mayHide && !isCovered) continue
      const prefix = isCovered ? this.interim : this.prefix
      const keys: Bytes[] = []
      for (const row of store.range(prefix, start, end)) {
        store.release(row[1].length)
        keys.push(...this.keysOfMember(prefix, row))
      }
      for (const key of keys) store.delete(key)
    }
    if (mayHide) head.hidden = hidden
  }

  /** A member of a sorted set also has a row under its name. */
  private keysOfMember(prefix: Bytes, [position, value]: Row): Bytes[] {
    if (this.head.type !== 'zset') return [prefix + position]
    return [prefix + position, `${this.members}n${hashed(value || position.slice(8))}`]
  }

  /**
   * Shortens the first hidden range: deletes rows at its start, and moves the interim rows into
   * their place. Returns how much of a budget of rows it has spent. The head must then be written.
   * Without `mayMove`, it does nothing and returns 0 once it meets an interim row.
   */
  sweep(budget: number, mayMove: boolean): number {
    const { head, store } = this
    const { start, end } = head.hidden[0] as Span
    const hidden = this.readSome(this.prefix, { start, end }, budget)
    const interim = this.readSome(this.interim, { start, end: hidden.end }, budget)
    if (!mayMove && interim.rows.length > 0) return 0
    for (const row of hidden.rows) {
      if (row[0] >= interim.end) break
      for (const key of this.keysOfMember(this.prefix, row)) store.delete(key)
    }
    for (const [position, value] of interim.rows) {
      store.delete(this.interim + position)
      store.put(this.prefix + position, value)
    }
    head.hidden = subtractSpan(head.hidden, { start, end: interim.end })
    return 1 + hidden.cost + interim.cost
  }

  /** The first rows of a span, where large ones cost more, and the end of what was read. */
  private readSome(prefix: Bytes, { start, end }: Span, budget: number) {
    const rows: Row[] = []
    let cost = 0
    for (const row of this.store.range(prefix, start, end)) {
      rows.push(row)
      cost += (this.head.type === 'zset' ? 2 : 1) + (row[1].length >> 12)
      if (cost >= Math.min(budget, mostSweptAtOnce)) return { rows, cost, end: `${row[0]}\0` }
    }
    return { rows, cost, end }
  }
}
