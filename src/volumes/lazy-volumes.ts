/** Volumes as the rest of the node sees them. Their code is loaded when the cluster has one. */

import { FndError, ignoreOperational } from '../base/errors.ts'
import { asFndError, contain } from '../base/faults.ts'
import type { VolumesPort } from '../cluster/members/ports.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { VolumeMount, VolumeSpec } from '../exec/files/volume.ts'
import type { Trial } from '../exec/instances/trial.ts'
import type { ReleaseRoute, VolumeAccess } from '../exec/parts.ts'
import type { VolumeHomes } from '../lb/balancer.ts'
import type { RestartRequest } from '../model/named-volumes/wanted-files.ts'
import { groupOfRoute, replicaGroupOf } from '../model/services/replica-groups.ts'
import { routine, type StoredSnapshot } from '../model/volumes/volume.ts'
import { hasVolume, volumeNameOf } from '../model/volumes/volume-settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { WireVolume } from '../wire/volumes.ts'
import type { UnwrittenSnapshot } from './copying/reading.ts'
import { VolumeMembers } from './members.ts'
import type { LiveSubfolders } from './mounting/live-subfolders.ts'
import type { Evacuation } from './moves/evacuation.ts'
import type { NodeVolumes, NodeVolumesDeps } from './node-volumes.ts'
import type { OperatorCommands } from './operator/operator-commands.ts'
import type { AwaitedFiles, FileWaiter } from './sync/waiter.ts'

interface Loaded {
  readonly service: NodeVolumes
  readonly operations: OperatorCommands
  readonly evacuation: Evacuation
  readonly fileWaiter: FileWaiter
  readonly subfolders: LiveSubfolders
}

export class LazyVolumes implements VolumeAccess, VolumeHomes, AsyncDisposable {
  readonly #cluster: ClusterParts
  readonly #members = new VolumeMembers()
  readonly #deps = Promise.withResolvers<NodeVolumesDeps>()
  #loading: Promise<Loaded> | undefined
  #loaded: Loaded | undefined
  #isClosed = false

  constructor(cluster: ClusterParts) {
    this.#cluster = cluster
  }

