/** Lets a request on any node wait until the homes have applied the wanted files. */

import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import { pollUntil, sleep } from '../../base/time/wait.ts'
import { inBody } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import { isRestartRequest, type RestartRequest } from '../../model/named-volumes/wanted-files.ts'
import type { Fn } from '../../model/objects.ts'
import { replicaGroupOf } from '../../model/services/replica-groups.ts'
import { volumeNameOf } from '../../model/volumes/volume-settings.ts'
import type { Home } from '../home.ts'
import type { NodeVolumes } from '../node-volumes.ts'
import { isOpen, type Waiting } from './reconciler.ts'
import { type ChangedService, isChangedService, isDue, restartServices } from './restarts.ts'

export interface AwaitedFiles {
  /** The services that restart, or have restarted, for the request. */
  readonly restarted: Fn[]
  /** The functions whose volume did not open in time. Members of replica groups are left out. */
  readonly unavailable: { readonly fn: Fn; readonly reason: string }[]
}

/** A node of 0.9.0 sends no `restart`, and restarts the services of the response itself. */
const waitMethod = new PeerMethod('volume.refresh-files', {
  request: inBody(
    is.object({ name: is.text, fnIds: is.array(is.text), restart: is.optional(isRestartRequest) }),
  ),
  response: inBody(is.array(isChangedService)),
  timeoutMs: 900_000,
})

/** How long a volume may take to open, as during an upgrade of its home or a move. */
const openingMsMax = 60_000
const askingMsMax = 10_000
const pollMs = 100
const passingCodes: readonly FndError['code'][] = [
  'volume-busy',
  'shutting-down',
  'no-leader',
  'peer-unreachable',
  'peer-outcome-unknown',
]

export class FileWaiter {
  readonly #service: NodeVolumes

  constructor(service: NodeVolumes) {
    this.#service = service
    const calls = waitMethod.serve(({ name, ...waiting }) => this.#waitHere(name, waiting))
    service.deps.cluster.handlers.register({ calls })
  }

  /** Rejects with `FndError` if a home fails to apply the files. */
  async wait(fnIds: readonly string[], restart?: RestartRequest): Promise<AwaitedFiles> {
    const { routes } = this.#service.deps.cluster.store
    const byVolume = Map.groupBy(
      fnIds.flatMap(id => routes.fnById(id) ?? []),
      volumeNameOf,
    )
    const result: AwaitedFiles = { restarted: [], unavailable: [] }
    const waitFor = async (name: string, fns: readonly Fn[]): Promise<void> => {
      const isReplica = fns.some(fn => replicaGroupOf(fn.annotations) !== undefined)
      const outcome = await this.#waitForHome(name, isReplica, { fnIds, restart })
      if (!('reason' in outcome))
        result.restarted.push(...(await this.#findRestarted(fns, outcome.changed, restart)))
      // The other members serve meanwhile, so a rollback must succeed without this one.
      else if (!isReplica) result.unavailable.push(...fns.map(fn => ({ fn, ...outcome })))
    }
    await Promise.all(
      Array.from(byVolume, ([name, own]) =>
        waitFor(
          name,
          own.map(one => one.fn),
        ),
      ),
    )
    return result
  }

  async #waitForHome(
    name: string,
    isReplica: boolean,
    waiting: Waiting,
  ): Promise<{ changed: readonly ChangedService[] } | { reason: string }> {
    const { view, deps } = this.#service
    const { clock, nodeId, peers } = deps.cluster
    for (const endMs = clock.monotonicMs() + openingMsMax; ; await sleep(clock, pollMs)) {
      const volume = view.get(name)
      if (volume === undefined) return { changed: [] }
      const { home } = volume
      try {
        if (home === nodeId) return { changed: await this.#waitHere(name, waiting) }
        if (view.isConnected(home))
          return { changed: await waitMethod.call(peers, home, { name, ...waiting }) }
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        if (!passingCodes.includes(error.code)) throw error
      }
      if (this.#service.isStranded(name, isReplica) || clock.monotonicMs() > endMs)
        return { reason: this.#service.whyLost(volume) ?? `${name} does not open; see fnd volumes` }
    }
  }

  /** Rejects with `volume-busy` unless the volume is open here. */
  async #waitHere(name: string, waiting: Waiting): Promise<ChangedService[]> {
    const { deps, reconciler, files, view } = this.#service
    const { clock, readBarrier } = deps.cluster
    await readBarrier.linearize()
    if (view.get(name)?.isParked) return []
    const findOpen = (): Home | undefined => {
      const home = reconciler.homes.get(name)
      return home && isOpen(home) ? home : undefined
    }
    // A node of 0.9.0 asks only once.
    await pollUntil(clock, () => findOpen() !== undefined, { pollMs, timeoutMs: askingMsMax })
    const home = findOpen()
    if (home === undefined) throw new FndError('volume-busy')
    const changed = await files.reconcile(home, waiting)
    return changed.filter(({ fnId }) => waiting.fnIds.includes(fnId))
  }

  /** Also restarts the services that a home of 0.9.0 has only named. */
  async #findRestarted(
    fns: readonly Fn[],
    changed: readonly ChangedService[],
    restart: RestartRequest | undefined,
  ): Promise<Fn[]> {
    if (restart === undefined || changed.length === 0) return []
    const { cluster } = this.#service.deps
    // The caller follows the rollouts that the home has begun.
    await cluster.readBarrier.linearize()
    const entriesOf = (fn: Fn): ChangedService[] => changed.filter(({ fnId }) => fnId === fn.id)
    const named = fns
      .filter(({ id }) => cluster.store.routes.fnById(id)?.rollout === undefined)
      .filter(fn =>
        entriesOf(fn).some(one => one.isRestarted === undefined && isDue(restart, fn, one.differs)),
      )
    await restartServices(cluster, named)
    return fns.filter(fn => named.includes(fn) || entriesOf(fn).some(one => one.isRestarted))
  }
}
