/**
 * A write-back cache over the rows on disk. Changes collect in the active layer, which is frozen
 * and replaced by a new one while it is written. A short-lived row is never written, and reads see
 * all layers merged.
 */

import { assert } from '../../base/errors.ts'
import { SortedKeys } from '../../base/sorted-keys.ts'
import { crcOfValue } from '../disk/checksums.ts'
import { ByteWriter } from './bytes.ts'
import { encodeWithChecksum, withoutChecksum } from './checksum.ts'
import type { QueueRecords, RecordWrite } from './ports.ts'
import {
  calls,
  idempotencyKeys,
  type QueueRows,
  requests,
  responses,
  type Table,
  tables,
} from './rows.ts'

interface Cell {
  /** Undefined marks a deleted row (a tombstone). */
  readonly row: unknown
  /** No lower layer has such a row. */
  readonly isNew: boolean
}

/** Tables by the one-letter prefix of their keys. */
const byPrefix = new Map(tables.map(table => [table.prefix, table]))
const storedKeysMin = 16
const writer = new ByteWriter()
/** Tables that are only read by key need no order. */
const unsorted = new Set<Table<unknown>>([calls, requests, responses, idempotencyKeys])
const absentMax = 1000
/** Approximate memory of a row besides its contents. */
const cellBytes = 300

class Layer {
  readonly cells = new Map<string, Cell>()
  readonly sorted = new Map<string, SortedKeys>()
  bytes = 0

  /** Returns the cell that it replaces. */
  set(table: Table<unknown>, key: string, row: unknown, isNew: boolean): Cell | undefined {
    const fullKey = table.prefix + key
    const cell = this.cells.get(fullKey)
    this.bytes += cellBytes + contentBytesOf(row)
    if (cell !== undefined) {
      if (row === undefined && cell.isNew) this.#drop(table, fullKey)
      else this.cells.set(fullKey, { row, isNew: cell.isNew })
      return cell
    }
    this.cells.set(fullKey, { row, isNew })
    if (unsorted.has(table)) return undefined
    let keys = this.sorted.get(table.prefix)
    if (keys === undefined) {
      keys = new SortedKeys()
      this.sorted.set(table.prefix, keys)
    }
    keys.add(fullKey)
    return undefined
  }

  /** Puts back a cell as it was; undefined if there was none. */
  restore(table: Table<unknown>, key: string, cell: Cell | undefined): void {
    const fullKey = table.prefix + key
    if (this.cells.has(fullKey)) this.#drop(table, fullKey)
    if (cell !== undefined) this.set(table, key, cell.row, cell.isNew)
  }

  #drop(table: Table<unknown>, fullKey: string): void {
    this.cells.delete(fullKey)
    this.sorted.get(table.prefix)?.remove(fullKey)
  }
}

export class WriteBackCache implements QueueRows {
  readonly #records: QueueRecords
  #active = new Layer()
  #frozen: Layer | undefined
  /** Keys that are known not to exist. */
  readonly #absent = new Set<string>()
  readonly #undoLog: { table: Table<unknown>; key: string; before: Cell | undefined }[] = []

  constructor(records: QueueRecords) {
    this.#records = records
  }

  /** Rows that changed since the last `freeze`. */
  get count(): number {
    return this.#active.cells.size
  }

  /** Estimated memory of those rows. */
  get bytes(): number {
    return this.#active.bytes
  }

  get<Row>(table: Table<Row>, key: string): Row | undefined {
    const fullKey = table.prefix + key
    const cell = this.#active.cells.get(fullKey) ?? this.#frozen?.cells.get(fullKey)
    if (cell !== undefined) return cell.row as Row | undefined
    const bytes = this.#records.get(fullKey)
    if (bytes !== undefined) return table.decode(withoutChecksum(bytes))
    if (this.#absent.size > absentMax) this.#absent.clear()
    this.#absent.add(fullKey)
    return undefined
  }

  put<Row>(table: Table<Row>, key: string, row: Row): void {
    const isNew = this.#absent.delete(table.prefix + key) || table.isInsertOnly
    this.#set(table, key, row, isNew)
  }

  remove(table: Table<unknown>, key: string): void {
    this.#set(table, key, undefined, false)
  }

  #set(table: Table<unknown>, key: string, row: unknown, isNew: boolean): void {
    const before = this.#active.set(table, key, row, isNew)
    this.#undoLog.push({ table, key, before })
  }

  /** Makes the changes so far final. */
  keep(): void {
    this.#undoLog.length = 0
  }

  /** Takes back the changes since the last `keep`. */
  undo(): void {
    for (const { table, key, before } of this.#undoLog.splice(0).reverse()) {
      this.#active.restore(table, key, before)
    }
    this.#absent.clear()
  }

  keys(table: Table<unknown>, start: string, from: string, max: number): readonly string[] {
    assert(!unsorted.has(table), 'a table that is scanned is sorted')
    const { prefix } = table
    const found: string[] = []
    const stored = new StoredKeyCursor(this.#records, prefix + start, max)
    const layers = [this.#active, this.#frozen]
    let at = prefix + (from > start ? from : start)
    while (found.length < max) {
      let next = stored.next(at)
      for (const layer of layers) {
        const key = layer?.sorted.get(prefix)?.next(at)
        if (key !== undefined && (next === undefined || key < next)) next = key
      }
      if (next?.startsWith(prefix + start) !== true) return found
      const cell = this.#active.cells.get(next) ?? this.#frozen?.cells.get(next)
      if (cell === undefined || cell.row !== undefined) found.push(next.slice(1))
      // The next possible key: no key has a character below the space.
      at = `${next} `
    }
    return found
  }

  /** Returns the changes to be written; they stay readable meanwhile. */
  freeze(): RecordWrite {
    assert(this.#frozen === undefined, 'one layer at a time is written')
    this.#frozen = this.#active
    this.#active = new Layer()
    this.keep()
    return this.frozen()
  }

  /** Returns the frozen changes again, for a retry. */
  frozen(): RecordWrite {
    const removed: string[] = []
    const put: [string, Uint8Array][] = []
    for (const [key, { row }] of this.#frozen?.cells ?? []) {
      if (row === undefined) removed.push(key)
      else put.push([key, encodeRow(key, row)])
    }
    return { removed, put }
  }

  /** The CRC-32 of each row in memory; undefined if it is deleted. */
  checksums(): Map<string, number | undefined> {
    const checksums = new Map<string, number | undefined>()
    for (const [key, { row }] of [...(this.#frozen?.cells ?? []), ...this.#active.cells]) {
      checksums.set(key, row === undefined ? undefined : crcOfValue(encodeRow(key, row)))
    }
    return checksums
  }

  /** Drops the frozen layer, which is now durable. */
  dropFrozen(): void {
    this.#frozen = undefined
  }
}

/** Iterates over the keys on disk, reading a few at a time. */
class StoredKeyCursor {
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

function encodeRow(key: string, row: unknown): Uint8Array {
  return encodeWithChecksum(writer, to => byPrefix.get(key[0] as string)?.encode(row, to))
}

function contentBytesOf(row: unknown): number {
  const { head, body } = (row ?? {}) as { head?: Uint8Array; body?: Uint8Array }
  return (head?.length ?? 0) + (body?.length ?? 0)
}
