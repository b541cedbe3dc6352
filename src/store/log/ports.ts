/**
 * The log's storage interfaces. Everything is synchronous or takes a callback, so that a
 * simulation can decide what happens when (test/sim).
 */
import type { FndError } from '../../base/errors.ts'
import type { LogKey } from './records.ts'

/** A transactional key-value store: LMDB (lmdb.ts). */
export interface LogRecords {
  /** Throws `StartError` when it cannot be read. */
  get(key: LogKey): Uint8Array | undefined
  /** Keys of all segments, ascending. Throws `StartError` when they cannot be read. */
  segmentKeys(): Iterable<readonly [first: number, last: number]>
  /**
   * Writes one transaction, and calls `done` in a later turn once it is durable; until then reads
   * see the old records. After `FndError` `disk-full` none of it was stored. After any other error
   * nothing more may be written. One write at a time.
   */
  write(change: RecordChange, done: (error: FndError | undefined) => void): void
  /** Must not be called during a write. */
  close(): Promise<void>
}

export interface RecordChange {
  readonly removed: readonly LogKey[]
  readonly put: readonly (readonly [LogKey, Uint8Array])[]
}

/** The two preallocated files of the journal (journal-files.ts). */
export interface JournalFiles {
  /** Size of each file. */
  readonly fileBytes: number
  /** The contents of both files. Throws `StartError`. */
  read(): readonly Uint8Array[]
  /** Allocates a buffer suitable for `write`. */
  memory(length: number): Uint8Array
  /**
   * Writes whole sectors at byte offset `at`, and calls `done` in a later turn once they are
   * durable. After an error the file's contents are unknown. One write at a time.
   */
  write(file: 0 | 1, sectors: Uint8Array, at: number, done: WriteCallback): void
  /** Makes the current contents durable. */
  flush(): void
  /** Must not be called during a write. */
  close(): void
}

export type WriteCallback = (error: Error | undefined) => void
