/** The functions that mount volumes, as the reconciler sees them. */

import { FndError } from '../base/errors.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Trials } from '../cluster/trials.ts'
import { isOperational } from '../exec/docker/failures.ts'
import type { ExecParts } from '../exec/parts.ts'
import { volumeMbMax } from '../model/function-settings.ts'
import { stopTimeoutMsOf } from '../model/settings.ts'
import { volumeSettings } from '../model/volume-settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { VolumeUsers } from './deps.ts'
import { findMounterOf } from './foreign-mounts.ts'
import type { VolumeGate } from './gate.ts'

export interface UsersDeps {
  readonly cluster: ClusterParts
  readonly exec: ExecParts
  readonly queries: { nodesFor: Trials['nodesFor'] }
}

type Settings = ReturnType<VolumeUsers['settingsOf']>

export class FunctionUsers implements VolumeUsers {
  readonly #deps: UsersDeps
  readonly #settings = new WeakMap<FnRoute, Settings>()
  /** By the name of the volume. */
  readonly routes: ReadonlyMap<string, FnRoute>

  /** The volumes that were found to be in no container, although no daemon could confirm it. */
  readonly #unmounted = new Set<string>()
  readonly #dirOf: (name: string) => string | undefined

  constructor(
    deps: UsersDeps,
    routes: ReadonlyMap<string, FnRoute>,
    dirOf: (name: string) => string | undefined,
  ) {
    this.#deps = deps
    this.routes = routes
    this.#dirOf = dirOf
  }

  versionOf(name: string): string | undefined {
    const route = this.routes.get(name)
    return route && this.#deps.exec.invocations.specOf(route).volume?.version
  }

  settingsOf(name: string): Settings {
    const route = this.routes.get(name)
    const known = route && this.#settings.get(route)
    if (known !== undefined) return known
    const { sizeMb, failsOver } = volumeSettings(route?.fn.annotations)
    // A volume that has outlived its function may have had any limit.
    const settings = { limitBytes: (route ? sizeMb : volumeMbMax) * 2 ** 20, failsOver }
    if (route !== undefined) this.#settings.set(route, settings)
    return settings
  }

  evict(name: string, reason: string): Promise<void> {
    return this.#deps.exec.runner.evict(spec => spec.volume?.name === name, reason)
  }

  onKill(name: string, reason: string): void {
    this.#deps.exec.runner.interrupt(({ spec }) => spec.volume?.name === name, reason)
  }

  async settleStrays(name: string, gate: VolumeGate): Promise<void> {
    const { driver, docker, invocations } = this.#deps.exec
    const route = this.routes.get(name)
    const spec = route && invocations.specOf(route)
    const version = spec?.isStopped ? undefined : spec?.lastingKey
    const usesDocker = route !== undefined && !driver.takes(route.fn.image)
    try {
      for (const one of await docker.driver.survivors.keepOnVolume(name, version))
        gate.add(one.container, stopTimeoutMsOf(spec ?? {}))
    } catch (cause) {
      // A service that needs no daemon must start without one, but not beside a known writer.
      const hasOrphan = cause instanceof FndError && cause.code === 'container-refused'
      if (usesDocker || hasOrphan || !isOperational(cause)) throw cause
      if (!gate.hasWriters) this.#requireUnmounted(name)
    }
    if (usesDocker) await docker.driver.removeVolumeStrays()
  }

  /** One search is enough, because no container starts until the survivors have been listed. */
  #requireUnmounted(name: string): void {
    const dir = this.#unmounted.has(name) ? undefined : this.#dirOf(name)
    const pid = dir === undefined ? undefined : findMounterOf(dir)
    if (pid === undefined) return void this.#unmounted.add(name)
    const detail = `the process ${pid} of an earlier run still has the volume of ${name}; start Docker, or stop that process`
    throw new FndError('docker-unavailable', { detail })
  }

  async waitForClients(name: string): Promise<void> {
    const { order, invocations } = this.#deps.exec
    const route = this.routes.get(name)
    if (route !== undefined) await order.waitForClients(invocations.specOf(route))
  }

  onGateChange(name: string): void {
    const route = this.routes.get(name)
    if (route !== undefined) this.#deps.exec.invocations.routeChanged(route.fn.id, route)
  }

  async prepare(name: string): Promise<void> {
    const { exec, cluster } = this.#deps
    const route = this.routes.get(name)
    if (route === undefined) return
    const spec = exec.specs.of(route)
    await (exec.driver.takes(spec.image) ? exec.driver : exec.docker.driver).prepare(spec)
    const { runner } = exec
    if (runner.needMbOf(spec) > runner.limits.memoryMbMax) throw new FndError('node-too-small')
    if ((await this.fittingNodes(name))?.includes(cluster.nodeId) === false) {
      throw new FndError('volume-refused', {
        detail: 'the node has no version of Node or Docker daemon that fits',
      })
    }
  }

  async fittingNodes(
    name: string,
    route = this.routes.get(name),
  ): Promise<readonly number[] | undefined> {
    return route && this.#deps.queries.nodesFor(this.#deps.exec.specs.of(route))
  }
}
