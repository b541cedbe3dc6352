import { mebibyte } from '../../base/parse/size.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { Rows } from '../types.ts'
import { after, readUint, uint32 } from './encoding.ts'
import { Abort } from './failure.ts'
import type { Span } from './spans.ts'
import { LongWork, type WorkLimits } from './work.ts'

export type Row = readonly [Bytes, Bytes]

/** A part of a sequence, which is counted from the sequence's end if it is reversed. */
export interface Window {
  readonly isReverse: boolean
  readonly offset: number
  readonly count: number
}

/** Makes an item of a row, whose key comes without its first `cut` bytes. */
export interface RowReader<T> {
  readonly cut: number
  read(key: Bytes, value: Bytes): T
}

/** A row travels in one log entry, of at most 8 MiB. Only the entry of a stream can be larger. */
const rowBytesMax = 7.5 * mebibyte
const mostTrackedRows = 100_000
const mostPageRows = 100_000
const mostSkippedAtOnce = 1024
/** A node publishes the messages of a request in one step. */
const mostMessageBytes = 5 * mebibyte
/** What a row or message adds to a log entry beside its content. */
const effectOverhead = 16

/** The rows as one request sees them. It ends a request that reads or writes too much. */
export class Store {
  private readonly rows: Rows
  private readonly limits: WorkLimits
  private steps = 0
  private readBytes = 0
  private writtenRows = 0
  private writtenBytes = 0
  private messageBytes = 0
  /** A row that is written again counts once. Small requests are spared this bookkeeping. */
  private writtenSizes: Map<Bytes, number> | undefined

  constructor(rows: Rows, limits: WorkLimits) {
    this.rows = rows
    this.limits = limits
  }

  private tooMuch(what: string): never {
    if (this.limits.isTrial) throw new LongWork()
    const advice = 'Nothing was changed. Work in smaller parts, with SCAN, COUNT or LIMIT'
    throw new Abort(`ERR the request ${what}. ${advice}`)
  }

  /** Counts work. A step is about the cost of reading one row. */
  charge(steps: number, bytes = 0): void {
    const { limits } = this
    this.steps += steps
    this.readBytes += bytes
    if (this.steps > limits.steps) this.tooMuch(`visits more than ${limits.steps} rows`)
    if (this.readBytes > limits.readBytes) this.tooMuch(`reads more than ${limits.readBytes} bytes`)
    limits.onWork?.(steps, Math.max(0, bytes))
  }

  /** Bytes that were read and are not kept cost time, but no memory. */
  release(bytes: number): void {
    this.charge(bytes / 1024, -bytes)
  }

  private chargeWrite(key: Bytes, valueBytes: number): void {
    const { writtenRows, writtenBytes } = this.limits
    const size = key.length + valueBytes + effectOverhead
    if (this.writtenBytes > mebibyte / 4) {
      this.writtenSizes ??= new Map()
      this.writtenBytes -= this.writtenSizes.get(key) ?? 0
      if (this.writtenSizes.size < mostTrackedRows || this.writtenSizes.has(key))
        this.writtenSizes.set(key, size)
    }
    this.writtenBytes += size
    if (++this.writtenRows > writtenRows) this.tooMuch(`writes more than ${writtenRows} rows`)
    if (this.writtenBytes > writtenBytes) this.tooMuch(`writes more than ${writtenBytes} bytes`)
    this.limits.onWork?.(1, size)
  }

  chargeMessage(bytes: number): void {
    this.messageBytes += bytes + effectOverhead
    if (this.messageBytes > mostMessageBytes) {
      this.tooMuch(`publishes more than ${mostMessageBytes} bytes`)
    }
  }

  get(key: Bytes): Bytes | undefined {
    const value = this.rows.get(key)
    this.charge(1, value?.length)
    return value
  }

  put(key: Bytes, value: Bytes): void {
    this.chargeWrite(key, value.length)
    if (value.length > rowBytesMax) this.tooMuch(`writes an entry of over ${rowBytesMax} bytes`)
    this.rows.put(key, value)
  }

