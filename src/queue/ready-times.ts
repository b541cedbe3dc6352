/**
 * Decides from when a queued call could have run, which is where its wait begins. That is its due
 * time, unless the owner has held its function back since: by a pause, by `--max-running` or by
 * `--max-rate`. More machines would not shorten such a wait. Pure; times are on the wall clock.
 */

/** A call that a node has given back without starting it. */
interface Returned {
  readonly fnId: string
  readonly readyMs: number
}

export class ReadyTimes {
  /** An earlier leader's holds are unknown, and a paused cluster has no leader of the queue. */
  readonly #leadingSinceMs: number
  /** By function: when its last hold ended. Infinite during a hold. */
  readonly #heldUntilMs = new Map<string, number>()
  /** By call id. `--max-running` has let these through already. */
  readonly #returned = new Map<string, Returned>()

  constructor(leadingSinceMs: number) {
    this.#leadingSinceMs = leadingSinceMs
  }

  hold(fnId: string): void {
    this.#heldUntilMs.set(fnId, Number.POSITIVE_INFINITY)
  }

  /** A pause and a rate also hold the calls that were given back. */
  holdAll(fnId: string): void {
    this.hold(fnId)
    for (const [id, call] of this.#returned) if (call.fnId === fnId) this.#returned.delete(id)
  }

  endHold(fnId: string, nowMs: number): void {
    if ((this.#heldUntilMs.get(fnId) ?? 0) > nowMs) this.#heldUntilMs.set(fnId, nowMs)
  }

  of(fnId: string, id: string, dueMs: number): number {
    const heldUntilMs = this.#heldUntilMs.get(fnId) ?? 0
    return this.#returned.get(id)?.readyMs ?? Math.max(dueMs, heldUntilMs, this.#leadingSinceMs)
  }

  giveBack(fnId: string, id: string, readyMs: number): void {
    this.#returned.set(id, { fnId, readyMs })
  }

  forgetCall(id: string): void {
    this.#returned.delete(id)
  }

  /** The function has no unfinished calls. */
  forgetFunction(fnId: string): void {
    this.#heldUntilMs.delete(fnId)
  }
}
