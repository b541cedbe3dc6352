/**
 * Decides what becomes of an instance that fails a health check. If all instances of a service
 * fail, the cause is usually elsewhere, such as in their database, and stopping them would only
 * take down the pages that still work. So an instance is replaced only if another one passes, or if
 * it serves nothing anyway.
 */
import type { CheckKind, CheckOwner } from './liveness.ts'

export interface FailedChecksDeps {
  readonly kind: CheckKind
  readonly owner: CheckOwner | undefined
  note(text: string): void
}

/** An instance that keeps serving is checked at least this often, to end that state soon. */
const failingIntervalMsMax = 5000

export class FailedChecks {
  readonly #deps: FailedChecksDeps
  /** When the first of the present failures in a row ended. */
  #sinceMs: number | undefined
  #hasOtherPassed = false
  #isKept = false

  constructor(deps: FailedChecksDeps) {
    this.#deps = deps
  }

  intervalMsOf(usualMs: number): number {
    return this.#isKept ? Math.min(usualMs, failingIntervalMsMax) : usualMs
  }

  /**
   * Another instance must pass between two failures of this one. An earlier pass may be from before
   * an outage of the database, and a later one from after it.
   */
  async beforeCheck(): Promise<void> {
    const { kind, owner } = this.#deps
    if (this.#sinceMs === undefined || owner === undefined) return
    this.#hasOtherPassed = (await owner.lastPassOfServiceMs(kind)) > this.#sinceMs
  }

  recordPass(startedMs: number): void {
    const { kind, owner, note } = this.#deps
    owner?.recordCheck(kind, startedMs)
    if (this.#isKept) {
      owner?.keepServing(kind, undefined)
      note('the instance passes its health check again')
    }
    this.#sinceMs = undefined
    this.#hasOtherPassed = false
    this.#isKept = false
  }

  recordFailure(endedMs: number): void {
    this.#deps.owner?.recordCheck(this.#deps.kind, -Infinity)
    this.#sinceMs ??= endedMs
  }

  /** Called for each failure from the last allowed one on. Returns whether the instance stays. */
  async keeps(reason: string, stillServes: () => Promise<boolean>): Promise<boolean> {
    const { kind, owner, note } = this.#deps
    if (owner === undefined || this.#hasOtherPassed || !(await stillServes())) return false
    if (this.#isKept) return true
    this.#isKept = true
    owner.keepServing(kind, reason)
    note(`${reason}; the instance keeps serving, because no other one passes its health check`)
    return true
  }
}
