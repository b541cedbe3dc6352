/**
 * A write-back cache over the rows on disk. Changes collect in the active layer, which is frozen
 * and replaced by a new one while it is written. A short-lived row is never written, and reads see
 * all layers merged.
 */

import { assert } from '../../base/errors.ts'
import { SortedKeys } from '../../base/sorted-keys.ts'
import { ifIntact } from '../damage/damage.ts'
import { crcOfValue } from '../disk/checksums.ts'
import { ByteWriter } from './bytes.ts'
import { encodeWithChecksum, withoutChecksum } from './checksum.ts'
import type { QueueRecords, RecordWrite } from './ports.ts'
import type { QueueRows, Table } from './rows.ts'

interface Cell {
  /** Undefined marks a deleted row (a tombstone). */
  readonly row: unknown
  /** No lower layer has such a row. */
  readonly isNew: boolean
}

const storedKeysMin = 16
const writer = new ByteWriter()
const absentMax = 1000
const recentMax = 512
/** Approximate memory of a row besides its contents. */
const cellBytes = 300

/** The changes to one table. Its keys lack the prefix, so a lookup builds no string. */
class Layer {
  readonly cells = new Map<string, Cell>()
  /** Built by the first scan. Most layers are written before anything scans them. */
  #sorted: SortedKeys | undefined

  /** Replaces the key's cell `before`. Undefined stands for no cell. */
  replace(key: string, before: Cell | undefined, cell: Cell | undefined): void {
    if (cell !== undefined) {
      this.cells.set(key, cell)
      if (before === undefined) this.#sorted?.add(key)
    } else if (this.cells.delete(key)) this.#sorted?.remove(key)
  }

  /** The first key at or after `key`. */
  next(key: string): string | undefined {
    if (this.#sorted === undefined) {
      this.#sorted = new SortedKeys()
      for (const one of this.cells.keys()) this.#sorted.add(one)
    }
    return this.#sorted.next(key)
  }
}

class CachedTable {
  active = new Layer()
  frozen: Layer | undefined
  /** Keys that are known not to exist. */
  readonly absent = new Set<string>()
  /** Rows that were read from the disk since its last write. A call's row is read four times. */
  readonly recent = new Map<string, unknown>()
  /**
   * The disk has no key from this one on, which spares the search for each new id. The first miss
   * after a write finds out; it is null if that key had others behind it.
   */
  storedEnd: string | null | undefined
  /**
   * No row with the prefix `start` comes before `key`. Queues are consumed from the front, so each
   * scan would otherwise step again over all removed rows that are still on the disk.
   */
  front: { readonly start: string; readonly key: string } | undefined

  cellOf(key: string): Cell | undefined {
    return this.active.cells.get(key) ?? this.frozen?.cells.get(key)
  }
}

export class WriteBackCache implements QueueRows {
  readonly #records: QueueRecords
  readonly #tables = new Map<Table<unknown>, CachedTable>()
  readonly #undoLog: { layer: Layer; key: string; before: Cell | undefined }[] = []
  #bytes = 0
  #isFrozen = false

  constructor(records: QueueRecords) {
    this.#records = records
  }

  /** Rows that changed since the last `freeze`. */
  get count(): number {
    let count = 0
    for (const { active } of this.#tables.values()) count += active.cells.size
    return count
  }

  /** Estimated memory of those rows. */
  get bytes(): number {
    return this.#bytes
  }

  get<Row>(table: Table<Row>, key: string): Row | undefined {
    const cached = this.#cached(table)
    const cell = cached.cellOf(key)
    if (cell !== undefined) return cell.row as Row | undefined
    const row = this.#stored(table, cached, key)
    if (row !== undefined) return row
    if (cached.absent.size > absentMax) cached.absent.clear()
    cached.absent.add(key)
    return undefined
  }

  #stored<Row>(table: Table<Row>, cached: CachedTable, key: string): Row | undefined {
    const records = this.#records
    const { recent, storedEnd } = cached
    // In a file that may be damaged, each read must be checked.
    const isTrusted = records.isSuspect !== true
    if (isTrusted) {
      if (typeof storedEnd === 'string' && key >= storedEnd) return undefined
      const known = recent.get(key)
      if (known !== undefined) return known as Row
    }
    const { prefix } = table
    const bytes = records.get(prefix + key)
    if (bytes === undefined) {
      if (isTrusted && storedEnd === undefined)
        cached.storedEnd = this.#isBehindStored(prefix, key) ? key : null
      return undefined
    }
    const row = table.decode(withoutChecksum(bytes))
    if (recent.size >= recentMax) recent.clear()
    if (!table.isInsertOnly) recent.set(key, row)
    return row
  }

  #isBehindStored(prefix: string, key: string): boolean {
    const [next] = this.#records.keys(prefix + key, '', 1)
    if (next === undefined) return true
    // A damaged key of this table could look like the first of another.
    return !next.startsWith(prefix) && ifIntact(() => this.#records.get(next)) !== undefined
  }

