/** When a volume whose snapshots follow its writes takes the next one. Pure. */

import { defaultIntervalMs } from './timing.ts'

export interface SnapshotCost {
  readonly pauseMs: number
  /** The time from the first scan until the snapshot was recorded. */
  readonly durationMs: number
  readonly copiedBytes: number
  /** The volume's size limit. */
  readonly limitBytes: number
}

export const frequentIntervalMsMin = 1000
/** Pauses take 1 % of the time, so that they hardly show in the 99th percentile of requests. */
const waitPerPause = 100
const waitPerDuration = 3
/** With a snapshot this often, less than 5 s are lost, which is worth a higher cost. */
const preferredPeriodMsMax = 3000
const tolerablePauseMs = 75
const waitPerLongPause = 120
/** Waiting after a shorter snapshot would seldom save work: the next one has more to copy. */
const tolerableDurationMs = 2000
/** Checks that find no change take at most half a percent of the time in the long run. */
const waitPerCheck = 200
/** Those checks slow down gradually, because a volume that has just changed may change again. */
const waitPerIdleMs = 0.25

/** The wait that a snapshot of this cost calls for. */
export function intervalAfterMs(cost: SnapshotCost): number {
  const { pauseMs, durationMs, copiedBytes, limitBytes } = cost
  const cheapMs = Math.max(waitPerPause * pauseMs, waitPerDuration * durationMs)
  return Math.max(
    frequentIntervalMsMin,
    Math.min(cheapMs, preferredPeriodMsMax - durationMs),
    waitPerLongPause * (pauseMs - tolerablePauseMs),
    waitPerDuration * (durationMs - tolerableDurationMs),
    // The snapshots of a minute add no more to the disks than a single one could.
    (defaultIntervalMs * copiedBytes) / limitBytes,
  )
}

/** All times are on the monotonic clock. */
export class Pace {
  /** The waits that the last two snapshots called for. The shorter counts, to ignore a stall. */
  #intervalsMs: readonly [number, number] = [frequentIntervalMsMin, frequentIntervalMsMin]
  #takenMs = -Infinity
  #postponedUntilMs = -Infinity
  #idleSinceMs: number | undefined

  get intervalMs(): number {
    return Math.min(...this.#intervalsMs)
  }

  /** Whether the last snapshot or check found no change. */
  get isIdle(): boolean {
    return this.#idleSinceMs !== undefined
  }

  /** Infinity if snapshots cost so much that the usual interval applies. */
  get dueMs(): number {
    if (this.intervalMs >= defaultIntervalMs) return Infinity
    return Math.max(this.#takenMs + this.intervalMs, this.#postponedUntilMs)
  }

  noteSnapshot(nowMs: number, cost: SnapshotCost): void {
    this.#intervalsMs = [this.#intervalsMs[1], intervalAfterMs(cost)]
    this.#takenMs = nowMs
  }

  /** Gives the next snapshot the shortest wait, after which its cost decides again. */
  tryAgainSoon(nowMs: number): void {
    this.#intervalsMs = [frequentIntervalMsMin, this.#intervalsMs[1]]
    this.#takenMs = nowMs
    this.#postponedUntilMs = -Infinity
  }

  noteNoChange(nowMs: number, checkMs: number): void {
    this.#idleSinceMs ??= nowMs
    const waitMs = Math.min(waitPerIdleMs * (nowMs - this.#idleSinceMs), waitPerCheck * checkMs)
    this.#postponedUntilMs = nowMs + Math.max(frequentIntervalMsMin, waitMs)
  }

  /** Ends the slow checks, because files have changed or the next change will be reported. */
  endIdling(): void {
    if (this.isIdle) this.#postponedUntilMs = -Infinity
    this.#idleSinceMs = undefined
  }

  postponeUntil(untilMs: number): void {
    this.#postponedUntilMs = Math.max(this.#postponedUntilMs, untilMs)
  }
}
