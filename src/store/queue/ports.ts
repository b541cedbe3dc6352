/** The queue's storage interface, which the simulation replaces. */
import type { FndError } from '../../errors.ts'

/** A transactional key-value store with ASCII keys: LMDB (lmdb.ts). */
export interface QueueRecords {
  /** Throws `StartError` when it cannot be read. */
  get(key: string): Uint8Array | undefined
  /** Ascending, from `from` on: those that begin with `start`, at most `max`. */
  keys(from: string, start: string, max: number): readonly string[]
  /**
   * One transaction. `done` is called in a later turn, when it is on the disk; until then records
   * may be read as before or as after it. With `FndError` `disk-full` nothing of it was kept, with
   * any other nothing may be written any more. One at a time.
   */
  write(change: RecordWrite, done: (error: FndError | undefined) => void): void
  /** Must not be called during a write. */
  close(): Promise<void>
}

export interface RecordWrite {
  readonly removed: readonly string[]
  readonly put: readonly (readonly [string, Uint8Array])[]
}
