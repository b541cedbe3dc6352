/** After its start, a node is not ready for the next step of a rolling restart until it is warm. */
import type { ReadyCheck, Warning } from '../model/warnings/health.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { KeptInstances } from './kept.ts'
import { warmingText, warmingWarning } from './warnings.ts'

export class WarmUp {
  readonly #kept: KeptInstances
  #isCurrent = false
  #isWarm = false
  #wasReady = false

  constructor(kept: KeptInstances) {
    this.#kept = kept
  }

  /** Call it regularly, once the node knows all functions and the load of its peers. */
  check(): void {
    this.#isCurrent = true
    this.#isWarm ||= this.#warming().length === 0
  }

  warnings(): Warning[] {
    const routes = this.#warming()
    return routes.length === 0 ? [] : [warmingWarning(routes)]
  }

  /** Counts only what another node serves meanwhile, so that no app keeps all nodes unready. */
  readyCheck(): ReadyCheck {
    const routes = this.#wasReady
      ? []
      : this.#warming().filter(one => this.#kept.isWarmElsewhere(one))
    if (routes.length > 0) {
      return { name: 'warm', ok: false, reason: warmingText(routes), retryAfterS: 1 }
    }
    this.#wasReady = this.#isCurrent
    return { name: 'warm', ok: true }
  }

  #warming(): FnRoute[] {
    return this.#isWarm ? [] : this.#kept.warming()
  }
}
