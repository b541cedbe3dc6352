/**
 * Holds back a start until the versions that it must not overlap with have exited. That also covers
 * the return of the old version after a failed rollout.
 */

import { FndError } from '../base/errors.ts'
import { contain, unitOfRoute } from '../base/faults.ts'
import { joinOrRun } from '../base/serial.ts'
import * as is from '../base/shape.ts'
import { sleep } from '../base/time/wait.ts'
import { inHead } from '../cluster/link/formats.ts'
import { type GatherResult, PeerMethod } from '../cluster/link/peer-method.ts'
import { isLostFor } from '../cluster/lost-nodes.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import { isolatedKey } from '../exec/instances/isolated.ts'
import type { ExecParts } from '../exec/parts.ts'
import { reusesContainerOf } from '../exec/policy.ts'
import { stopsFirst, withoutRollout } from '../model/deploys/rollout.ts'
import type { FnRoute } from '../store/state/state.ts'

const isRequest = is.object({ fnId: is.text, index: is.count })

const stopMethod = new PeerMethod('rollouts.stop-replaced', {
  request: inHead(isRequest),
  response: inHead(is.object({ running: is.count })),
})

const pollMs = 50

export class Predecessors {
  readonly #cluster: ClusterParts
  readonly #exec: () => ExecParts
  readonly #gather: (
    request: is.Infer<typeof isRequest>,
  ) => Promise<GatherResult<{ readonly running: number }>>
  /** By the key of the spec. */
  readonly #evictions = new Map<string, Promise<void>>()

  constructor(cluster: ClusterParts, exec: () => ExecParts) {
    this.#cluster = cluster
    this.#exec = exec
    this.#gather = stopMethod.share(cluster, async ({ fnId, index }) => {
      await cluster.readBarrier.atLeast(index)
      const route = cluster.store.routes.fnById(fnId)
      return { running: route === undefined ? 0 : this.#stopReplaced(route) }
    })
  }

  /** Rejects with `FndError` if the start is cancelled. */
  async waitFor(spec: FnSpec, signal: AbortSignal): Promise<void> {
    const { clock } = this.#cluster
    const startMs = clock.monotonicMs()
    while (await this.#mustWait(spec, clock.monotonicMs() - startMs)) {
      await sleep(clock, pollMs)
      if (signal.aborted) throw new FndError('init-failed', { detail: 'the start was cancelled' })
    }
  }

  async #mustWait(spec: FnSpec, waitedMs: number): Promise<boolean> {
    const { fnId, key } = spec
    const { store, readBarrier, peers } = this.#cluster
    const route = store.routes.fnById(fnId)
    if (route === undefined) return false
    if (!stopsFirst(route.fn)) {
      const { listening } = this.#exec().docker.driver
      return this.#replacedOf(route).some(
        one => one.key !== key && (listening.isPortless(one) || reusesContainerOf(spec, one)),
      )
    }
    const { responses, missing } = await this.#gather({ fnId, index: readBarrier.appliedIndex })
    if (responses.some(({ value }) => value.running > 0)) return true
    const isUnknown = peers.states().some(one => one.isConnected && missing.includes(one.id))
    return isUnknown && !isLostFor('rollouts', waitedMs)
  }

  /** An open stream would otherwise prolong the pause by its whole timeout. */
  #stopReplaced(route: FnRoute): number {
    const replaced = this.#replacedOf(route)
    for (const { key } of replaced) {
      const evict = (): Promise<void> =>
        this.#exec().runner.evict(one => one.key === key, 'its service stops before it is replaced')
      contain(unitOfRoute('rollout', route), () => joinOrRun(this.#evictions, key, evict))
    }
    return replaced.length
  }

  /** The specs of this node's instances that neither serve nor are being rolled out. */
  #replacedOf(route: FnRoute): FnSpec[] {
    const { runner, invocations, specs } = this.#exec()
    const { key } = invocations.specOf(route)
    const wanted = [key, isolatedKey(key)]
    if (route.rollout && !route.rollout.failure) wanted.push(specs.of(withoutRollout(route)).key)
    return runner.pool
      .runningSpecs()
      .filter(one => (one.routeId ?? one.fnId) === route.fn.id && !wanted.includes(one.key))
  }
}
