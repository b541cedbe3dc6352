/**
 * The executor's view of the rows: every change that is not known to be on disk, committed or not,
 * over the rows on disk. A change stays until it is durable, so the view is right whichever of the
 * later transactions a read of the disk sees.
 */
import { type Bytes, detached } from '../../../store/redis/codec.ts'
import { encodeEffect, forEachEffect } from '../../../store/redis/entry.ts'
import type { RowCursor, Rows } from '../../types.ts'
import { LiveKeys } from './live-keys.ts'
import { MergedRanges } from './ranges.ts'
import type { StoredRows } from './stored-runs.ts'

interface Cell {
  /** Undefined marks a deleted row. */
  value: Bytes | undefined
  /** The entry that carries the change. */
  readonly sequence: number
}

/** Upper bound of an effect's lengths. */
const effectOverheadBytes = 8
const recentMax = 256
const recentBytesMax = 4096
/** After a write, a pass visits this many cells more than the last one has added. */
const visitsPerPass = 4096

export class Overlay implements Rows {
  readonly #stored: StoredRows
  readonly #cells = new Map<Bytes, Cell>()
  /** The keys of the cells that have a value. */
  readonly #liveKeys = new LiveKeys()
  #liveCount = 0
  /** The last entry on disk, and the cells that have not been compared with it yet. */
  #durableSequence = -1
  #unvisited: Iterator<[Bytes, Cell]> | undefined
  /** The rows that have changed since the last `dropDurable`. */
  #addedRows = 0
  /** The changes since the last entry, each with the cell that it replaced. */
  #journal: (readonly [Bytes, Cell | undefined])[] = []
  readonly #ranges: MergedRanges
  #sequence = 0
  #effectBytes = 0
  /** Recent reads of the disk. Each request reads its app's totals, and a write the old size. */
  readonly #recent = new Map<Bytes, Bytes | null>()

  /** `effects` are committed, and durable once entry 0 is. */
  constructor(stored: StoredRows, effects: Bytes) {
    this.#stored = stored
    this.#ranges = new MergedRanges(stored, {
      liveKeys: this.#liveKeys,
      isDeleted: key => {
        const cell = this.#cells.get(key)
        return cell !== undefined && cell.value === undefined
      },
      hasDeletions: () => this.#cells.size > this.#liveCount,
      liveValue: key => (this.#cells.get(key) as Cell).value as Bytes,
    })
    this.adopt(effects, 0)
  }

  /** Between two entries: takes over the effects of entries up to `sequence` that others made. */
  adopt(effects: Bytes, sequence: number): void {
    this.#sequence = sequence + 1
    forEachEffect(effects, (key, value) => {
      this.#replace(detached(key), { value: value && detached(value), sequence })
      this.#addedRows += 1
    })
  }

  /** The number of the last entry. */
  get sequence(): number {
    return this.#sequence - 1
  }

  get changedRowCount(): number {
    return this.#cells.size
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

  range(start: Bytes, end: Bytes, isReverse?: boolean, cut?: number): RowCursor {
    return this.#ranges.range(start, end, isReverse, cut)
  }

  undo(mark: number): void {
    if (mark === this.#journal.length) return
    for (const [key, cell] of this.#journal.splice(mark).reverse()) this.#replace(key, cell)
    this.#ranges.forgetSkips()
  }

  /** All changes under a prefix that are not known to be on disk. */
  effectsUnder(prefix: Bytes): Bytes {
    let effects = ''
    for (const [key, { value }] of this.#cells) {
      if (key.startsWith(prefix)) effects += encodeEffect(key, value)
    }
    return effects
  }

  /** Ends the current entry, and returns the last change of each of its rows. */
  takeEffects(): Bytes {
    const sequence = this.#sequence++
    let effects = ''
    for (const [key, before] of this.#journal) {
      if (before?.sequence === sequence) continue
      const cell = this.#cells.get(key) as Cell
      cell.value &&= detached(cell.value)
      effects += encodeEffect(key, cell.value)
    }
    this.#addedRows += this.#journal.length
    this.#journal = []
    this.#effectBytes = 0
    return effects
  }

  /** Forgets the changes of the entries up to `sequence`, which are on disk, over a few calls. */
  dropDurable(sequence: number): void {
    if (sequence > this.#durableSequence) {
      this.#durableSequence = sequence
      this.#unvisited = this.#cells.entries()
      this.#stored.refresh()
    }
    const visits = visitsPerPass + this.#addedRows
    this.#addedRows = 0
    if (this.#unvisited === undefined) return
    this.#recent.clear()
    this.#ranges.forgetStored()
    for (let left = visits; left > 0; left--) {
      const next = this.#unvisited.next()
      if (next.done) {
        this.#unvisited = undefined
        return
      }
      const [key, cell] = next.value
      if (cell.sequence <= sequence) this.#replace(key, undefined)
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
      this.#liveCount += isLive ? 1 : -1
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
