/** Reads ranges of rows from the changes in memory and the rows on disk beneath them. */
import type { KeySlice, SortedKeys } from '../../../base/sorted-keys.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import type { RowCursor } from '../../types.ts'
import { type StoredRows, StoredRuns, type StoredSlice } from './stored-runs.ts'

export interface Changes {
  /** The changed keys that have a value. */
  readonly liveKeys: Pick<SortedKeys, 'first'>
  hasDeletions(): boolean
  isDeleted(key: Bytes): boolean
  /** The value of one of `liveKeys`. */
  liveValue(key: Bytes): Bytes
}

interface Sources {
  readonly changes: Changes
  readonly runs: StoredRuns
  /**
   * For the bound at which a range begins: the last of the deleted keys that follow it on disk.
   * Without this, each pop from a list or sorted set would step over all recent pops.
   */
  readonly skips: Map<Bytes, Bytes>
}

const skipsMax = 1000
/** Most ranges are left after their first row. Each further read of the file is larger. */
const [firstReadKeys, readGrowth] = [4, 8]

export class MergedRanges {
  readonly #sources: Sources

  constructor(stored: StoredRows, changes: Changes) {
    this.#sources = { changes, runs: new StoredRuns(stored), skips: new Map() }
  }

  range(start: Bytes, end: Bytes, isReverse = false, cut = 0): RowCursor {
    return new MergedCursor(this.#sources, start, end, isReverse, cut)
  }

  /** Must be called when changes are undone. */
  forgetSkips(): void {
    this.#sources.skips.clear()
  }

  /** Must be called when changes are forgotten, because the disk has them. */
  forgetStored(): void {
    this.forgetSkips()
    this.#sources.runs.clear()
  }
}

/** A position among sorted keys, which come in slices. */
class Walk<Slice extends KeySlice> {
  slice: Slice | undefined
  at = 0
  /** The keys of the slice that have not been passed. */
  left = 0
  /** Whether the first of them is known not to be deleted. */
  isChecked = false
  disturbedSlice: Slice | undefined
  readonly #first: (start: Bytes, end: Bytes) => Slice | undefined
  readonly #isReverse: boolean
  /** The range that is left after the slice. */
  #start: Bytes
  #end: Bytes
  #isDone = false

  constructor(
    first: (start: Bytes, end: Bytes) => Slice | undefined,
    start: Bytes,
    end: Bytes,
    isReverse: boolean,
  ) {
    this.#first = first
    this.#start = start
    this.#end = end
    this.#isReverse = isReverse
  }

