import type { TimerClock } from '../../base/time/clock.ts'

/** Lets parties wait for each other once. It opens at most `waitMsMax` after the first arrives. */
export class Barrier {
  readonly #clock: TimerClock
  readonly #missing: Set<string>
  readonly #waitMsMax: number
  readonly #opened = Promise.withResolvers<ReadonlySet<string>>()
  #cancelTimer: (() => void) | undefined

  constructor(clock: TimerClock, parties: readonly string[], waitMsMax: number) {
    this.#clock = clock
    this.#missing = new Set(parties)
    this.#waitMsMax = waitMsMax
  }

  /** Resolves when the barrier is open, with the parties that were too late for it. */
  arrive(party: string): Promise<ReadonlySet<string>> {
    this.#cancelTimer ??= this.#clock.after(this.#waitMsMax, () => this.#open())
    this.leave(party)
    return this.#opened.promise
  }

  /** Tells the barrier not to wait for this party. */
  leave(party: string): void {
    this.#missing.delete(party)
    if (this.#missing.size === 0) this.#open()
  }

  #open(): void {
    this.#cancelTimer?.()
    this.#opened.resolve(new Set(this.#missing))
  }
}
