/**
 * Linearizable reads (thesis 6.4): get a confirmed read index, then wait until it is applied.
 * All reads of one pass of the driver share one request to the core.
 */
import type { ReadState } from './core/types.ts'

/** `stamp` is from the leader's `Member.readStamp`. */
export type ReadDone = (isConfirmed: boolean, stamp?: number) => void

interface WaitingRead {
  readonly index: number
  readonly done: ReadDone
}

export class PendingReads {
  /** Reads that were not passed to the core yet. */
  #unsent: ReadDone[] = []
  readonly #requested = new Map<number, readonly ReadDone[]>()
  /** Reads that wait for an index to be applied. */
  #waiting: WaitingRead[] = []

  get hasUnsent(): boolean {
    return this.#unsent.length > 0
  }

  add(done: ReadDone): void {
    this.#unsent.push(done)
  }

  /** `read` is the core's id for the unsent reads, or undefined if no leader is known. */
  markRequested(read: number | undefined): void {
    const callbacks = this.#unsent
    this.#unsent = []
    if (read === undefined) for (const done of callbacks) done(false)
    else this.#requested.set(read, callbacks)
  }

  handleReadStates(states: readonly ReadState[], appliedIndex: number): void {
    for (const { read, index, stamp } of states) {
      const callbacks = this.#requested.get(read) ?? []
      this.#requested.delete(read)
      const finish = (isConfirmed: boolean): void => {
        for (const done of callbacks) done(isConfirmed, stamp)
      }
      if (index === undefined) finish(false)
      else this.waitFor(index, appliedIndex, finish)
    }
  }

  waitFor(index: number, appliedIndex: number, done: ReadDone): void {
    if (index <= appliedIndex) done(true)
    else this.#waiting.push({ index, done })
  }

  handleApplied(appliedIndex: number): void {
    if (this.#waiting.length > 0) this.#release(appliedIndex)
  }

  #release(appliedIndex: number): void {
    const reached = this.#waiting.filter(({ index }) => index <= appliedIndex)
    if (reached.length === 0) return
    this.#waiting = this.#waiting.filter(({ index }) => index > appliedIndex)
    for (const { done } of reached) done(true)
  }

  failAll(): void {
    const callbacks = [...this.#unsent, ...[...this.#requested.values()].flat()]
    const waiting = this.#waiting
    this.#unsent = []
    this.#requested.clear()
    this.#waiting = []
    for (const done of callbacks) done(false)
    for (const { done } of waiting) done(false)
  }
}
