/**
 * A write-back cache over the rows on disk. Changes collect in the upper layer; while that is being
 * written it becomes the middle one, under a new upper layer. A short-lived row is never written,
 * and reads see all layers merged.
 */
import { assert } from '../../errors.ts'
import { ByteWriter } from './bytes.ts'
import type { QueueRecords, RecordWrite } from './ports.ts'
import {
  answers,
  calls,
  idempotencyKeys,
  type QueueRows,
  requests,
  type Table,
  tables,
} from './rows.ts'
import { sealed, unsealed } from './seal.ts'
import { SortedKeys } from './sorted-keys.ts'

interface Cell {
  /** Undefined: the row is gone. */
  row: unknown
  /** No lower layer has such a row. */
  readonly isNew: boolean
}

/** Tables by the first letter of their keys. */
const byLetter = new Map(tables.map(table => [table.letter, table]))
const storedKeysMin = 16
const writer = new ByteWriter()
/** Tables that are only read by key need no order. */
const unsorted = new Set<Table<unknown>>([calls, requests, answers, idempotencyKeys])
const absentMax = 1000
/** Approximate memory of a row besides its contents. */
const cellBytes = 300

class Layer {
  readonly cells = new Map<string, Cell>()
  readonly sorted = new Map<string, SortedKeys>()
  bytes = 0

  set(table: Table<unknown>, key: string, row: unknown, isNew: boolean): void {
    const full = table.letter + key
    const cell = this.cells.get(full)
    this.bytes += cellBytes + contentBytesOf(row)
    if (cell !== undefined) {
      cell.row = row
      if (row === undefined && cell.isNew) this.#drop(table, full)
      return
    }
    this.cells.set(full, { row, isNew })
    if (unsorted.has(table)) return
    let keys = this.sorted.get(table.letter)
    if (keys === undefined) {
      keys = new SortedKeys()
      this.sorted.set(table.letter, keys)
    }
    keys.add(full)
  }

  #drop(table: Table<unknown>, full: string): void {
    this.cells.delete(full)
    this.sorted.get(table.letter)?.remove(full)
  }
}

export class Layers implements QueueRows {
  readonly #records: QueueRecords
  #upper = new Layer()
  #middle: Layer | undefined
  /** Keys that are known not to exist. */
  readonly #absent = new Set<string>()

  constructor(records: QueueRecords) {
    this.#records = records
  }

  /** Rows that changed since the last `freeze`. */
  get count(): number {
    return this.#upper.cells.size
  }

  /** Estimated memory of those rows. */
  get bytes(): number {
    return this.#upper.bytes
  }

  get<Row>(table: Table<Row>, key: string): Row | undefined {
    const full = table.letter + key
    const cell = this.#upper.cells.get(full) ?? this.#middle?.cells.get(full)
    if (cell !== undefined) return cell.row as Row | undefined
    const bytes = this.#records.get(full)
    if (bytes !== undefined) return table.decode(unsealed(bytes, full))
    if (this.#absent.size > absentMax) this.#absent.clear()
    this.#absent.add(full)
    return undefined
  }

  put<Row>(table: Table<Row>, key: string, row: Row): void {
    const isNew = this.#absent.delete(table.letter + key) || table.isFresh
    this.#upper.set(table, key, row, isNew)
  }

  remove(table: Table<unknown>, key: string): void {
    this.#upper.set(table, key, undefined, false)
  }

  keys(table: Table<unknown>, start: string, from: string, max: number): readonly string[] {
    assert(!unsorted.has(table), 'a table that is scanned is sorted')
    const { letter } = table
    const found: string[] = []
    const stored = new Stored(this.#records, letter + start, max)
    const layers = [this.#upper, this.#middle]
    let at = letter + (from > start ? from : start)
    while (found.length < max) {
      let next = stored.next(at)
      for (const layer of layers) {
        const key = layer?.sorted.get(letter)?.next(at)
        if (key !== undefined && (next === undefined || key < next)) next = key
      }
      if (next?.startsWith(letter + start) !== true) return found
      const cell = this.#upper.cells.get(next) ?? this.#middle?.cells.get(next)
      if (cell === undefined || cell.row !== undefined) found.push(next.slice(1))
      // The next possible key: no key has a character below the space.
      at = `${next} `
    }
    return found
  }

  /** Returns the changes to be written; they stay readable meanwhile. */
  freeze(): RecordWrite {
    assert(this.#middle === undefined, 'one layer at a time is written')
    this.#middle = this.#upper
    this.#upper = new Layer()
    return this.frozen()
  }

  /** Returns the frozen changes again, for a retry. */
  frozen(): RecordWrite {
    const removed: string[] = []
    const put: [string, Uint8Array][] = []
    for (const [key, { row }] of this.#middle?.cells ?? []) {
      if (row === undefined) removed.push(key)
      else put.push([key, sealed(writer, to => byLetter.get(key[0] as string)?.encode(row, to))])
    }
    return { removed, put }
  }

  /** Drops the frozen layer, which is now durable. */
  melt(): void {
    this.#middle = undefined
  }
}

/** Keys on the disk, read a few at a time. */
class Stored {
  readonly #records: QueueRecords
  readonly #start: string
  readonly #count: number
  #keys: readonly string[] = []
  #at = 0
  #isAtEnd = false

  constructor(records: QueueRecords, start: string, count: number) {
    this.#records = records
    this.#start = start
    // Keys that were removed in memory are still on the disk, and have to be stepped over.
    this.#count = Math.max(count, storedKeysMin)
  }

  /** The first key at or after `key`, which must not decrease between calls. */
  next(key: string): string | undefined {
    while (true) {
      for (; this.#at < this.#keys.length; this.#at++) {
        if ((this.#keys[this.#at] as string) >= key) return this.#keys[this.#at]
      }
      if (this.#isAtEnd) return undefined
      this.#keys = this.#records.keys(key, this.#start, this.#count)
      this.#at = 0
      this.#isAtEnd = this.#keys.length < this.#count
    }
  }
}

function contentBytesOf(row: unknown): number {
  const { head, body } = (row ?? {}) as { head?: Uint8Array; body?: Uint8Array }
  return (head?.length ?? 0) + (body?.length ?? 0)
}
