/**
 * Writes changed rows to the Redis file, and lets others copy the file only while it is whole. A
 * write may take several transactions, so the file is in one of these states:
 *
 * - Whole: all rows reflect the file's position, and a copy can begin. A write waits until each
 *   copy has its own view of the file.
 * - Being written: some rows are newer than the position. Copies wait until the write has
 *   succeeded, which includes its repeats after a full disk.
 * - Left half written by a crash: some rows are newer than the position, up to an index that the
 *   file records. Copies wait until the log has been replayed and written up to that index.
 */
import type { FndError } from '../../base/errors.ts'
import type { Scheduler } from '../../raft/ports.ts'
import { encodePosition, type RedisPosition } from './position.ts'
import type { RedisRecords, RowChanges } from './records.ts'
import { SlicedWrite } from './sliced-write.ts'

/** Starts a copy of the file, and calls `onBegun` once the copy has its own view. */
export type BeginCopy = (onBegun: () => void) => void

export class FileWriter {
  readonly #scheduler: Scheduler
  readonly #rowsPerSlice: number
  #prepared: SlicedWrite | undefined
  #partialUntil = 0
  readonly #waitingCopies: BeginCopy[] = []
  /** The copies that have no view of the file yet, and the write that waits for them. */
  #copyCount = 0
  #heldWrite: (() => void) | undefined

  constructor(scheduler: Scheduler, rowsPerSlice: number) {
    this.#scheduler = scheduler
    this.#rowsPerSlice = rowsPerSlice
  }

  /** 0 while the file is whole, and otherwise the highest index that a row may reflect. */
  get partialUntil(): number {
    return this.#partialUntil
  }

  get hasWaitingCopies(): boolean {
    return this.#waitingCopies.length > 0
  }

  /** Sets the state of a file that this process has not written. */
  assumePartialUntil(index: number): void {
    this.#partialUntil = index
  }

  /** Prepares the write of the `changes` that take the file from position `from` to `at`. */
  prepare(
    records: RedisRecords,
    changes: RowChanges,
    from: RedisPosition,
    at: RedisPosition,
  ): void {
    const until = Math.max(this.#partialUntil, at.index)
    this.#prepared = new SlicedWrite({
      records,
      scheduler: this.#scheduler,
      changes,
      rowsPerSlice: this.#rowsPerSlice,
      during: encodePosition({ position: from, partialUntil: until }),
      after: encodePosition({ position: at, partialUntil: until > at.index ? until : 0 }),
    })
  }

  /** Runs the prepared write. After an error, another call continues it. */
  write(at: RedisPosition, done: (error: FndError | undefined) => void): void {
    const run = () => {
      // A file that a crash has left half written stays so until the replay is past that write.
      const partialUntil = this.#partialUntil > at.index ? this.#partialUntil : 0
      this.#partialUntil = Math.max(this.#partialUntil, at.index)
      this.#prepared?.run(error => {
        if (error === undefined) this.#partialUntil = partialUntil
        this.serveCopies()
        done(error)
      })
    }
    if (this.#copyCount === 0) run()
    else this.#heldWrite = run
  }

  /** Frees the memory of a write that has become durable. */
  forgetWrite(): void {
    this.#prepared = undefined
  }

  whenWhole(begin: BeginCopy): void {
    this.#waitingCopies.push(begin)
    this.serveCopies()
  }

  /** Begins the waiting copies if the file is whole. */
  serveCopies(): void {
    if (this.#partialUntil > 0) return
    for (const begin of this.#waitingCopies.splice(0)) {
      this.#copyCount += 1
      begin(() => {
        if (--this.#copyCount > 0) return
        const run = this.#heldWrite
        this.#heldWrite = undefined
        run?.()
      })
    }
  }
}
