/** What the pauses of a volume mean for its next snapshot, and when that one is late. Pure. */

const minuteMs = 60_000
export const defaultIntervalMs = minuteMs
/** The manual promises a warning when more than this is at risk without `snapshot_every`. */
export const atRiskMsMax = 2 * minuteMs
/** Keeps the pauses under 1 % of the time. */
const restPerPause = 120
/** A gigabyte is read within about a second, so a longer pause has another cause than the size. */
const restMsPerGib = 2 * minuteMs
const restMsMax = 60 * minuteMs
const longPauseMs = 1000

/** The time without periodic snapshots, from the last two pauses. A lone stall is ignored. */
export function restAfterMs(pausesMs: readonly [number, number], bytes: number): number {
  const limitMs = Math.min(restMsMax, (restMsPerGib * bytes) / 2 ** 30)
  return Math.min(restPerPause * Math.min(...pausesMs), limitMs)
}

/** An owner who has made long pauses rare with `snapshot_every` needs no further advice. */
export function deservesWarning(pauseMs: number, chosenIntervalMs = 0): boolean {
  return pauseMs > longPauseMs && chosenIntervalMs < Math.min(restPerPause * pauseMs, restMsMax)
}

/** A rare snapshot has more to copy, and so gets more time before it counts as overdue. */
export function graceMsOf(intervalMs: number): number {
  return Math.min(30 * minuteMs, Math.max(atRiskMsMax, intervalMs / 4))
}
