/**
 * Decides when a state machine writes its changes. Its rows on disk reflect some log index; later
 * changes are in memory, and are replayed from the log at startup. So no response waits for a
 * flush, and thousands of changes share one transaction, which a thread writes in the background.
 */
import { assert, FndError } from '../../base/errors.ts'
import type { Scheduler } from '../../raft/ports.ts'

export interface WriteBackLimits {
  /** A write starts once memory holds this many rows, bytes or entries. */
  readonly rowsMax: number
  readonly bytesMax: number
  readonly entriesMax: number
  /** Applying stalls when memory holds this multiple of those limits. */
  readonly heldFactor: number
  /** Retry delay after the disk was full. */
  readonly retryMs: number
}

const writeBackLimits: WriteBackLimits = {
  rowsMax: 4096,
  bytesMax: 4 * 1024 * 1024,
  entriesMax: 1000,
  heldFactor: 4,
  retryMs: 1000,
}

export interface WriteBackOptions<Position> {
  readonly scheduler: Scheduler
  /** A function is asked again at each write. */
  readonly limits: Partial<WriteBackLimits> | (() => Partial<WriteBackLimits>) | undefined
  readonly initial: Position
  /** The changes since the last write began. */
  readonly changes: () => { readonly count: number; readonly bytes: number }
  /** Writes those changes with the position, or repeats the write that found the disk full. */
  readonly write: (
    at: Position,
    isRetry: boolean,
    done: (error: FndError | undefined) => void,
  ) => void
  readonly onDurable: (at: Position) => void
}

export type FlushCallback = (error: Error | undefined, durableIndex: number) => void

interface FlushWaiter {
  /** The applied index when the request was made. */
  readonly index: number
  readonly done: FlushCallback
}

function limitsFrom(given: WriteBackOptions<never>['limits']): WriteBackLimits {
  return { ...writeBackLimits, ...(typeof given === 'function' ? given() : given) }
}

export class WriteBack<Position extends { readonly index: number }> {
  /** The position of the last applied entry. */
  at: Position
  readonly #options: WriteBackOptions<Position>
  #limits: WriteBackLimits
  #durableIndex: number
  /** The position of the current transaction, or of the one that found the disk full. */
  #writePosition: Position
  #state: 'idle' | 'writing' | 'full' | 'failed' = 'idle'
  #fatalError: Error | undefined
  /** When the disk was full. */
  #fullMs = 0
  #waiting: FlushWaiter[] = []

  constructor(options: WriteBackOptions<Position>) {
    this.#options = options
    this.#limits = limitsFrom(options.limits)
    this.at = options.initial
    this.#writePosition = options.initial
    this.#durableIndex = options.initial.index
  }

  /** Whether the next write is due before the current one has ended. */
  get isBehind(): boolean {
    if (this.#state !== 'writing') return false
    const { count, bytes } = this.#options.changes()
    return count >= this.#limits.rowsMax || bytes >= this.#limits.bytesMax
  }

  /** Continues from a position that is on the disk, with no changes in memory. */
  reset(at: Position): void {
    assert(this.#state !== 'writing', 'records are not replaced during a write')
    if (this.#state === 'full') this.#state = 'idle'
    this.at = at
    this.#durableIndex = at.index
  }

  /** Sets the applied index without applying entries. Durable after the next flush. */
  rebase(index: number): void {
    this.at = { ...this.at, index }
    this.#durableIndex = -1
  }

  /**
   * Throws `FndError` `write-overload` or `disk-full` while too much waits for the disk; any other
   * error is fatal. If it returns, more entries may be applied.
   */
  checkCapacity(): void {
    if (this.#fatalError !== undefined) throw this.#fatalError
    const { rowsMax, bytesMax, heldFactor } = this.#limits
    const { count, bytes } = this.#options.changes()
    if (count < rowsMax * heldFactor && bytes < bytesMax * heldFactor) return
    this.writeIfDue()
    if (this.#state === 'writing') throw new FndError('write-overload')
    if (this.#state === 'full') throw new FndError('disk-full')
  }

  /** Calls `done` in a later turn with the index up to which the changes are durable. */
  flush(done: FlushCallback, neededIndex = Number.POSITIVE_INFINITY): void {
    const { index } = this.at
    const durableIndex = this.#durableIndex
    if (this.#state === 'failed' || index === durableIndex || durableIndex >= neededIndex) {
      return this.#options.scheduler.soon(() => done(this.#fatalError, durableIndex))
    }
    this.#waiting.push({ index, done })
    if (this.#state !== 'writing') this.#write()
  }

  /** Calls `done` once everything applied is durable, retrying for as long as the disk is full. */
  whenDurable(done: (error: Error | undefined) => void): void {
    const { index } = this.at
    this.flush((error, durableIndex) => {
      if (error !== undefined || durableIndex >= index) return done(error)
      this.#options.scheduler.after(this.#limits.retryMs, () => this.whenDurable(done))
    })
  }

  writeIfDue(): void {
    const { rowsMax, bytesMax, entriesMax, retryMs } = this.#limits
    if (this.#state === 'writing' || this.#state === 'failed') return
    const { count, bytes } = this.#options.changes()
    const isDue =
      this.#durableIndex < 0 ||
      count >= rowsMax ||
      bytes >= bytesMax ||
      this.at.index - this.#durableIndex >= entriesMax
    if (!isDue) return
    const isTooSoon =
      this.#state === 'full' && this.#options.scheduler.monotonicMs() - this.#fullMs < retryMs
    if (!isTooSoon) this.#write()
  }

  #write(): void {
    const isRetry = this.#state === 'full'
    const at = isRetry ? this.#writePosition : this.at
    this.#writePosition = at
    this.#state = 'writing'
    this.#limits = limitsFrom(this.#options.limits)
    this.#options.write(at, isRetry, error => this.#handleWriteDone(at, error))
  }

  #handleWriteDone(at: Position, error: FndError | undefined): void {
    if (error === undefined) {
      this.#options.onDurable(at)
      this.#durableIndex = at.index
      this.#state = 'idle'
      this.#notifyWaiters(at.index)
      if (this.#waiting.length > 0 && this.#state === 'idle') this.#write()
      return
    }
    this.#state = error.code === 'disk-full' ? 'full' : 'failed'
    if (this.#state === 'full') this.#fullMs = this.#options.scheduler.monotonicMs()
    else this.#fatalError = error
    this.#notifyWaiters(Number.POSITIVE_INFINITY)
  }

  /** Notifies the waiters whose index is now durable. */
  #notifyWaiters(index: number): void {
    const ready = this.#waiting.filter(waiting => waiting.index <= index)
    this.#waiting = this.#waiting.filter(waiting => waiting.index > index)
    for (const { done } of ready) done(this.#fatalError, this.#durableIndex)
  }
}
