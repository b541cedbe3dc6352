/** Follows a member's role, leader and term, and reports changes and heartbeat gaps. */
import type { MemberOptions } from './member-options.ts'
import type { CoreStatus } from './types.ts'

type Leadership = Pick<CoreStatus, 'role' | 'lead' | 'term'>
type WatchParts = Pick<MemberOptions, 'scheduler' | 'observer'>

export class LeaderWatch {
  readonly #parts: WatchParts
  readonly #onDeposed: () => void
  #last: Leadership = { role: 'follower', lead: 0, term: 0 }
  #deposedMs = 0
  #heardMs = 0

  constructor(parts: WatchParts, onDeposed: () => void) {
    this.#parts = parts
    this.#onDeposed = onDeposed
  }

  get term(): number {
    return this.#last.term
  }

  /** The time since this member last lost leadership. */
  get deposedForMs(): number {
    return this.#parts.scheduler.monotonicMs() - this.#deposedMs
  }

  /** Begins to measure the gap to the leader's next message. */
  start(): void {
    this.#heardMs = this.#parts.scheduler.monotonicMs()
  }

  /** A message of the leader has arrived. */
  heard(): void {
    const sinceMs = this.#heardMs
    this.start()
    this.#parts.observer.heartbeatGap(this.#heardMs - sinceMs)
  }

  /** Returns whether anything has changed. */
  note({ role, lead, term }: Leadership, isOnlyVoter: boolean): boolean {
    const before = this.#last
    if (role === before.role && lead === before.lead && term === before.term) return false
    this.#last = { role, lead, term }
    const { observer, scheduler } = this.#parts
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
