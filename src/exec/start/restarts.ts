/** Decides whether and when a process that has ended by itself may start again. Pure. */
import { backoffMs } from '../../base/time/backoff.ts'
import { stableMs } from './crashes.ts'

/** The delay doubles from `firstMs` to `maxMs`, until a run has lasted for `resetAfterMs`. */
interface RestartDelays {
  readonly firstMs: number
  readonly maxMs: number
  readonly resetAfterMs: number
  /** Whether the first exit after a run of `resetAfterMs` has no delay. */
  readonly isPromptAfterReset: boolean
}

/** Visitors wait for an instance, so its delays are short. */
const delays = {
  instance: { firstMs: 100, maxMs: 5000, resetAfterMs: 5000, isPromptAfterReset: true },
  worker: { firstMs: 500, maxMs: 60_000, resetAfterMs: stableMs, isPromptAfterReset: false },
} as const satisfies Record<string, RestartDelays>

export type RestartPolicy = 'always' | 'on-failure'

/** Follows one version of a function's instances, or of a worker. */
export class RestartTracker {
  readonly #delays: RestartDelays
  #failedStarts = 0
  #exits = 0
  #finished = 0
  #retryAtMs = 0
  #restartAtMs = 0

  constructor(purpose: keyof typeof delays) {
    this.#delays = delays[purpose]
  }

  get hasFailedToStart(): boolean {
    return this.#failedStarts > 0
  }

  /** When fnd may start the process again if no call waits for it. */
  get dueMs(): number {
    return Math.max(this.#retryAtMs, this.#restartAtMs)
  }

  /** Whether not even a call may start the process, because a start has just failed. */
  isBackingOff(nowMs: number): boolean {
    return nowMs < this.#retryAtMs
  }

  /** Returns whether a process that has done its work is finished, and so is not replaced. */
  recordCompletion(policy: RestartPolicy | undefined): boolean {
    if (policy !== 'on-failure') return false
    this.#finished += 1
    return true
  }

  /** How many processes stay off. A change of the policy to `always` brings them back. */
  finishedUnder(policy: RestartPolicy | undefined): number {
    return policy === 'on-failure' ? this.#finished : 0
  }

  /** Starts that fail together count as one failure. */
  recordFailedStart(nowMs: number): void {
    if (this.isBackingOff(nowMs)) return
    this.#failedStarts += 1
    this.#retryAtMs = nowMs + this.#delayMsAfter(this.#failedStarts)
  }

  recordReady(): void {
    this.#failedStarts = 0
    this.#retryAtMs = 0
  }

  /** A finished call shows that the process works, however short its run is. */
  recordServed(): void {
    this.#exits = 0
  }

  /** Returns the delay that this exit causes. */
  recordExit(ranMs: number, nowMs: number): number {
    if (ranMs >= this.#delays.resetAfterMs) {
      this.#exits = 0
      if (this.#delays.isPromptAfterReset) return 0
    }
    this.#exits += 1
    const delayMs = this.#delayMsAfter(this.#exits)
    this.#restartAtMs = nowMs + delayMs
    return delayMs
  }

  #delayMsAfter(count: number): number {
    return backoffMs(count, this.#delays.firstMs, this.#delays.maxMs)
  }
}
