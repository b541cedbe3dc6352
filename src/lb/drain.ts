/** Tracks draining, for maintenance or shutdown. */

import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { Balancer } from './balancer.ts'

export interface DrainDeps {
  readonly balancer: Pick<Balancer, 'isDraining' | 'isAlone'>
  /** Prewarms this node's functions on the nodes that take over. Never rejects. */
  readonly handOff: () => Promise<void>
  /** Called when the balancer has stopped accepting calls. */
  readonly onDrained: (isStopping: boolean) => void
}

/** For instances that are starting. A slower function gets a cold start when it is called. */
export const handOffTimeoutMs = 30_000

export class Draining {
  readonly #deps: DrainDeps
  #draining: Promise<void> | undefined
  #isStopping = false

  constructor(deps: DrainDeps) {
    this.#deps = deps
  }

  /** True from the beginning of the hand-off. */
  get isLeaving(): boolean {
    return this.#draining !== undefined
  }

  /** Follows the `draining` state of this node's row. */
  setRequested(isRequested: boolean): void {
    if (isRequested) void this.#drain()
    else if (!this.#isStopping) {
      this.#draining = undefined
      this.#deps.balancer.isDraining = false
    }
  }

  /** Unlike an operator's drain, this cannot be undone. */
  stop(): Promise<void> {
    this.#isStopping = true
    return this.#drain()
  }

  #drain(): Promise<void> {
    if (this.#draining === undefined) {
      const draining: Promise<void> = this.#handOff().then(() => {
        // The drain may have been cancelled during the hand-off.
        if (this.#draining !== draining) return
        this.#deps.balancer.isDraining = true
        this.#deps.onDrained(this.#isStopping)
      })
      this.#draining = draining
    }
    return this.#draining
  }

  async #handOff(): Promise<void> {
    if (this.#deps.balancer.isAlone) return
    await withTimeout(systemClock, this.#deps.handOff(), handOffTimeoutMs)
  }
}
