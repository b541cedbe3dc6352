/**
 * The executor's view of the rows: every change that is not known to be on disk, committed or not,
 * over the rows on disk. A change stays until it is durable, so the view is right whichever of the
 * later transactions a read of the disk sees.
 */
import { SortedKeys } from '../../base/sorted-keys.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import { encodeEffect, forEachEffect } from '../../store/redis/entry.ts'
import type { Rows } from '../types.ts'

/** The rows on disk, which another thread writes. */
export interface StoredRows {
  get(key: Bytes): Bytes | undefined
  /** The keys with `start <= key < end`. */
  keys(start: Bytes, end: Bytes, isReverse: boolean): Iterable<Bytes>
  /** Makes later reads see everything that is durable. */
  refresh(): void
}

interface Cell {
  /** Undefined marks a deleted row. */
  readonly value: Bytes | undefined
  /** The entry that carries the change. */
  readonly sequence: number
}

/** Upper bound of an effect's lengths. */
const effectOverheadBytes = 8
const skipsMax = 1000
const recentMax = 256
const recentBytesMax = 4096

export class Overlay implements Rows {
  readonly #stored: StoredRows
  readonly #cells = new Map<Bytes, Cell>()
  /** The keys of the cells that have a value. */
  readonly #liveKeys = new SortedKeys()
  /** The keys that each entry changed, oldest first. */
  readonly #entries: { readonly sequence: number; readonly keys: readonly Bytes[] }[] = []
  /** The changes since the last entry, each with the cell that it replaced. */
  #journal: (readonly [Bytes, Cell | undefined])[] = []
  /**
   * For the bound at which a range begins: the last of the deleted keys that follow it on disk.
   * Without this, each pop from a list or sorted set would step over all recent pops.
   */
  readonly #skips = new Map<Bytes, Bytes>()
  #sequence = 0
  #effectBytes = 0
  /** Recent reads of the disk. Each request reads its app's totals, and a write the old size. */
  readonly #recent = new Map<Bytes, Bytes | null>()

  /** `effects` are committed, and durable once entry 0 is. */
  constructor(stored: StoredRows, effects: Bytes) {
    this.#stored = stored
    forEachEffect(effects, (key, value) => this.#change(key, value))
    this.takeEffects()
  }

  /** The number of the last entry. */
  get sequence(): number {
    return this.#sequence - 1
  }

  /** Upper bound of the size of `takeEffects`. */
  get effectBytes(): number {
    return this.#effectBytes
  }

  /** Counts the changes since the last entry; a position for `undo`. */
  get mark(): number {
    return this.#journal.length
  }

  get(key: Bytes): Bytes | undefined {
    const cell = this.#cells.get(key)
    if (cell !== undefined) return cell.value
    const recent = this.#recent.get(key)
    if (recent !== undefined) return recent ?? undefined
    const value = this.#stored.get(key)
    if (this.#recent.size >= recentMax) this.#recent.clear()
    if ((value?.length ?? 0) <= recentBytesMax) this.#recent.set(key, value ?? null)
    return value
  }

  put(key: Bytes, value: Bytes): void {
    this.#change(key, value)
  }

  delete(key: Bytes): void {
    this.#change(key, undefined)
  }

  *range(start: Bytes, end: Bytes, isReverse = false): Generator<readonly [Bytes, Bytes]> {
    if (start >= end) return
    const keys = this.#liveKeys
    const after = (key: Bytes) => (isReverse ? keys.previous(key) : keys.next(`${key}\0`))
    let live = isReverse ? keys.previous(end) : keys.next(start)
    for (const stored of this.#storedKeys(start, end, isReverse)) {
      for (
        ;
        live !== undefined && (isReverse ? live > stored : live < stored);
        live = after(live)
      ) {
        yield [live, this.get(live) as Bytes]
      }
      if (live === stored) live = after(live)
      yield [stored, this.get(stored) as Bytes]
    }
    for (; live !== undefined && live >= start && live < end; live = after(live)) {
      yield [live, this.get(live) as Bytes]
    }
  }

  undo(mark: number): void {
    if (mark === this.#journal.length) return
    for (const [key, cell] of this.#journal.splice(mark).reverse()) this.#replace(key, cell)
    this.#skips.clear()
  }

  /** Ends the current entry, and returns the last change of each of its rows. */
  takeEffects(): Bytes {
    const sequence = this.#sequence++
    const keys: Bytes[] = []
    let effects = ''
    for (const [key, before] of this.#journal) {
      if (before?.sequence === sequence) continue
      keys.push(key)
      effects += encodeEffect(key, this.#cells.get(key)?.value)
    }
    this.#entries.push({ sequence, keys })
    this.#journal = []
    this.#effectBytes = 0
    return effects
  }

  /** Forgets the changes of the entries up to `sequence`, which are on disk. */
  dropDurable(sequence: number): void {
    const count = this.#entries.findLastIndex(entry => entry.sequence <= sequence) + 1
    if (count === 0) return
    this.#stored.refresh()
    this.#recent.clear()
    this.#skips.clear()
    for (const entry of this.#entries.splice(0, count)) {
      for (const key of entry.keys) {
        if (this.#cells.get(key)?.sequence === entry.sequence) this.#replace(key, undefined)
      }
    }
  }

  /** The keys on disk, without those that are deleted here. */
  *#storedKeys(start: Bytes, end: Bytes, isReverse: boolean): Generator<Bytes> {
    const bound = isReverse ? `<${end}` : `>${start}`
    const skip = this.#skips.get(bound)
    const [from, to] = isReverse ? [start, skip ?? end] : [skip ?? start, end]
    if (from >= to) return
    let isLeading = true
    for (const key of this.#stored.keys(from, to, isReverse)) {
      const cell = this.#cells.get(key)
      if (cell === undefined || cell.value !== undefined) {
        isLeading = false
        yield key
      } else if (isLeading) {
        if (this.#skips.size >= skipsMax) this.#skips.clear()
        this.#skips.set(bound, key)
      }
    }
  }

  #change(key: Bytes, value: Bytes | undefined): void {
    this.#journal.push([key, this.#replace(key, { value, sequence: this.#sequence })])
  }

  /** Returns the previous cell. */
  #replace(key: Bytes, cell: Cell | undefined): Cell | undefined {
    const before = this.#cells.get(key)
    if (cell === undefined) this.#cells.delete(key)
    else this.#cells.set(key, cell)
    const isLive = cell?.value !== undefined
    if (isLive !== (before?.value !== undefined)) {
      if (isLive) this.#liveKeys.add(key)
      else this.#liveKeys.remove(key)
    }
    this.#effectBytes += this.#effectBytesOf(key, cell) - this.#effectBytesOf(key, before)
    return before
  }

  #effectBytesOf(key: Bytes, cell: Cell | undefined): number {
    if (cell?.sequence !== this.#sequence) return 0
    return effectOverheadBytes + key.length + (cell.value?.length ?? 0)
  }
}
