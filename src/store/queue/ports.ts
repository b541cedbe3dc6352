/** The queue's storage interface, which the simulation replaces. */
import type { FndError } from '../../base/errors.ts'

/** A transactional key-value store with ASCII keys: LMDB (lmdb.ts). */
export interface QueueRecords {
  /** Whether some records are damaged, or have not been verified yet. */
  readonly isSuspect?: boolean
  /** Verifies the checksum. Throws `FndError` `data-damaged`. */
  get(key: string): Uint8Array | undefined
  /** Up to `max` keys with the prefix `start`, ascending from `from`. */
  keys(from: string, start: string, max: number): readonly string[]
  /**
   * Writes one transaction, and calls `done` in a later turn once it is durable; until then reads
   * may see the old or the new records. After `FndError` `disk-full` none of it was stored. After
   * any other error nothing more may be written. One write at a time.
   */
  write(change: RecordWrite, done: (error: FndError | undefined) => void): void
  /** Must not be called during a write. */
  close(): Promise<void>
}

export interface RecordWrite {
  readonly removed: readonly string[]
  readonly put: readonly (readonly [string, Uint8Array])[]
}
