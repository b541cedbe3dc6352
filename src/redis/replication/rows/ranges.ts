/** Reads ranges of rows from the changes in memory and the rows on disk beneath them. */
import type { SortedKeys } from '../../../base/sorted-keys.ts'
import type { Bytes } from '../../../store/redis/codec.ts'

/** The rows on disk, which another thread writes. */
export interface StoredRows {
  get(key: Bytes): Bytes | undefined
  /** The keys with `start <= key < end`. */
  keys(start: Bytes, end: Bytes, isReverse: boolean): Iterable<Bytes>
  /** Makes later reads see everything that is durable. */
  refresh(): void
}

export interface Changes {
  /** The changed keys that have a value. */
  readonly liveKeys: Pick<SortedKeys, 'next' | 'previous'>
  isDeleted(key: Bytes): boolean
  /** The current value, whether it has changed or not. */
  get(key: Bytes): Bytes | undefined
}

const skipsMax = 1000

export class MergedRanges {
  readonly #stored: StoredRows
  readonly #changes: Changes
  /**
   * For the bound at which a range begins: the last of the deleted keys that follow it on disk.
   * Without this, each pop from a list or sorted set would step over all recent pops.
   */
  readonly #skips = new Map<Bytes, Bytes>()

  constructor(stored: StoredRows, changes: Changes) {
    this.#stored = stored
    this.#changes = changes
  }

  *range(start: Bytes, end: Bytes, isReverse = false): Generator<readonly [Bytes, Bytes]> {
    if (start >= end) return
    const changes = this.#changes
    const keys = changes.liveKeys
    const after = (key: Bytes) => (isReverse ? keys.previous(key) : keys.next(`${key}\0`))
    let live = isReverse ? keys.previous(end) : keys.next(start)
    for (const stored of this.#storedKeys(start, end, isReverse)) {
      for (
        ;
        live !== undefined && (isReverse ? live > stored : live < stored);
        live = after(live)
      ) {
        yield [live, changes.get(live) as Bytes]
      }
      if (live === stored) live = after(live)
      yield [stored, changes.get(stored) as Bytes]
    }
    for (; live !== undefined && live >= start && live < end; live = after(live)) {
      yield [live, changes.get(live) as Bytes]
    }
  }

  /** Must be called when changes are undone or forgotten. */
  reset(): void {
    this.#skips.clear()
  }

  /** The keys on disk, without those that are deleted here. */
  *#storedKeys(start: Bytes, end: Bytes, isReverse: boolean): Generator<Bytes> {
    const bound = isReverse ? `<${end}` : `>${start}`
    const skip = this.#skips.get(bound)
    const [from, to] = isReverse ? [start, skip ?? end] : [skip ?? start, end]
    if (from >= to) return
    let isLeading = true
    for (const key of this.#stored.keys(from, to, isReverse)) {
      if (!this.#changes.isDeleted(key)) {
        isLeading = false
        yield key
      } else if (isLeading) {
        if (this.#skips.size >= skipsMax) this.#skips.clear()
        this.#skips.set(bound, key)
      }
    }
  }
}
