/** Records that an untried version has started, which makes it a target for rollbacks. */
import { FndError } from '../base/errors.ts'
import { contain, unitOfRoute } from '../base/faults.ts'
import { sleep } from '../base/time/wait.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnRoute } from '../store/state/state.ts'

const retryMs = 1000

export class FirstStarts {
  readonly #cluster: ClusterParts
  readonly #isUp: (route: FnRoute) => boolean
  readonly #pending = new Set<string>()

  /** `isUp` tells whether this node has a ready instance of the version that serves. */
  constructor(cluster: ClusterParts, isUp: (route: FnRoute) => boolean) {
    this.#cluster = cluster
    this.#isUp = isUp
  }

  /** Call it when an instance is ready and when the route changes, since either may be first. */
  check(fnId: string): void {
    const route = this.#cluster.store.routes.fnById(fnId)
    if (route === undefined || this.#pending.has(fnId)) return
    contain(unitOfRoute('recording a first start', route), async () => {
      if (this.#cluster.state.untriedVersion(fnId) === undefined) return
      this.#pending.add(fnId)
      try {
        while (!(await this.#tryRecord(fnId))) await sleep(this.#cluster.clock, retryMs)
      } finally {
        this.#pending.delete(fnId)
      }
    })
  }

  /** Resolves with false if the cluster takes no changes now. */
  async #tryRecord(fnId: string): Promise<boolean> {
    const { store, state } = this.#cluster
    const route = store.routes.fnById(fnId)
    if (route === undefined || !this.#isUp(route)) return true
    const version = route.rollout?.previous.version ?? state.currentVersion(route.fn).number
    if (version !== state.untriedVersion(fnId)) return true
    try {
      return (await state.propose({ type: 'version.started', fnId, version })).ok
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      return false
    }
  }
}