  put<Row>(table: Table<Row>, key: string, row: Row): void {
    const cached = this.#cached(table)
    const { active, absent, front } = cached
    if (front !== undefined && key < front.key && key >= front.start) cached.front = undefined
    this.#bytes += table.contentBytes?.(row) ?? 0
    this.#set(active, key, row, table.isInsertOnly || absent.delete(key))
  }

  remove(table: Table<unknown>, key: string): void {
    this.#set(this.#cached(table).active, key, undefined, false)
  }

  #cached(table: Table<unknown>): CachedTable {
    let cached = this.#tables.get(table)
    if (cached === undefined) {
      cached = new CachedTable()
      this.#tables.set(table, cached)
    }
    return cached
  }

  #set(layer: Layer, key: string, row: unknown, isAbsent: boolean): void {
    const before = layer.cells.get(key)
    const isNew = before?.isNew ?? isAbsent
    if (before === undefined) this.#bytes += cellBytes
    layer.replace(key, before, row === undefined && isNew ? undefined : { row, isNew })
    this.#undoLog.push({ layer, key, before })
  }

  /** Makes the changes so far final. */
  keep(): void {
    this.#undoLog.length = 0
  }

  /** Takes back the changes since the last `keep`. */
  undo(): void {
    for (const { layer, key, before } of this.#undoLog.splice(0).reverse()) {
      layer.replace(key, layer.cells.get(key), before)
    }
    for (const cached of this.#tables.values()) {
      cached.absent.clear()
      cached.front = undefined
    }
  }

  keys(table: Table<unknown>, start: string, from: string, max: number): readonly string[] {
    if (from > start) return this.#scan(table, start, from, max)
    const cached = this.#cached(table)
    const found = this.#scan(
      table,
      start,
      cached.front?.start === start ? cached.front.key : start,
      max,
    )
    if (found[0] !== undefined) cached.front = { start, key: found[0] }
    return found
  }

  #scan(table: Table<unknown>, start: string, from: string, max: number): readonly string[] {
    const cached = this.#cached(table)
    const found: string[] = []
    const stored = new StoredKeyCursor(this.#records, table.prefix, start, max)
    const layers = [cached.active, cached.frozen]
    let at = from
    while (found.length < max) {
      let next = stored.next(at)
      for (const layer of layers) {
        const key = layer?.next(at)
        if (key !== undefined && (next === undefined || key < next)) next = key
      }
      if (next?.startsWith(start) !== true) return found
      const cell = cached.cellOf(next)
      if (cell === undefined || cell.row !== undefined) found.push(next)
      // The next possible key: no key has a character below the space.
      at = `${next} `
    }
    return found
  }

  /** Returns the changes to be written; they stay readable meanwhile. */
  freeze(): RecordWrite {
    assert(!this.#isFrozen, 'one layer at a time is written')
    this.#isFrozen = true
    this.#bytes = 0
    for (const cached of this.#tables.values()) {
      cached.frozen = cached.active
      cached.active = new Layer()
    }
    this.keep()
    return this.frozen()
  }

  /** Returns the frozen changes again, for a retry. */
  frozen(): RecordWrite {
    const removed: string[] = []
    const put: [string, Uint8Array][] = []
    for (const [table, { frozen }] of this.#tables) {
      frozen?.cells.forEach(({ row }, key) => {
        if (row === undefined) removed.push(table.prefix + key)
        else put.push([table.prefix + key, encodeRow(table, row)])
      })
    }
    return { removed, put }
  }

  /** The CRC-32 of each row in memory; undefined if it is deleted. */
  checksums(): Map<string, number | undefined> {
    const checksums = new Map<string, number | undefined>()
    for (const [table, { active, frozen }] of this.#tables) {
      for (const [key, { row }] of [...(frozen?.cells ?? []), ...active.cells]) {
        const checksum = row === undefined ? undefined : crcOfValue(encodeRow(table, row))
        checksums.set(table.prefix + key, checksum)
      }
    }
    return checksums
  }

  /** Drops the frozen layer, which is now durable. */
  dropFrozen(): void {
    this.#isFrozen = false
    for (const cached of this.#tables.values()) {
      cached.frozen = undefined
      cached.storedEnd = undefined
      cached.recent.clear()
    }
  }
}

/** Iterates over the keys on disk, reading a few at a time. */
class StoredKeyCursor {
  readonly #records: QueueRecords
  readonly #prefix: string
  readonly #start: string
  readonly #count: number
  #keys: readonly string[] = []
  #at = 0
  #isAtEnd = false

  constructor(records: QueueRecords, prefix: string, start: string, count: number) {
    this.#records = records
    this.#prefix = prefix
    this.#start = prefix + start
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
      const stored = this.#records.keys(this.#prefix + key, this.#start, this.#count)
      this.#keys = stored.map(one => one.slice(1))
      this.#at = 0
      this.#isAtEnd = this.#keys.length < this.#count
    }
  }
}

function encodeRow(table: Table<unknown>, row: unknown): Uint8Array {
  return encodeWithChecksum(writer, to => table.encode(row, to))
}
