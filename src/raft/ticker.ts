import type { DriverObserver } from './observer.ts'
import type { Scheduler } from './ports.ts'

export interface TickerOptions {
  readonly scheduler: Scheduler
  readonly observer: DriverObserver
  readonly tickMs: number
  /** Whether ticks are needed now. */
  readonly isNeeded: () => boolean
  /** `count` is at least one. */
  readonly onTicks: (count: number) => void
}

/** A pause counts as at most this many ticks. */
const catchUpTicksMax = 3

/** Converts elapsed time to ticks, compensating for a late timer. */
export class Ticker {
  readonly #options: TickerOptions
  #sinceMs = 0
  #cancel: (() => void) | undefined
  #isStopped = false

  constructor(options: TickerOptions) {
    this.#options = options
  }

  /** Starts the timer, unless it is running or not needed. */
  arm(): void {
    if (this.#cancel !== undefined || this.#isStopped || !this.#options.isNeeded()) return
    this.#sinceMs = this.#options.scheduler.monotonicMs()
    this.#next(this.#options.tickMs)
  }

  stop(): void {
    this.#isStopped = true
    this.#cancel?.()
  }

  #next(delayMs: number): void {
    this.#cancel = this.#options.scheduler.after(delayMs, () => {
      this.#cancel = undefined
      this.#tick()
    })
  }

  #tick(): void {
    const { scheduler, observer, tickMs, onTicks, isNeeded } = this.#options
    const nowMs = scheduler.monotonicMs()
    const passedMs = nowMs - this.#sinceMs
    observer.stall(Math.max(0, passedMs - tickMs))
    const count = Math.min(catchUpTicksMax, Math.max(1, Math.floor(passedMs / tickMs)))
    // A fraction of a tick carries over; the remainder of a long pause does not.
    this.#sinceMs = passedMs < catchUpTicksMax * tickMs ? this.#sinceMs + count * tickMs : nowMs
    onTicks(count)
    if (!this.#isStopped && isNeeded()) this.#next(Math.max(1, this.#sinceMs + tickMs - nowMs))
  }
}
