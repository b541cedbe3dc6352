/** Counts calls that came to this node, by where they ran and why; and what became of tries. */
import type { Why } from './place.ts'

export interface PlacedCount {
  readonly where: 'here' | 'other'
  readonly why: Why
  readonly calls: number
}

export class PlacementStats {
  readonly #here = new Map<Why, number>()
  readonly #other = new Map<Why, number>()
  /** Calls that found a free warm slot here and skipped placement. */
  direct = 0
  /** Calls that other nodes sent here. */
  served = 0
  /** Tries that a node refused, or that were lost, before the call began. */
  refused = 0
  /** Waiting calls that were taken back to run sooner elsewhere. */
  moved = 0
  /** Time between nodes, of all calls that ran on others. */
  wayMs = 0

  count(isHere: boolean, why: Why, wayMs: number): void {
    const counts = isHere ? this.#here : this.#other
    counts.set(why, (counts.get(why) ?? 0) + 1)
    this.wayMs += wayMs
  }

  *placed(): Generator<PlacedCount> {
    const direct = this.direct + (this.#here.get('warm-here') ?? 0)
    yield { where: 'here', why: 'warm-here', calls: direct }
    for (const [why, calls] of this.#here) {
      if (why !== 'warm-here') yield { where: 'here', why, calls }
    }
    for (const [why, calls] of this.#other) yield { where: 'other', why, calls }
  }
}
