import type { Bytes } from '../../store/redis/codec.ts'
import { Dictionary, type Entry, rowValueOf } from './dictionary.ts'
import { hashed, isLong, shorten } from './encoding.ts'
import type { OrderedRows } from './ordered-rows.ts'
import { covers, type Span } from './spans.ts'
import { type Row, type RowReader, take, type Window } from './store.ts'

/** No score begins with two such bytes. */
export const everything: Span = { start: '', end: '\xff\xff' }

/** Where a member lies in the order. */
export function positionOf(member: Bytes, score: Bytes): Bytes {
  return score + shorten(member)
}

/** What a listing gives for each member. */
export interface Form<T> extends RowReader<T> {
  ofEntry(entry: Entry): T
}

const scoreBytes = 8

export const asEntries: Form<Entry> = {
  cut: 0,
  read: (position, long) => [long || position.slice(scoreBytes), position.slice(0, scoreBytes)],
  ofEntry: entry => entry,
}

export const asMembers: Form<Bytes> = {
  cut: scoreBytes,
  read: (short, long) => long || short,
  ofEntry: entry => entry[0],
}

/** A dictionary whose values are sortable scores. A large one also has rows in their order. */
export class SortedSet extends Dictionary {
  protected override readonly mostInlineEntries = 16

  private get order(): OrderedRows {
    return this.db.orderedRowsOf(this.head)
  }

  protected override isHidden(member: Bytes, score: Bytes): boolean {
    if (this.head.hidden.length === 0) return false
    const position = positionOf(member, score)
    return covers(this.head.hidden, position) && this.order.get(position) === undefined
  }

  protected override putRow(member: Bytes, score: Bytes, old?: Bytes): void {
    const { order } = this
    if (old !== undefined) order.delete(positionOf(member, old))
    else if (this.head.hidden.length > 0) {
      // The sweep would delete the new row of the name together with the member's hidden row.
      const hidden = this.readRow(member)
      if (hidden !== undefined) this.db.store.delete(order.prefix + positionOf(member, hidden))
    }
    super.putRow(member, score)
    order.put(positionOf(member, score), isLong(member) ? member : '')
  }

  protected override deleteRow(member: Bytes, score: Bytes): void {
    super.deleteRow(member, score)
    this.order.delete(positionOf(member, score))
  }

  override entries(): Generator<Entry> {
    return this.head.hidden.length > 0 ? this.between(everything) : super.entries()
  }

  /** The rows that the members have under their names. */
  *nameRows(): Generator<Row> {
    for (const [member, score] of this.entries()) yield [hashed(member), rowValueOf(member, score)]
  }

  *between({ start, end }: Span, isReverse = false): Generator<Entry> {
    if (!this.inline) {
      for (const [position, long] of this.order.range(start, end, isReverse)) {
        yield asEntries.read(position, long)
      }
      return
    }
    const found: [Bytes, Entry][] = []
    for (const entry of this.entries()) {
      const position = positionOf(entry[0], entry[1])
      if (start <= position && position < end) found.push([position, entry])
    }
    found.sort(([a], [b]) => (a < b === isReverse ? 1 : -1))
    for (const [, entry] of found) yield entry
  }

  /** The members of a window within a span. */
  slice<T>(span: Span, window: Window, form: Form<T>): T[] {
    if (!this.inline) return this.order.slice(span, window, form)
    return take(this.between(span, window.isReverse), window.count, window.offset).map(form.ofEntry)
  }

  /** Where scores differ, a range of names is the first run of members within it, as in Redis. */
  spanOfNames(start: Bytes, end: Bytes): Span {
    const [lowest = '', highest = ''] = [false, true].map(
      isReverse => take(this.between(everything, isReverse), 1)[0]?.[1],
    )
    if (lowest === highest) return { start: lowest + start, end: lowest + end }
    const findFrom = (from: Bytes, least: Bytes) => {
      const found = this.between({ ...everything, start: from }).find(([name]) => name >= least)
      return found ? positionOf(...found) : everything.end
    }
    const first = findFrom(everything.start, start)
    return { start: first, end: findFrom(first, end) }
  }

  count(span: Span): number {
    let count = 0
    for (const _ of this.between(span)) count++
    return count
  }

  /** Walks from the nearer end. The range must lie within the set. */
  byRank<T>(offset: number, count: number, isReverse: boolean, form: Form<T>): T[] {
    const fromOtherEnd = this.size - offset - count
    if (offset <= fromOtherEnd) return this.slice(everything, { isReverse, offset, count }, form)
    const window = { isReverse: !isReverse, offset: fromOtherEnd, count }
    return this.slice(everything, window, form).reverse()
  }

  private get mostDeleted(): number {
    return this.inline ? Infinity : this.db.context.work.removedMembers
  }

  /** This and the next two must be followed by `save` if they have removed a member. */
  removeBetween(span: Span): void {
    const entries = take(this.between(span), this.mostDeleted + 1)
    if (entries.length > this.mostDeleted) this.removeMany(span, this.order.count(span))
    else for (const [member] of entries) this.delete(member)
  }

  /** The range must lie within the set. */
  removeByRank(offset: number, count: number): void {
    if (count > this.mostDeleted) {
      const { order, size } = this
      // The span reaches to the remaining neighbours, so that it joins the hidden ranges beside it.
      const start = offset === 0 ? everything.start : `${order.positionAt(offset - 1)}\0`
      const end = offset + count === size ? everything.end : order.positionAt(offset + count)
      this.removeMany({ start, end }, count)
    } else for (const member of this.byRank(offset, count, false, asMembers)) this.delete(member)
  }

  pop(count: number, isMax: boolean): Entry[] {
    const entries = take(this.between(everything, isMax), count)
    if (entries.length > this.mostDeleted) {
      const last = positionOf(...(entries.at(-1) as Entry))
      const bound = isMax ? { start: last } : { end: `${last}\0` }
      this.removeMany({ ...everything, ...bound }, entries.length)
    } else for (const [member] of entries) this.delete(member)
    return entries
  }

  private removeMany(span: Span, count: number): void {
    this.order.remove(span)
    this.head.count -= count
  }

  override scan(cursor: number, count: number): { cursor: number; entries: Entry[] } {
    if (this.inline) return { cursor: 0, entries: [...this.between(everything)] }
    return super.scan(cursor, count)
  }
}
