/**
 * Log compaction. Entries are removed once the state machine has made them durable, except for a
 * trailing window for members that were briefly down. The flush runs in the background and the
 * removal is part of the next write, so neither delays a response or a heartbeat.
 */

import { StartError } from '../base/errors.ts'
import { mebibyte } from '../base/parse/size.ts'
import type { LogCache } from './cache.ts'
import type { Entry } from './core/types.ts'
import type { MemberLimits } from './member-options.ts'
import type { LogStore, Scheduler, StateMachine } from './ports.ts'
import { SizeWindow } from './window.ts'

type CompactionLimits = Pick<
  MemberLimits,
  | 'trailingMax'
  | 'trailingBytesMax'
  | 'flushEveryMax'
  | 'flushEveryBytes'
  | 'checkedAtStart'
  | 'checkedPieceBytes'
>

export interface LogCompactorOptions {
  readonly log: LogStore
  readonly machine: StateMachine
  readonly scheduler: Scheduler
  readonly limits: CompactionLimits
  /** A record is corrupt, or the flush failed. */
  readonly onFail: (error: Error) => void
}

/** While a snapshot is being sent, the entries after it are retained, up to this many windows. */
const heldWindows = 8

export class LogCompactor {
  readonly #log: LogStore
  readonly #machine: StateMachine
  readonly #scheduler: Scheduler
  readonly #limits: CompactionLimits
  readonly #onFail: (error: Error) => void
  /** Sizes of the entries that must still be kept. */
  #window = new SizeWindow(1)
  #droppableIndex = 0
  #isFlushing = false
  /** How often a snapshot has replaced the log. */
  #resets = 0
  /** Nothing is compacted until the whole log has been verified once. */
  #isVerified = false
  #isClosed = false
  /** The index of the snapshot being sent to each peer. */
  readonly #held = new Map<number, number>()

  constructor(options: LogCompactorOptions) {
    this.#log = options.log
    this.#machine = options.machine
    this.#scheduler = options.scheduler
    this.#limits = options.limits
    this.#onFail = options.onFail
  }

  /** Entries up to this index may be removed with the next write. */
  get droppableIndex(): number {
    return this.#droppableIndex
  }

  /** Loads the newest and all unapplied entries into `cache`. Throws `StartError`. */
  open(cache: LogCache): void {
    const log = this.#log
    const applied = this.#machine.appliedIndex
    if (applied > log.lastIndex) {
      throw new StartError(
        `The state is at entry ${applied}, but the log ends at ${log.lastIndex}: the log lost ` +
          'entries or belongs to another data directory. Restore both from the same backup.',
      )
    }
    if (applied < log.firstIndex - 1) {
      throw new StartError(
        `The state is at entry ${applied}, but the log begins at ${log.firstIndex}: the entries ` +
          'in between are missing. Restore the data directory from a backup.',
      )
    }
    const fromIndex = Math.max(
      log.firstIndex,
      Math.min(applied + 1, log.lastIndex - this.#limits.checkedAtStart),
    )
    this.#window = new SizeWindow(fromIndex)
    for (let index = fromIndex; index <= log.lastIndex;) {
      const entries = log.read(index, mebibyte)
      cache.append(entries)
      for (const entry of entries) this.#window.push(entry.bytes.length)
      index += entries.length
    }
    this.#verify(log.firstIndex, fromIndex, [])
  }

  /**
   * Verifies the applied entries that `open` skipped, in chunks between other work. Lagging members
   * may need them, so a corrupt one is fatal, but the check does not delay startup.
   */
  #verify(index: number, endIndex: number, sizes: number[]): void {
    if (this.#isClosed) return
    if (this.#window.firstIndex !== endIndex) {
      // A snapshot has replaced the log in the meantime.
      this.#isVerified = true
      return
    }
    if (index >= endIndex) {
      this.#window.prepend(sizes)
      this.#isVerified = true
      return
    }
    this.#scheduler.after(1, () => {
      if (this.#isClosed || this.#window.firstIndex !== endIndex)
        return this.#verify(0, endIndex, [])
      let next = index
      try {
        for (const entry of this.#log.read(index, this.#limits.checkedPieceBytes)) {
          if (entry.index < endIndex) sizes.push(entry.bytes.length)
          next = entry.index + 1
        }
      } catch (error) {
        return this.#onFail(error as Error)
      }
      this.#verify(next, endIndex, sizes)
    })
  }

  /** Records entries that are now durable. */
  append(entries: readonly Entry[]): void {
    const [first] = entries
    if (first !== undefined) this.#window.dropFrom(first.index)
    for (const entry of entries) this.#window.push(entry.bytes.length)
    if (this.#isVerified) this.#window.dropBelow(this.#log.firstIndex)
  }

  /** Records that a snapshot at `index` replaced the log. */
  reset(index: number): void {
    this.#window = new SizeWindow(index + 1)
    this.#droppableIndex = 0
    this.#resets += 1
    this.#isVerified = true
  }

  /** Retains the entries after `index`, which `peer` needs once it has installed its snapshot. */
  hold(peer: number, index: number): void {
    this.#held.set(peer, index)
  }

  release(peer: number): void {
    this.#held.delete(peer)
  }

  heldPeers(): Iterable<number> {
    return this.#held.keys()
  }

  /** Flushes the state machine if due: after a batch's responses, and one flush at a time. */
  maybeFlush(): void {
    const { trailingMax, trailingBytesMax, flushEveryMax, flushEveryBytes } = this.#limits
    const isDue =
      this.#window.count > trailingMax + flushEveryMax ||
      this.#window.bytes > trailingBytesMax + flushEveryBytes
    if (!isDue || !this.#isVerified || this.#isFlushing) return
    if (this.#compactableIndex() < this.#window.firstIndex) return
    this.#isFlushing = true
    this.#scheduler.soon(() => {
      if (!this.#isClosed) this.#flush()
    })
  }

  #flush(): void {
    const resets = this.#resets
    this.#machine.flush((error, durableIndex) => {
      this.#isFlushing = false
      if (this.#isClosed) return
      if (error !== undefined) return this.#onFail(error)
      // A snapshot replaced the log during the flush.
      if (resets !== this.#resets) return
      // Uses the current window, since its last entries may have been replaced during the flush.
      this.#droppableIndex = Math.min(this.#compactableIndex(), durableIndex)
      // The log removes entries later and by whole segments; the next flush must not depend on
      // when.
      this.#window.dropBelow(this.#droppableIndex + 1)
    }, this.#compactableIndex())
  }

  #compactableIndex(): number {
    const { trailingMax, trailingBytesMax } = this.#limits
    const outside = this.#window.lastIndexOutside(trailingMax, trailingBytesMax)
    const heldIndex = Math.min(...this.#held.values(), Number.POSITIVE_INFINITY)
    if (heldIndex >= outside) return outside
    const [capMax, capBytesMax] = [trailingMax * heldWindows, trailingBytesMax * heldWindows]
    return Math.max(heldIndex, this.#window.lastIndexOutside(capMax, capBytesMax))
  }

  close(): void {
    this.#isClosed = true
  }
}
