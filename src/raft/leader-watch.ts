/** Tracks a member's role, leader and term, and reports changes and heartbeat gaps. */

import type { CoreStatus } from './core/types.ts'
import type { MemberOptions } from './member-options.ts'

type Leadership = Pick<CoreStatus, 'role' | 'lead' | 'term'>
type LeaderWatchDeps = Pick<MemberOptions, 'scheduler' | 'observer'>

export class LeaderWatch {
  readonly #deps: LeaderWatchDeps
  readonly #onDeposed: () => void
  #last: Leadership = { role: 'follower', lead: 0, term: 0 }
  #deposedMs = 0
  #lastContactMs = 0

  constructor(deps: LeaderWatchDeps, onDeposed: () => void) {
    this.#deps = deps
    this.#onDeposed = onDeposed
  }

  get term(): number {
    return this.#last.term
  }

  /** The time since this member last lost leadership. */
  get deposedForMs(): number {
    return this.#deps.scheduler.monotonicMs() - this.#deposedMs
  }

  /** Begins to measure the gap to the leader's next message. */
  start(): void {
    this.#lastContactMs = this.#deps.scheduler.monotonicMs()
  }

  /** Records a message from the leader. */
  recordContact(): void {
    const sinceMs = this.#lastContactMs
    this.start()
    this.#deps.observer.heartbeatGap(this.#lastContactMs - sinceMs)
  }

  /** Returns whether anything has changed. */
  update({ role, lead, term }: Leadership, isOnlyVoter: boolean): boolean {
    const before = this.#last
    if (role === before.role && lead === before.lead && term === before.term) return false
    this.#last = { role, lead, term }
    const { observer, scheduler } = this.#deps
    if (lead !== before.lead) this.start()
    if (before.role === 'leader' && role !== 'leader') {
      this.#deposedMs = scheduler.monotonicMs()
      this.#onDeposed()
    }
    // A sole voter campaigns without a timeout.
    if (role === 'pre-candidate' && !isOnlyVoter) observer.electionTimeout(term)
    observer.leaderChanged(role, lead, term)
    return true
  }
}
