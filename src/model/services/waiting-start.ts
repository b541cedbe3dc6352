/** What the nodes and the command line both know of a start that has not ended yet. Pure. */

/**
 * `started`: the service listens or has settled, and has had a moment to become ready.
 * `stalled`: the start takes so long that it may be waiting for one of its own clients.
 */
export const startStages = ['starting', 'started', 'stalled'] as const
export type StartStage = (typeof startStages)[number]

/** How far a server must have come before its client starts. */
export type Milestone = 'started' | 'stalled' | 'ready'

/** A start that takes longer than this reports what it is waiting for. */
export const quietStartMs = 8000

/** `upstream` has the stages of the servers for which the server may itself be waiting. */
export function hasReached(
  milestone: Milestone,
  stage: StartStage,
  upstream: readonly StartStage[],
): boolean {
  if (milestone === 'stalled') return [stage, ...upstream].includes('stalled')
  return milestone === 'started' && stage !== 'starting'
}

/** A reason after the first is reported only if it lasts for this many polls. */
const lastingPolls = 3

/** Chooses which reasons for one service's slow start are reported. */
export class ReasonFilter {
  readonly #polls = new Map<string, number>()

  /** Takes the result of one poll. Each reason passes at most once. */
  passes(reason: string, ageMs: number): boolean {
    if (ageMs < quietStartMs) return false
    const polls = this.#polls.size === 0 ? lastingPolls : (this.#polls.get(reason) ?? 0) + 1
    this.#polls.set(reason, polls)
    return polls === lastingPolls
  }
}
