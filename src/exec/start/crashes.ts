/** Counts the crashes of one version of a web process or a worker on this node. Pure. */

/** A run that is shorter than this counts as having ended early. */
export const stableMs = 30_000
/** Crashes that are further apart are not a loop. */
const crashGapMsMax = 300_000

/** Failures that belong together, with the reason of the last one. */
export interface Series {
  readonly count: number
  readonly reason: string
  readonly firstMs: number
  readonly lastMs: number
}

/** A run that has ended without being asked to, or a start of a worker that has failed. */
export interface Crash {
  readonly reason: string
  readonly ranMs: number
  /** False for exit code 0. */
  readonly isFailure: boolean
}

export function extend(series: Series | undefined, reason: string, nowMs: number): Series {
  const { count = 0, firstMs = nowMs } = series ?? {}
  return { count: count + 1, reason, firstMs, lastMs: nowMs }
}

export class CrashTracker {
  #series: Series | undefined
  #lastRanMs = 0

  record({ reason, ranMs, isFailure }: Crash, nowMs: number): void {
    const isEarly = ranMs < stableMs
    // Some programs limit their own lifetime, and rely on being restarted.
    const isPlanned = !isEarly && !isFailure
    this.#series = extend(isPlanned ? undefined : this.#recent(nowMs), reason, nowMs)
    this.#lastRanMs = ranMs
  }

  /** Records that fnd has stopped a run of this length. A stable run ends the series. */
  recordStop(ranMs: number): void {
    if (this.#isStable(ranMs)) this.#series = undefined
  }

  /** The recent crashes, unless all present runs, given by their lengths, have become stable. */
  current(upMs: readonly number[], nowMs: number): Series | undefined {
    const hasRecovered = upMs.length > 0 && upMs.every(ms => this.#isStable(ms))
    return hasRecovered ? undefined : this.#recent(nowMs)
  }

  /** A run is stable once it has lasted well past the point at which the last one crashed. */
  #isStable(upMs: number): boolean {
    return upMs >= Math.max(stableMs, 2 * this.#lastRanMs)
  }

  #recent(nowMs: number): Series | undefined {
    const series = this.#series
    return series && nowMs - series.lastMs < crashGapMsMax ? series : undefined
  }
}
