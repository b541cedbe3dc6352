/** Detects synchronous calls on this node, which have priority over queued ones. */

const idleTicksMin = 4

export class CallerWatch {
  readonly #callCount: () => number
  #lastCount = 0
  #idleTicks = Number.POSITIVE_INFINITY

  /** `callCount` returns the number of synchronous calls that have arrived so far. */
  constructor(callCount: () => number) {
    this.#callCount = callCount
  }

  /** Whether a synchronous call arrived in the last few ticks. */
  get hasCallers(): boolean {
    return this.#idleTicks < idleTicksMin || this.#callCount() !== this.#lastCount
  }

  tick(): void {
    const count = this.#callCount()
    this.#idleTicks = count === this.#lastCount ? this.#idleTicks + 1 : 0
    this.#lastCount = count
  }
}
