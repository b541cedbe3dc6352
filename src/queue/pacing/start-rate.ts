/** Spaces the starts of each function evenly, for `fnd.io/max-rate`. Pure. */

/** Timers are coarse, so starts that are late by this much are made up. A longer gap is a rest. */
const lateMsMax = 200

export class StartRate {
  /** By function, the time for which its last start was planned, and the interval then. */
  readonly #last = new Map<string, { plannedMs: number; readonly intervalMs: number }>()

  /** The earliest time of the function's next start. */
  nextMs(fnId: string, intervalMs: number, nowMs: number): number {
    const last = this.#last.get(fnId)
    if (last === undefined || nowMs - last.plannedMs - intervalMs > lateMsMax) return nowMs
    // Without this, a clock that was set back would stop the function for as long.
    if (last.plannedMs > nowMs + 1000) last.plannedMs = nowMs
    return last.plannedMs + intervalMs
  }

  /** Counts a start, unless it would be more than `earlyMs` too early. */
  tryStart(fnId: string, intervalMs: number, nowMs: number, earlyMs = 0): boolean {
    const plannedMs = this.nextMs(fnId, intervalMs, nowMs)
    if (plannedMs > nowMs + earlyMs) return false
    this.#last.set(fnId, { plannedMs, intervalMs })
    return true
  }

  /** Takes back a start that was counted but did not happen. */
  refund(fnId: string): void {
    const last = this.#last.get(fnId)
    if (last !== undefined) last.plannedMs -= last.intervalMs
  }

  forget(fnId: string): void {
    this.#last.delete(fnId)
  }
}
