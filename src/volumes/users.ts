/** The functions that mount volumes, as the reconciler sees them. */

import { assert, FndError } from '../base/errors.ts'
import type { AllInstances } from '../cluster/instances.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Trials } from '../cluster/trials.ts'
import { isOperational } from '../exec/docker/daemon/failures.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { VolumeSpec } from '../exec/files/volume.ts'
import type { ExecParts } from '../exec/parts.ts'
import { stopGroupsOf } from '../model/services/order.ts'
import { isStopped } from '../model/services/stopped.ts'
import { type SnapshotTimes, volumeMbMax } from '../model/settings/sections/volume.ts'
import { stopTimeoutMsOf } from '../model/settings/settings.ts'
import {
  hasVolume,
  sharedSettingsOf,
  snapshotTimesOf,
  volumeNameOf,
} from '../model/volumes/volume-settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { VolumeUsers } from './deps.ts'
import { findMounterOf } from './foreign-mounts.ts'
import { closeReasons, type VolumeGate } from './gate.ts'
import type { VolumeMembers } from './members.ts'
import { type VolumeServers, volumeServersOf } from './snapshots/plan.ts'

export interface UsersDeps {
  readonly cluster: ClusterParts
  readonly exec: ExecParts
  /** Called when a function gains or loses the use of its volume on this node. */
  readonly onAdmission?: (fnId: string) => void
  readonly queries: {
    nodesFor: Trials['nodesFor']
    allInstances(fnId: string): Promise<AllInstances>
  }
}

type Settings = ReturnType<VolumeUsers['settingsOf']>

export class FunctionUsers implements VolumeUsers {
  readonly #deps: UsersDeps
  readonly #settings = new WeakMap<readonly FnRoute[], Settings>()
  readonly #times = new WeakMap<readonly FnRoute[], SnapshotTimes[] | undefined>()
  readonly members: VolumeMembers

  /** The volumes that were found to be in no container, although no daemon could confirm it. */
  readonly #unmounted = new Set<string>()
  readonly #dirOf: (name: string) => string | undefined
  readonly #isParked: (name: string) => boolean

  constructor(
    deps: UsersDeps,
    members: VolumeMembers,
    dirOf: (name: string) => string | undefined,
    isParked: (name: string) => boolean = () => false,
  ) {
    this.#isParked = isParked
    this.#deps = deps
    this.members = members
    this.#dirOf = dirOf
  }

  versionsOf(name: string): Map<string, string> {
    return new Map(this.#specsOf(name).map(spec => [spec.fnName, spec.volume?.version ?? '']))
  }

  settingsOf(name: string): Settings {
    const members = this.members.of(name)
    const known = this.#settings.get(members)
    if (known !== undefined) return known
    const { sizeMb, failsOver } = sharedSettingsOf(members)
    // A volume that has outlived its function may have had any limit.
    const settings = { limitBytes: (members[0] ? sizeMb : volumeMbMax) * 2 ** 20, failsOver }
    this.#settings.set(members, settings)
    return settings
  }

  snapshotTimesOf(name: string): readonly SnapshotTimes[] | undefined {
    const members = this.members.of(name)
    return this.#times.getOrInsertComputed(members, snapshotTimesOf)
  }

  stopGroupsOf(name: string, users: readonly string[]): string[][] {
    const members = this.members.of(name)
    const fns = users.map(user => members.find(({ fn }) => fn.name === user)?.fn ?? { name: user })
    return stopGroupsOf(fns).map(group => group.map(fn => fn.name))
  }

  serversIn(app: string): VolumeServers {
    const member = this.members.routes.values().find(route => route.app.name === app)
    if (member === undefined) return new Map()
    return volumeServersOf(this.#deps.exec.order.serversInApp(member.app.id), ({ route }) =>
      hasVolume(route) ? volumeNameOf(route) : undefined,
    )
  }

  evict(name: string, user: string, reason: string): Promise<void> {
    const { runner } = this.#deps.exec
    return runner.evict(({ volume }) => volume?.name === name && volume.user === user, reason)
  }

  /** A renamed database must not start while it is still shutting down under its former name. */
  async waitForStopped({ name, user }: VolumeSpec, gate: VolumeGate): Promise<void> {
    const wanted = this.members.of(name).flatMap(({ fn }) => (isStopped(fn) ? [] : fn.name))
    const leaving = gate.users.filter(one => one !== user && !wanted.includes(one))
    await Promise.all(leaving.map(one => this.evict(name, one, closeReasons.version)))
  }

  onKill(name: string, reason: string): void {
    this.#deps.exec.runner.interrupt(({ spec }) => spec.volume?.name === name, reason)
  }

  async settleStrays(name: string, gate: VolumeGate): Promise<void> {
    const { driver, docker } = this.#deps.exec
    const specs = this.#specsOf(name).filter(spec => !spec.isStopped)
    const versions = specs.flatMap(spec => spec.lastingKey ?? [])
    const usesDocker = this.members.of(name).some(({ fn }) => !driver.takes(fn.image))
    try {
      for (const one of await docker.driver.survivors.keepOnVolume(name, versions)) {
        const spec = specs.find(({ lastingKey }) => lastingKey === one.label?.version)
        assert(spec !== undefined, 'only containers of these versions are kept')
        gate.add(spec.fnName, one.container, stopTimeoutMsOf(spec), spec.volume)
      }
    } catch (cause) {
      // A service that does not use Docker must start without the daemon, but not while a container
      // is known to write to the volume.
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
    await Promise.all(this.#specsOf(name).map(spec => this.#deps.exec.order.waitForClients(spec)))
  }

  onGateChange(name: string, user?: string): void {
    for (const route of this.members.of(name)) {
      if (user === route.fn.name) this.#deps.onAdmission?.(route.fn.id)
      if (user === undefined || user === route.fn.name)
        this.#deps.exec.invocations.routeChanged(route.fn.id, route)
    }
  }

  async prepare(name: string): Promise<void> {
    const { exec, cluster } = this.#deps
    const { runner } = exec
    for (const spec of this.members.of(name).map(route => exec.specs.of(route))) {
      await (exec.driver.takes(spec.image) ? exec.driver : exec.docker.driver).prepare(spec)
      if (runner.pool.needMbOf(spec) > runner.pool.limits.memoryMbMax)
        throw new FndError('node-too-small')
    }
    if ((await this.fittingNodes(name))?.includes(cluster.nodeId) === false) {
      throw new FndError('volume-refused', {
        detail: 'the node has no version of Node or Docker daemon that fits',
      })
    }
  }

  async fittingNodes(
    name: string,
    routes = this.members.of(name),
  ): Promise<readonly number[] | undefined> {
    const { queries, exec } = this.#deps
    const all = await Promise.all(routes.map(route => queries.nodesFor(exec.specs.of(route))))
    const [first, ...others] = all.filter(nodes => nodes !== undefined)
    return first?.filter(id => others.every(nodes => nodes.includes(id)))
  }

  /** During a rollout, the version that should run here may have no volume, or another. */
  #specsOf(name: string): FnSpec[] {
    if (this.#isParked(name)) return []
    const specs = this.members.of(name).map(route => this.#deps.exec.invocations.specOf(route))
    return specs.filter(({ volume }) => volume?.name === name)
  }
}
