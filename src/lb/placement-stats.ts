/** Counts the calls that this node received, by where they ran and why. */
import type { PlacementReason } from './placement.ts'

export interface PlacedCount {
  readonly where: 'here' | 'other'
  readonly why: PlacementReason
  readonly calls: number
}

export class PlacementStats {
  readonly #local = new Map<PlacementReason, number>()
  readonly #remote = new Map<PlacementReason, number>()
  /** Calls that found a free local warm slot and skipped placement. */
  direct = 0
  /** Calls that other nodes forwarded to this one. */
  served = 0
  /** Attempts that a node refused, or that were lost, before the call began. */
  refused = 0
  /** Waiting calls that were taken back to run sooner elsewhere. */
  moved = 0
  /** Total forwarding time of the calls that ran on other nodes. */
  wayMs = 0

  count(isLocal: boolean, why: PlacementReason, wayMs: number): void {
    const counts = isLocal ? this.#local : this.#remote
    counts.set(why, (counts.get(why) ?? 0) + 1)
    this.wayMs += wayMs
  }

  *placed(): Generator<PlacedCount> {
    const direct = this.direct + (this.#local.get('warm-here') ?? 0)
    yield { where: 'here', why: 'warm-here', calls: direct }
    for (const [why, calls] of this.#local) {
      if (why !== 'warm-here') yield { where: 'here', why, calls }
    }
    for (const [why, calls] of this.#remote) yield { where: 'other', why, calls }
  }
}
