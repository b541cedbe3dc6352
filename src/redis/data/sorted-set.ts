import type { Bytes } from '../../store/redis/codec.ts'
import { Dictionary, type Entry } from './dictionary.ts'
import { isLong, shorten } from './encoding.ts'
import { take } from './store.ts'

/** A range of positions, `start <= position < end`. */
export interface Span {
  readonly start: Bytes
  readonly end: Bytes
}

/** No score begins with two such bytes. */
export const everything: Span = { start: '', end: '\xff\xff' }

/** Where a member lies in the order. */
export function positionOf(member: Bytes, score: Bytes): Bytes {
  return score + shorten(member)
}

/** A dictionary whose values are sortable scores. A large one also has rows in their order. */
export class SortedSet extends Dictionary {
  protected override readonly mostInlineEntries = 16

  private get order(): Bytes {
    return `${this.db.membersOf(this.head)}s`
  }

  protected override putRow(member: Bytes, score: Bytes, old?: Bytes): void {
    super.putRow(member, score)
    if (old !== undefined) this.db.store.delete(this.order + positionOf(member, old))
    this.db.store.put(this.order + positionOf(member, score), isLong(member) ? member : '')
  }

  protected override deleteRow(member: Bytes, score: Bytes): void {
    super.deleteRow(member, score)
    this.db.store.delete(this.order + positionOf(member, score))
  }

  *between({ start, end }: Span, isReverse = false): Generator<Entry> {
    if (!this.inline) {
      for (const [position, long] of this.db.store.range(this.order, start, end, isReverse)) {
        yield [long || position.slice(8), position.slice(0, 8)]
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
  byRank(offset: number, count: number, isReverse: boolean): Entry[] {
    const fromOtherEnd = this.size - offset - count
    if (offset <= fromOtherEnd) return take(this.between(everything, isReverse), count, offset)
    return take(this.between(everything, !isReverse), count, fromOtherEnd).reverse()
  }

  override scan(cursor: number, count: number): { cursor: number; entries: Entry[] } {
    if (this.inline) return { cursor: 0, entries: [...this.between(everything)] }
    return super.scan(cursor, count)
  }
}