  delete(key: Bytes): void {
    this.chargeWrite(key, 0)
    this.rows.delete(key)
  }

  /** The rows under `prefix` with `start <= key < end`. All keys are without the prefix. */
  *range(prefix: Bytes, start = '', end?: Bytes, isReverse = false): Generator<Row> {
    if (end !== undefined && start >= end) return
    const last = end === undefined ? after(prefix) : prefix + end
    const cursor = this.rows.range(prefix + start, last, isReverse, prefix.length)
    while (cursor.next()) {
      const { key, value } = cursor
      this.charge(1, prefix.length + key.length + value.length)
      yield [key, value]
    }
  }

  /**
   * Like `range`, but faster for many rows: it passes `offset` rows unread, and adds up to `count`
   * to `items`. Returns how many rows it has passed or added.
   */
  collect<T>(prefix: Bytes, span: Span, window: Window, reader: RowReader<T>, items: T[]): number {
    const { isReverse, offset, count } = window
    const cut = prefix.length + reader.cut
    const cursor = this.rows.range(prefix + span.start, prefix + span.end, isReverse, cut)
    let rows = 0
    while (rows < offset) {
      const skipped = cursor.skip(Math.min(offset - rows, mostSkippedAtOnce))
      if (skipped === 0) return rows
      this.charge(skipped)
      rows += skipped
    }
    for (; rows < offset + count && cursor.next(); rows++) {
      const { key, value } = cursor
      this.charge(1, cut + key.length + value.length)
      items.push(reader.read(key, value))
    }
    return rows
  }

  /**
   * Deletes the rows under `prefix` until a budget of rows is spent, where large rows cost more.
   * Returns the rest of the budget, which is positive only if no row is left.
   */
  deleteRange(prefix: Bytes, budget: number): number {
    const keys: Bytes[] = []
    let left = budget
    for (const [key, value] of this.range(prefix)) {
      keys.push(key)
      left -= 1 + (value.length >> 12)
      if (left <= 0) break
    }
    for (const key of keys) this.delete(prefix + key)
    return left
  }

  /** Whether work that can wait should be left to a later request. */
  get isBusy(): boolean {
    return this.writtenBytes > mebibyte || this.readBytes > 16 * mebibyte
  }

  /** Whether much more work would get the request refused. A trial would only run again. */
  get isNearLimit(): boolean {
    const { limits } = this
    const counts = ['steps', 'readBytes', 'writtenRows', 'writtenBytes'] as const
    return !limits.isTrial && counts.some(count => this[count] > 0.8 * limits[count])
  }

  /** A page of rows whose keys begin with a hash. Rows of one hash stay on one page. */
  page(prefix: Bytes, cursor: number, count: number): { cursor: number; rows: Row[] } {
    const rows: Row[] = []
    if (cursor >= 2 ** 32) return { cursor: 0, rows }
    let previous = -1
    let bytes = 0
    for (const row of this.range(prefix, uint32(cursor))) {
      const hash = readUint(row[0], 0, 4)
      const isFull = rows.length >= Math.min(count, mostPageRows) || bytes > 16 * mebibyte
      if (isFull && hash !== previous) return { cursor: hash, rows }
      previous = hash
      bytes += row[1].length
      rows.push(row)
    }
    return { cursor: 0, rows }
  }

  /** Some row of those whose keys begin with a hash, for a `chance` between 0 and 1. */
  pick(prefix: Bytes, chance: number, accepts = (_row: Row) => true): Row | undefined {
    const start = uint32(Math.floor(chance * 2 ** 32))
    return this.range(prefix, start).find(accepts) ?? this.range(prefix, '', start).find(accepts)
  }
}

/** Up to `count` items after the first `offset`. It reads no item beyond them. */
export function take<T>(items: Iterable<T>, count: number, offset = 0): T[] {
  const taken: T[] = []
  if (count <= 0) return taken
  let skipped = 0
  for (const item of items) {
    if (skipped < offset) skipped++
    else taken.push(item)
    if (taken.length >= count) break
  }
  return taken
}
