/**
 * Decides from when a queued call could have run, which is where its wait begins. That is its due
 * time, unless the owner has held its function back since: by a pause, by `--max-running` or by
 * `--max-rate`. More machines would not shorten such a wait. Pure; times are on the wall clock.
 */

export interface Readiness {
  readonly readyMs: number
  /** When the function's limits first let the call through. */
  readonly passedMs: number
}

/** A call that waits this long after its limit has let it through lacks a slot. */
const lackMsMin = 200

export class ReadyTimes {
  /** An earlier leader's holds are unknown, and a paused cluster has no leader of the queue. */
  readonly #leadingSinceMs: number
  /** By function: when its last hold ended. Infinite during a hold. */
  readonly #heldUntilMs = new Map<string, number>()
  /** Functions whose last call lacked a slot. The nodes hold them back, and not their limits. */
  readonly #lacking = new Set<string>()
  /** By call id: the calls that a node has given back without starting them. */
  readonly #returned = new Map<string, Readiness & { readonly fnId: string }>()

  constructor(leadingSinceMs: number) {
    this.#leadingSinceMs = leadingSinceMs
  }

  hold(fnId: string, by: 'pause' | 'rate' | 'running'): void {
    if (by !== 'pause' && this.#lacking.has(fnId)) return
    this.#heldUntilMs.set(fnId, Number.POSITIVE_INFINITY)
    // A call that was given back has passed `--max-running`, but must pass the others again.
    if (by === 'running') return
    for (const [id, call] of this.#returned) if (call.fnId === fnId) this.#returned.delete(id)
  }

  endHold(fnId: string, nowMs: number): void {
    if ((this.#heldUntilMs.get(fnId) ?? 0) > nowMs) this.#heldUntilMs.set(fnId, nowMs)
  }

  /** For a call that is about to be granted. */
  of(fnId: string, id: string, dueMs: number, nowMs: number): Readiness {
    const readyMs = Math.max(dueMs, this.#heldUntilMs.get(fnId) ?? 0, this.#leadingSinceMs)
    return this.#returned.get(id) ?? { readyMs: Math.min(readyMs, nowMs), passedMs: nowMs }
  }

  /** A call has run, after a wait of `waitMs` in all. */
  ran(fnId: string, { readyMs, passedMs }: Readiness, waitMs: number): void {
    if (readyMs + waitMs - passedMs >= lackMsMin) this.#lacking.add(fnId)
    else this.#lacking.delete(fnId)
  }

  giveBack(fnId: string, id: string, { readyMs, passedMs }: Readiness): void {
    this.#returned.set(id, { fnId, readyMs, passedMs })
  }

  forgetCall(id: string): void {
    this.#returned.delete(id)
  }

  /** The function has no unfinished calls. */
  forgetFunction(fnId: string): void {
    this.#heldUntilMs.delete(fnId)
    this.#lacking.delete(fnId)
  }
}
