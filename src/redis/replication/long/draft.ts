/**
 * The rows as a long request sees them. Its changes lie in a SQLite table in memory, which keeps
 * them in order, and takes a small part of what the objects of an `Overlay` would.
 */
import { Database } from 'bun:sqlite'
import { assert } from '../../../base/errors.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { forEachEffect } from '../../../store/redis/entry.ts'
import type { RowCursor, Rows } from '../../types.ts'
import { MergedRanges } from '../rows/ranges.ts'
import type { StoredRows } from '../rows/stored-runs.ts'

interface Change {
  readonly key: Bytes
  /** Null marks a deleted row, and 0 a long value. */
  readonly value: Bytes | null | 0
}

export interface DraftPorts {
  readonly stored: StoredRows
  /** Is called every few thousand steps or few MiB. It may throw to end the request. */
  readonly checkpoint?: (() => void) | undefined
}

/** SQLite reads a whole long row to compare its key, so longer values stay out of the table. */
const valueBytesMax = 2048
const stepsPerCheckpoint = 4096
const bytesPerStep = 1024
/** A range steps over this many deleted rows before an index is worth its memory. */
const unindexedDeletionsMax = 1000

/** Bytes are stored as text, since UTF-8 keeps their order and needs no buffer for each. */
function openTable() {
  const db = new Database(':memory:')
  db.run(`PRAGMA page_size = 16384; PRAGMA journal_mode = OFF; PRAGMA temp_store = MEMORY; BEGIN;
    CREATE TABLE changes (key TEXT PRIMARY KEY, is_own INTEGER, value) WITHOUT ROWID`)
  const live = 'SELECT key FROM changes WHERE value IS NOT NULL AND key >= ? AND key < ?'
  return {
    db,
    get: db.query<Pick<Change, 'value'>, [Bytes]>('SELECT value FROM changes WHERE key = ?'),
    put: db.query<never, [Bytes, boolean, Change['value']]>(
      'REPLACE INTO changes VALUES (?, ?, ?)',
    ),
    first: db.query<Pick<Change, 'key'>, [Bytes, Bytes]>(`${live} ORDER BY key LIMIT 1`),
    last: db.query<Pick<Change, 'key'>, [Bytes, Bytes]>(`${live} ORDER BY key DESC LIMIT 1`),
    own: db.query<Change, []>('SELECT key, value FROM changes WHERE is_own ORDER BY key'),
  }
}

export class Draft implements Rows, Disposable {
  /** Counts the request's changes. */
  mark = 0
  readonly #ports: DraftPorts
  readonly #table = openTable()
  readonly #ranges: MergedRanges
  readonly #longValues = new Map<Bytes, Bytes>()
  #steps = 0
  #deletions = 0
  #isIndexed = false
  /** Most rows are read twice in succession. */
  #lastKey: Bytes | undefined
  #lastValue: Bytes | undefined

  /** `effects` are earlier changes that may not be on disk. */
  constructor(ports: DraftPorts, effects: Bytes) {
    const { first, last } = this.#table
    this.#ports = ports
    this.#ranges = new MergedRanges(ports.stored, {
      liveKeys: {
        first: (start, end, isReverse) => {
          const found = (isReverse ? last : first).get(start, end)
          return found === null ? undefined : { keys: [found.key], from: 0, to: 1 }
        },
      },
      hasDeletions: () => this.#deletions > 0,
      isDeleted: key => {
        this.countWork(1, 0)
        return this.#table.get.get(key)?.value === null
      },
      liveValue: key => this.get(key) as Bytes,
    })
    forEachEffect(effects, (key, value) => this.#change(key, value, false))
  }

  get(key: Bytes): Bytes | undefined {
    if (key === this.#lastKey) return this.#lastValue
    this.countWork(1, 0)
    const change = this.#table.get.get(key)
    this.#lastValue =
      change === null ? this.#ports.stored.get(key) : this.#valueOf(key, change.value)
    this.#lastKey = key
    return this.#lastValue
  }

  put(key: Bytes, value: Bytes): void {
    this.#change(key, value, true)
  }

  delete(key: Bytes): void {
    this.#change(key, undefined, true)
  }

  range(start: Bytes, end: Bytes, isReverse?: boolean, cut?: number): RowCursor {
    if (!this.#isIndexed && this.#deletions > unindexedDeletionsMax) {
      this.#table.db.run('CREATE INDEX live ON changes (key) WHERE value IS NOT NULL')
      this.#isIndexed = true
    }
    return this.#ranges.range(start, end, isReverse, cut)
  }

  /** Ends the request without changes. No row may be read afterwards. */
  undo(mark: number): void {
    assert(mark === 0, 'a long request is undone as a whole')
    this.mark = 0
  }

  /** The request's last change of each row, in the order of the keys. */
  *changes(): Generator<readonly [Bytes, Bytes | undefined]> {
    if (this.mark === 0) return
    for (const { key, value } of this.#table.own.iterate()) {
      const bytes = this.#valueOf(key, value)
      this.countWork(1, bytes?.length ?? 0)
      yield [key, bytes]
    }
  }

  readonly countWork = (steps: number, bytes: number): void => {
    this.#steps += steps + bytes / bytesPerStep
    if (this.#steps < stepsPerCheckpoint) return
    this.#steps = 0
    this.#ports.checkpoint?.()
  };

  [Symbol.dispose](): void {
    this.#table.db.close()
  }

  #valueOf(key: Bytes, value: Change['value']): Bytes | undefined {
    return value === 0 ? this.#longValues.get(key) : (value ?? undefined)
  }

  #change(key: Bytes, value: Bytes | undefined, isOwn: boolean): void {
    const isLong = value !== undefined && value.length > valueBytesMax
    if (isLong) this.#longValues.set(key, value)
    else this.#longValues.delete(key)
    this.#table.put.run(key, isOwn, isLong ? 0 : (value ?? null))
    this.#lastKey = undefined
    if (isOwn) this.mark += 1
    if (value === undefined) this.#deletions += 1
  }
}
