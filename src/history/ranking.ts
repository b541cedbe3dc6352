/** Orders functions by how much they need an operator. Pure. */
import type { Backlog } from './backlogs.ts'
import { type Figures, percentileMs } from './figures.ts'

export interface Activity {
  readonly figures: Figures
  /** The number of errors that came from versions which no longer get calls. */
  readonly withdrawnErrors: number
  readonly backlog: Backlog
  /** The number of queued calls that are running now. */
  readonly running: number
  readonly isPaused: boolean
}

export interface Rank {
  readonly problem: 'failing' | 'behind' | 'paused' | undefined
  /** From 0 to 1. */
  readonly severity: number
  readonly slowMs: number
}

/** A queue whose calls start sooner than this is keeping up. */
const behindFromMs = 10_000
/** A queue that is this far behind is as bad as a function whose every call fails. */
const worstBehindMs = 300_000

export function rankOf({ figures, withdrawnErrors, backlog, running, isPaused }: Activity): Rank {
  const { calls, errors, queueFailures } = figures
  // The last attempt of a failed queued call is usually among the errors too.
  const failures = Math.max(errors, queueFailures) - withdrawnErrors
  // The extra call puts many failures before a single one.
  const failing = failures / (Math.max(calls, failures) + 1)
  // The oldest call may be a long job that is running, with none waiting behind it.
  const isBehind = backlog.oldestMs >= behindFromMs && backlog.depth > running
  const behind = isBehind ? Math.min(1, backlog.oldestMs / worstBehindMs) : 0
  const slowMs = percentileMs(figures, 0.95) ?? 0
  if (failing > 0 && (failing >= behind || isPaused))
    return { problem: 'failing', severity: failing, slowMs }
  // An operator chose to pause it, so it follows the real problems.
  if (isPaused && backlog.depth > 0)
    return { problem: 'paused', severity: Number.MIN_VALUE, slowMs }
  return { problem: isBehind ? 'behind' : undefined, severity: behind, slowMs }
}

export function worstFirst(a: Rank, b: Rank): number {
  return b.severity - a.severity || b.slowMs - a.slowMs
}