  start(deps: NodeVolumesDeps): void {
    const { store } = this.#cluster
    this.#deps.resolve(deps)
    const wake = () =>
      contain(
        { operation: 'keeping volumes' },
        async () => this.#isClosed || (await this.#load()).service.wake(),
      )
    store.routes.follow(({ before, after }) => {
      if (this.#members.update(before, after)) wake()
    })
    store.onTable('volumes', () => this.#loading ?? (store.state.hasHadVolumes() && wake()))
    if (store.state.hasHadVolumes()) wake()
  }

  /** Resolves when the code has been loaded, if it is needed. `start` reports a failure. */
  async whenLoaded(): Promise<void> {
    await Promise.allSettled([this.#loading])
  }

  get evacuation(): VolumesPort | undefined {
    return this.#loaded?.evacuation
  }

  async operations(): Promise<OperatorCommands> {
    return (await this.#load()).operations
  }

  async list(): Promise<WireVolume[]> {
    return (await this.#loading)?.operations.list() ?? []
  }

  async drainMembers(node: number): Promise<void> {
    await (await this.#loading)?.service.placement.forceDrain(node)
  }

  homeOf(route: FnRoute): number | undefined {
    if (this.#loading === undefined || !hasVolume(route)) return undefined
    return this.#loaded?.service.view.get(volumeNameOf(route))?.home ?? 0
  }

  /** For how long the volume's home has been silent. Undefined if it is connected or restarting. */
  homeSilentMs(route: FnRoute): number | undefined {
    const silentMs = this.#loaded?.service.view.silentMs(this.homeOf(route) ?? 0) ?? 0
    return silentMs > 0 ? silentMs : undefined
  }

  failureOf(route: FnRoute): FndError | undefined {
    const service = this.#loaded?.service
    const volume = service?.view.get(volumeNameOf(route))
    if (service === undefined || volume === undefined) return undefined
    if (volume.home === this.#cluster.nodeId && service.deps.isStopping())
      return new FndError('shutting-down')
    const detail = service.whyLost(volume)
    return detail === undefined ? undefined : new FndError('volume-unavailable', { detail })
  }

  /** Whether the function's volume is parked, or its home is lost and no failover is coming. */
  isStranded(route: FnRoute): boolean {
    if (this.#loaded === undefined || !hasVolume(route)) return false
    const isReplica = replicaGroupOf(route.fn.annotations) !== undefined
    return this.#loaded.service.isStranded(volumeNameOf(route), isReplica)
  }

  admits({ volume }: FnSpec): boolean {
    return volume === undefined || this.#loaded?.service.admits(volume) === true
  }

  refusalOf(volume: VolumeSpec): FndError | undefined {
    return this.#loaded ? this.#loaded.service.refusalOf(volume) : new FndError('volume-busy')
  }

  /**
   * Like `refusalOf`, but calls also wait while a rollout starts its new instances, so that the old
   * version gets the calls if those fail.
   */
  callRefusalOf(volume: VolumeSpec): FndError | undefined {
    const route = this.#members.of(volume.name).find(({ fn }) => fn.name === volume.user)
    const rollout = route?.rollout
    // The rollout of a replica group's member outlasts its start, and the other members must be
    // able to reach it meanwhile.
    if (route && rollout && groupOfRoute(route)) return this.refusalOf(volume)
    const isReplacing = rollout?.steps[this.#cluster.nodeId] === 'replace'
    return isReplacing && !rollout?.workers?.areSwitched
      ? new FndError('volume-busy')
      : this.refusalOf(volume)
  }

  whyClosed(route: FnRoute): string | undefined {
    const home = this.#loaded?.service.reconciler.homes.get(volumeNameOf(route))
    return home?.gate.whyClosedTo(route.fn.name)
  }

  async requireHome(route: FnRoute): Promise<number> {
    const { service } = await this.#load()
    await service.create(route)
    return (await service.settled(volumeNameOf(route))).home
  }

  async mount(spec: FnSpec, mayWait: boolean): Promise<VolumeMount> {
    return (await this.#load()).service.mount(spec, mayWait)
  }

  async alone<T>(route: ReleaseRoute, run: (mount: VolumeMount) => Promise<T>): Promise<T> {
    return (await this.#load()).service.alone(route, run)
  }

  async tryOnCopy(spec: FnSpec, start: (mount: VolumeMount) => Promise<Trial>): Promise<Trial> {
    return (await this.#load()).service.tryOnCopy(spec, start)
  }

  /** On the home, copies what has changed, so that the snapshot between two versions is short. */
  async copyAhead(route: FnRoute): Promise<void> {
    const home = this.#loaded?.service.reconciler.homes.get(volumeNameOf(route))
    await home?.snapshot(routine).catch(ignoreOperational)
  }

  /** Waits until the homes of these functions have their wanted files. Rejects with `FndError`. */
  async waitForFiles(fnIds: readonly string[], restart?: RestartRequest): Promise<AwaitedFiles> {
    return (await this.#load()).fileWaiter.wait(fnIds, restart)
  }

  /** Creates the missing subfolders of a running service's mounts. Rejects with `FndError`. */
  async addSubfolders(fnId: string): Promise<void> {
    const route = this.#cluster.store.routes.fnById(fnId)
    // The starts of a rollout create them.
    if (route === undefined || route.rollout !== undefined) return
    await (await this.#load()).subfolders.add(volumeNameOf(route), route.fn.name)
  }

  /** For a backup: takes volumes of one app together. The result has an entry for each id. */
  async snapshotTogether(ids: readonly string[]): Promise<Map<string, StoredSnapshot | FndError>> {
    const { service, operations } = await this.#load()
    const volumes = service.view.all().filter(({ id }) => ids.includes(id))
    const names = volumes.map(({ name }) => name)
    const outcomes = await operations.snapshotTogether(names, routine)
    const read = async (id: string): Promise<StoredSnapshot> => {
      const volume = volumes.find(one => one.id === id)
      const { snapshot, failure } = outcomes.find(({ name }) => name === volume?.name) ?? {}
      if (failure !== undefined) {
        const code = failure.code === 'disk-full' ? 'disk-full' : 'volume-failed'
        throw new FndError(code, { message: failure.message })
      }
      if (volume === undefined || snapshot === undefined) throw new FndError('volume-not-found')
      await this.#cluster.readBarrier.linearize()
      return service.view.snapshot(volume, snapshot.number)
    }
    const unit = { operation: 'taking a snapshot' }
    const entries = ids.map(
      async id => [id, await read(id).catch(error => asFndError(error, unit))] as const,
    )
    return new Map(await Promise.all(entries))
  }

  async takeUnwrittenSnapshot(name: string): Promise<UnwrittenSnapshot> {
    return (await this.operations()).takeUnwrittenSnapshot(name)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    await (await this.#loading)?.service[Symbol.asyncDispose]()
  }

  #load(): Promise<Loaded> {
    this.#loading ??= this.#deps.promise.then(async deps => {
      const { NodeVolumes } = await import('./node-volumes.ts')
      const { OperatorCommands } = await import('./operator/operator-commands.ts')
      const { Evacuation } = await import('./moves/evacuation.ts')
      const { FileWaiter } = await import('./sync/waiter.ts')
      const { LiveSubfolders } = await import('./mounting/live-subfolders.ts')
      const service = new NodeVolumes(deps, this.#members)
      const evacuation = new Evacuation(this.#cluster, service.view, service.placement)
      const fileWaiter = new FileWaiter(service)
      const subfolders = new LiveSubfolders(service)
      const operations = new OperatorCommands(service)
      this.#loaded = { service, evacuation, fileWaiter, subfolders, operations }
      return this.#loaded
    })
    return this.#loading
  }
}
