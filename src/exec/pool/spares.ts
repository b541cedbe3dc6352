/**
 * While all instances of a service fail their health check, they keep serving, and one spare at a
 * time tries to start beside them. Pure.
 */
import { backoffMs } from '../../base/time/backoff.ts'

/** No visitor waits for a spare, and its start may be costly, so the pauses are long. */
const pauseMs = { first: 5000, max: 60_000 }

export class Spares<I> {
  /** The instances that fail their health check, and still take calls. */
  readonly failing = new Set<I>()
  /** The last spare that was started, until it has failed or taken over. */
  current: I | undefined
  #failedStarts = 0
  #dueMs = 0

  /** When the next spare may start. */
  get dueMs(): number {
    return this.#dueMs
  }

  /** `usable` counts the instances that take calls or are starting, including the failing ones. */
  isDue(usable: number, nowMs: number): boolean {
    return this.failing.size > 0 && usable === this.failing.size && nowMs >= this.#dueMs
  }

  recordFailedStart(nowMs: number): void {
    if (this.failing.size === 0) return
    this.#failedStarts += 1
    this.#dueMs = nowMs + backoffMs(this.#failedStarts, pauseMs.first, pauseMs.max)
  }

  /** The instance passes again, or takes no more calls. */
  forget(instance: I): void {
    if (instance === this.current) this.current = undefined
    if (!this.failing.delete(instance) || this.failing.size > 0) return
    this.current = undefined
    this.#failedStarts = 0
    this.#dueMs = 0
  }
}