  /** The first key that has not been passed. */
  peek(): Bytes | undefined {
    if (this.left === 0 && (this.#isDone || !this.#load())) return undefined
    return (this.slice as Slice).keys[this.at]
  }

  pass(count: number): void {
    this.isChecked = false
    this.left -= count
    this.at += this.#isReverse ? -count : count
  }

  #load(): boolean {
    const passed = this.slice
    if (passed !== undefined) {
      if (this.#isReverse) this.#end = passed.keys[passed.from] as Bytes
      else this.#start = `${passed.keys[passed.to - 1]}\0`
    }
    const slice = this.#start < this.#end ? this.#first(this.#start, this.#end) : undefined
    this.#isDone = slice === undefined
    if (slice === undefined) return false
    this.slice = slice
    this.left = slice.to - slice.from
    this.at = this.#isReverse ? slice.to - 1 : slice.from
    return true
  }
}

class MergedCursor implements RowCursor {
  key: Bytes = ''
  value: Bytes = ''
  readonly #sources: Sources
  readonly #isReverse: boolean
  readonly #cut: number
  readonly #live: Walk<KeySlice>
  readonly #stored: Walk<StoredSlice>
  readonly #hasDeletions: boolean
  /** The key in `skips`, while only deleted rows have been met on disk. */
  #bound: Bytes | undefined
  /** The walk from which the next `#undisturbed` rows come. */
  #current: Walk<KeySlice>
  #undisturbed = 0

  constructor(sources: Sources, start: Bytes, end: Bytes, isReverse: boolean, cut: number) {
    const { changes, runs, skips } = sources
    this.#sources = sources
    this.#isReverse = isReverse
    this.#cut = cut
    this.#hasDeletions = changes.hasDeletions()
    this.#bound = isReverse ? `<${end}` : `>${start}`
    const skip = skips.size === 0 ? undefined : skips.get(this.#bound)
    let count = firstReadKeys / readGrowth
    const firstStored = (from: Bytes, to: Bytes) => {
      count *= readGrowth
      return runs.first(from, to, isReverse, count)
    }
    const firstLive = (from: Bytes, to: Bytes) => changes.liveKeys.first(from, to, isReverse)
    this.#live = new Walk(firstLive, start, end, isReverse)
    this.#current = this.#live
    this.#stored = isReverse
      ? new Walk(firstStored, start, skip ?? end, true)
      : new Walk(firstStored, skip ?? start, end, false)
  }

  next(): boolean {
    if (this.#undisturbed === 0) {
      const leading = this.#leading()
      if (leading === undefined) return false
      this.#current = leading
      this.#undisturbed = this.#undisturbedCount(leading)
    }
    const walk = this.#current
    const key = (walk.slice as KeySlice).keys[walk.at] as Bytes
    this.key = key.slice(this.#cut)
    this.value = walk === this.#live ? this.#sources.changes.liveValue(key) : this.#storedValue()
    walk.pass(1)
    this.#undisturbed -= 1
    return true
  }

  skip(count: number): number {
    let left = count
    this.#undisturbed = 0
    for (let walk = this.#leading(); walk !== undefined && left > 0; walk = this.#leading()) {
      const passed = Math.min(left, this.#undisturbedCount(walk))
      walk.pass(passed)
      left -= passed
    }
    return count - left
  }

  /** The walk that has the next row. A changed row takes the place of the one on disk. */
  #leading(): Walk<KeySlice> | undefined {
    const live = this.#live.peek()
    const stored = this.#peekStored()
    if (live === undefined) return stored === undefined ? undefined : this.#stored
    if (stored === undefined || this.#precedes(live, stored)) return this.#live
    if (stored !== live) return this.#stored
    this.#stored.pass(1)
    return this.#live
  }

  #precedes(key: Bytes, other: Bytes): boolean {
    return this.#isReverse ? key > other : key < other
  }

  /** How many rows of the leading walk are known to follow each other with nothing between. */
  #undisturbedCount(walk: Walk<KeySlice>): number {
    const isLive = walk === this.#live
    if (!isLive && this.#hasDeletions) return 1
    const other = isLive ? this.#peekStored() : this.#live.peek()
    if (other === undefined) return walk.left
    // A slice that the other walk has disturbed once is seldom worth another comparison.
    if (walk.disturbedSlice === walk.slice) return 1
    const { keys, from, to } = walk.slice as KeySlice
    if (this.#precedes(keys[this.#isReverse ? from : to - 1] as Bytes, other)) return walk.left
    walk.disturbedSlice = walk.slice
    return 1
  }

  /** The next key on disk that is not deleted here. */
  #peekStored(): Bytes | undefined {
    const walk = this.#stored
    if (!this.#hasDeletions || walk.isChecked) return walk.peek()
    const { changes, skips } = this.#sources
    for (let key = walk.peek(); key !== undefined; key = walk.peek()) {
      if (!changes.isDeleted(key)) {
        this.#bound = undefined
        walk.isChecked = true
        return key
      }
      walk.pass(1)
      if (this.#bound === undefined) continue
      if (skips.size >= skipsMax) skips.clear()
      skips.set(this.#bound, key)
    }
    return undefined
  }

  #storedValue(): Bytes {
    const { at } = this.#stored
    const slice = this.#stored.slice as StoredSlice
    return slice.values[at] ?? this.#sources.runs.readValue(slice, at)
  }
}
