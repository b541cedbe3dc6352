/** Starts or adopts containers, tracks them, and removes those that are left over. */

import type { ContainerInfo } from 'dockerode'
import { assert, FndError } from '../../base/errors.ts'
import { Lanes } from '../../base/serial.ts'
import type { DockerConfig } from '../../config/docker.ts'
import { stopTimeoutMsOf } from '../../model/settings/settings.ts'
import type { FnSpec, OutputSink, StartSpec } from '../driver.ts'
import { failureGraceMsOf } from '../instances/stops.ts'
import { policyOf } from '../policy.ts'
import { Container } from './container/container.ts'
import {
  type ContainerLimits,
  type ContainerPlan,
  createOptions,
  fixedHostNameOf,
  fnLabel,
  instanceLabel,
  labelsOf,
  nodeLabel,
  overrideDefaults,
  readableNameOf,
  type ServicePlan,
} from './container/container-spec.ts'
import { DockerError } from './daemon/engine.ts'
import { isOperational, reachesDaemon } from './daemon/failures.ts'
import { ContainerFiles } from './files/container-files.ts'
import { type Network, Networks } from './network/networks.ts'
import { probeDaemon } from './own-containers.ts'
import { userProcessesMaxOn } from './resources/process-limit.ts'
import { ContainerWeights, type Weight } from './resources/weights.ts'
import { otherMountsOf } from './service/image-volumes.ts'
import { withServiceLimits } from './service/limits.ts'
import type { ContainerStdio } from './stdio/container-stdio.ts'
import { dataDirLabel, marksOf } from './survivors/data-dir-label.ts'
import { type ServiceLabel, serviceLabelOf, withServiceLabel } from './survivors/label.ts'
import { mountsVolume, type SurvivorDeps } from './survivors/survivor.ts'
import { Survivors } from './survivors/survivors.ts'

export interface LauncherOptions extends SurvivorDeps {
  /** Distinguishes this node's containers from those of other nodes on the same daemon. */
  readonly nodeId: string
  readonly dataDir: string
  readonly config: DockerConfig
  readonly limits: ContainerLimits
  /** The server's settings that affect containers. After a change, no container is adopted. */
  readonly serverSettings: string
  readonly newId: () => string
  readonly onNotice: (detail: string) => void
}

export interface LaunchRequest {
  readonly spec: StartSpec
  /** The instance under which the container's output is logged. */
  readonly instanceId: string
  /** Unique to the container; an instance may have several. */
  readonly containerId: string
  readonly image: string
  readonly env: Readonly<Record<string, string>>
  readonly iofsSource?: string
  /** Receives stdout, for the stdio formats; the container then has a stdin too. */
  readonly stdout?: ContainerStdio
  readonly service?: ServicePlan
  /** Receives the output instead of the log. */
  readonly output?: OutputSink
}

interface Creation {
  readonly plan: ContainerPlan
  readonly label: ServiceLabel | undefined
  readonly network: Network
}

export class ContainerLauncher {
  readonly networks: Networks
  readonly survivors: Survivors
  readonly #options: LauncherOptions
  readonly #dataDirMarks: string
  readonly #files: ContainerFiles
  /** An adopted container has its files under the id of its first instance. */
  readonly #firstIds = new WeakMap<Container, string>()
  /** By `containerId`, from before the container is created until it is removed. */
  readonly #containers = new Map<string, Container | undefined>()
  readonly #specs = new WeakMap<Container, StartSpec>()
  /** The containers that a later process of fnd can adopt. */
  readonly #adoptable = new WeakSet<Container>()
  /** Stopped containers whose files a volume is about to get, by Docker's id. */
  readonly #held = new Map<string, Container>()
  /**
   * Docker's ids of the containers that are left to the next run, which the sweep must not kill.
   */
  readonly #abandoned = new Set<string>()
  readonly #launches = new Set<Promise<unknown>>()
  readonly #weights = new ContainerWeights()
  #isClosed = false

  constructor(options: LauncherOptions) {
    this.#options = options
    this.#dataDirMarks = marksOf(options.dataDir)
    this.#files = new ContainerFiles(options.dataDir, options.onNotice)
    const { engine, config, nodeId, newId, onNotice } = options
    this.networks = new Networks({ engine, config, nodeId, newId, onNotice })
    this.survivors = new Survivors({
      ...options,
      networks: this.networks,
      isOwn: label => this.#containers.has(label),
    })
  }

  /** Creates, attaches to and starts a container. Rejects with `FndError` or `DockerError`. */
  launch(request: LaunchRequest): Promise<Container> {
    const start = () => this.#launch(request)
    const launch = (
      request.spec.mount?.start(start, otherMountsOf(request.spec)) ?? start()
    ).finally(() => this.#launches.delete(launch))
    this.#launches.add(launch)
    return launch
  }

  /** The running containers of functions that serve more than one call. */
  running(): [Container, StartSpec][] {
    const found: [Container, StartSpec][] = []
    for (const container of this.#containers.values()) {
      if (container === undefined || container.exit !== undefined) continue
      const spec = this.#specs.get(container)
      if (spec !== undefined && spec.format !== 'default' && !spec.isService)
        found.push([container, spec])
    }
    return found
  }

  /**
   * Keeps what a function's containers have written to their mounted files at `targets`. `serving`
   * describes the containers that have outlived fnd, and are not adopted yet. Returns the specs of
   * the other claimed containers.
   */
  async claimUploads(serving: FnSpec, targets: readonly string[]): Promise<FnSpec[]> {
    const { survivors } = this
    await survivors.find().catch(cause => isOperational(cause) || Promise.reject(cause))
    for (const { label, instanceId } of survivors.list())
      if (label?.version === serving.lastingKey) this.#files.claim(instanceId, serving, targets)
    return this.#containersOf(serving.fnId)
      .filter(({ filesId, spec }) => this.#files.claim(filesId, spec, targets))
      .map(({ spec }) => spec)
  }

  /** Resolves when the claimed files of a function's containers are ready for their volume. */
  async stopClaimed(fnId: string): Promise<void> {
    const own = this.#containersOf(fnId).filter(one => this.#files.isClaimed(one.filesId))
    await Promise.all(own.map(({ container, spec }) => container.stop(stopTimeoutMsOf(spec))))
    const survivors = this.survivors
      .list()
      .filter(one => one.label?.fnId === fnId && this.#files.isClaimed(one.instanceId))
    await Promise.all(survivors.map(one => one.stop()))
    // The sweep releases the files of containers that this process has never tracked.
    await this.removeStrays()
    await this.#files.settled()
  }

  #containersOf(fnId: string): { container: Container; spec: StartSpec; filesId: string }[] {
    return [...this.#containers].flatMap(([id, container]) => {
      const spec = container && this.#specs.get(container)
      if (container === undefined || spec?.fnId !== fnId) return []
      if (spec.purpose !== 'instance' && spec.purpose !== 'worker') return []
      return { container, spec, filesId: this.#firstIds.get(container) ?? id }
    })
  }

  async #launch(request: LaunchRequest): Promise<Container> {
    this.#throwIfClosed()
    const plan = await this.#planOf(request)
    const label = serviceLabelOf(plan, this.#options.serverSettings)
    const adopted = label && (await this.#adopt(request, plan, label))
    if (adopted) return adopted
    const launchOn = (network: Network) => this.#launchOn(request, { plan, label, network })
    const hostName = fixedHostNameOf(request)
    if (needsHolder(request.spec)) {
      return launchOn(await this.networks.takeConnected(request.spec, hostName))
    }
    const network = this.networks.take(request.spec, hostName)
    try {
      return await launchOn(network)
    } catch (cause) {
      // The holder of a spare network may be gone, for example after a restart of the daemon.
      const isJoined = network.mode.startsWith('container:')
      if (!(isJoined && cause instanceof DockerError && joinErrorPattern.test(cause.message)))
        throw cause
      return launchOn(this.networks.plain())
    }
  }

  /** Everything but the network and the CPU weight, which are assigned at the creation. */
  async #planOf(request: LaunchRequest): Promise<ContainerPlan> {
    const { engine, config, limits, nodeId } = this.#options
    const { spec, containerId, image, env, iofsSource, service } = request
    const daemon = await engine.facts()
    const inspected =
      spec.mount && (await engine.request(docker => docker.getImage(image).inspect()))
    return {
      workingDir: inspected?.Config.WorkingDir,
      service,
      spec,
      containerId,
      nodeId,
      image,
      env,
      config,
      limits,
      iofsSource,
      fileRoots: this.#files.roots,
      network: '',
      daemon,
      userProcessesMax: userProcessesMaxOn(daemon),
    }
  }

  /** Takes a container that has outlived fnd, if it equals the one that would be created. */
  async #adopt(
    { spec, containerId, instanceId, output = this.#options.output }: LaunchRequest,
    plan: ContainerPlan,
    label: ServiceLabel,
  ): Promise<Container | undefined> {
    const survivor = await this.survivors.take(label, policyOf(spec, spec.purpose).mayOverlap)
    if (survivor === undefined) return undefined
    const { container, network } = survivor
    reportRefusals(spec, container)
    const weight = this.#weightOf(plan)
    // `close` may run during the wait below, and takes the container's stop timeout from its spec.
    this.#specs.set(container, spec)
    this.#containers.set(containerId, container)
    this.#adoptable.add(container)
    this.#firstIds.set(container, survivor.instanceId)
    void container.removed.then(() => this.#removeFiles(spec, survivor.instanceId, container))
    try {
      await this.networks.connectRunning(network, spec, container.id)
    } catch (cause) {
      await survivor.stop()
      throw cause
    } finally {
      void container.removed.then(() => this.#forget(containerId, network, weight))
    }
    survivor.rename(readableNameOf({ ...plan, containerId: survivor.instanceId }))
    survivor.redirectOutput({ output: (_, ...rest) => output.output(instanceId, ...rest) })
    weight?.attach(container)
    return container
  }

  #weightOf({ spec, daemon }: ContainerPlan): Weight | undefined {
    return daemon.hasCpuWeights ? this.#weights.add(spec.appId) : undefined
  }

  async #launchOn(request: LaunchRequest, creation: Creation): Promise<Container> {
    const { engine } = this.#options
    const { label, network } = creation
    const {
      spec,
      instanceId,
      containerId,
      stdout,
      service,
      output = this.#options.output,
    } = request
    this.#containers.set(containerId, undefined)
    let container: Container | undefined
    const weight = this.#weightOf(creation.plan)
    try {
      this.#throwIfClosed()
      const plan = { ...creation.plan, network: network.mode, cpuShares: weight?.shares }
      const options = label ? withServiceLabel(plan, label) : createOptions(plan)
      // The label has no part in the decision on an adoption, because 0.6.0 did not set it.
      options.Labels = { ...options.Labels, [dataDirLabel]: this.#dataDirMarks }
      // The daemon's own runs of a HEALTHCHECK could coincide with the pause for a snapshot; see
      // `Freezer`.
      if (spec.mount !== undefined) options.Healthcheck = { Test: ['NONE'] }
      if (service !== undefined) options.name = readableNameOf(plan)
      options.HostConfig = overrideDefaults(await engine.facts(), options.HostConfig)
      if (service?.limits)
        options.HostConfig = withServiceLimits(options.HostConfig, service.limits)
      const { idOffsets } = await engine.facts()
      await this.#files.create(containerId, spec, idOffsets, service?.filePermissions)
      const { id } = await engine.request(docker => docker.createContainer(options))
      const { alwaysStopsGracefully } = policyOf(spec, spec.purpose)
      const own = { instanceId, id, output, stdout, service, alwaysStopsGracefully }
      container = new Container({ engine, ...own })
      reportRefusals(spec, container)
      this.#specs.set(container, spec)
      this.#containers.set(containerId, container)
      void container.removed.then(() => this.#forget(containerId, network, weight))
      this.#throwIfClosed()
      await container.start()
      if (!needsHolder(spec)) await this.networks.connectRunning(network, spec, id)
      if (label !== undefined) this.#adoptable.add(container)
      weight?.attach(container)
      void container.removed.then(() => this.#removeFiles(spec, containerId, container))
      return container
    } catch (cause) {
      if (container === undefined) this.#forget(containerId, network, weight)
      else await container.stop(failureGraceMsOf(spec, spec.purpose))
      await this.#removeFiles(spec, containerId, container)
      throw cause
    }
  }

  /**
   * Removes a container's mounted files, or leaves that to the sweep if the container still exists.
   */
  async #removeFiles(spec: StartSpec, id: string, container: Container | undefined): Promise<void> {
    if (container?.isLeftRunning || container?.isAbandoned || container?.isHeld) return
    if (spec.files || spec.secretFiles) await this.#files.remove(id)
  }

  /** Gives `use` the id of a container that is never started, so that it can read the image. */
  withIdleContainer<T>(image: string, use: (id: string) => Promise<T>): Promise<T> {
    const { engine } = this.#options
    const options = { Image: image, Entrypoint: ['/none'], HostConfig: { NetworkMode: 'none' } }
    return this.#withLabels(async Labels => {
      const { id } = await engine.request(docker => docker.createContainer({ ...options, Labels }))
      // A failed removal must not hide the result of `use`. The sweep repeats the removal.
      await using removal = new AsyncDisposableStack()
      removal.defer(async () => void (await reachesDaemon(this.#removeStray(id))))
      return await use(id)
    })
  }

  probe(): Promise<string | undefined> {
    const { engine, config } = this.#options
    return this.#withLabels(labels => probeDaemon(engine, config, labels))
  }

  /** The sweep spares a container with these labels until `use` has ended. */
  async #withLabels<T>(use: (labels: Record<string, string>) => Promise<T>): Promise<T> {
    const { config, nodeId, newId } = this.#options
    const label = newId()
    this.#containers.set(label, undefined)
    try {
      return await use(labelsOf(nodeId, label, config.labelTag))
    } finally {
      this.#containers.delete(label)
    }
  }

  #throwIfClosed(): void {
    if (this.#isClosed) throw new FndError('shutting-down')
  }

  #forget(containerId: string, network: Network, weight: Weight | undefined): void {
    const container = this.#containers.get(containerId)
    if (container?.isHeld) this.#held.set(container.id, container)
    if (container?.isAbandoned) this.#abandoned.add(container.id)
    this.#containers.delete(containerId)
    weight?.release()
    network.release()
  }

  /** Removes containers that have this node's label but are not tracked. */
  async removeStrays(): Promise<void> {
    const { engine, nodeId, onNotice } = this.#options
    try {
      await this.survivors.find()
      const withFiles = (await this.#files.list()).filter(id => !this.#containers.has(id))
      const filters = { label: [`${nodeLabel}=${nodeId}`] }
      const listed = await engine.request(docker => docker.listContainers({ all: true, filters }))
      if (!Array.isArray(listed)) return onNotice(`${engine.address} is not a Docker daemon`)
      for (const [id, { isHeld }] of this.#held) if (!isHeld) this.#held.delete(id)
      const strays = this.#straysOf(listed)
      const staying = listed.filter(one => !strays.includes(one) || this.#abandoned.has(one.Id))
      const lanes = new Lanes(removersMax)
      const { apps = [], own = [] } = Object.groupBy(strays, one =>
        fnLabel in one.Labels ? 'apps' : 'own',
      )
      // podman refuses to remove a holder before the container that has joined its network.
      for (const group of [apps, own])
        await Promise.all(group.map(({ Id }) => lanes.run(() => this.#removeStray(Id))))
      for (const id of withFiles)
        if (!staying.some(one => one.Labels[instanceLabel] === id)) await this.#files.remove(id)
    } catch (cause) {
      // The daemon is unreachable; the sweep runs again when it is back.
      if (!isOperational(cause)) throw cause
      if (cause instanceof DockerError) onNotice(`cannot list containers: ${cause.message}`)
    }
  }

  /** Rejects with `FndError` unless the daemon confirms that no stray mounts a volume. */
  async removeVolumeStrays(): Promise<void> {
    const { engine, nodeId } = this.#options
    const filters = { label: [`${nodeLabel}=${nodeId}`] }
    for (let round = 0; round < 3; round++) {
      const running = await engine.request(docker => docker.listContainers({ filters }))
      const strays = this.#straysOf(running).filter(mountsVolume)
      if (strays.length === 0) return
      for (const { Id } of strays) await this.#removeStray(Id)
    }
    throw new FndError('docker-unavailable', { detail: 'a container with a volume does not stop' })
  }

  #straysOf(listed: readonly ContainerInfo[]): ContainerInfo[] {
    // An adopted container has the label of its first instance.
    const ids = new Set(Array.from(this.#containers.values(), container => container?.id))
    return listed.filter(({ Id, Labels }) => {
      if (ids.has(Id) || this.survivors.has(Id) || this.#held.has(Id)) return false
      const label = Labels[instanceLabel] ?? ''
      return !this.#containers.has(label) && !this.networks.known.has(label)
    })
  }

  async #removeStray(id: string): Promise<void> {
    const { engine, onNotice } = this.#options
    if (this.#abandoned.has(id)) return
    try {
      await engine.request(docker => docker.getContainer(id).remove({ force: true, v: true }))
    } catch (cause) {
      // 404 and 409: the container is gone or being removed. The next sweep retries the others.
      if (!(cause instanceof DockerError)) throw cause
      if ([404, 409].includes(cause.statusCode)) return
      onNotice(`cannot remove a container left by an earlier run: ${cause.message}`)
    }
  }

  /** Launches nothing more, and protects the containers that the next process of fnd can adopt. */
  leaveRunning(): void {
    this.#isClosed = true
    for (const container of this.#containers.values())
      if (container !== undefined && this.#adoptable.has(container)) container.leaveRunning()
    this.survivors.leaveRunning()
  }

  /** Removes all containers that are not left running, including those that are being launched. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([
      ...Array.from(this.#containers.values(), one =>
        one?.isLeftRunning ? one.detach() : one?.stop(this.#failureGraceMsOf(one)),
      ),
      ...this.survivors
        .list()
        .map(one => (one.container.isLeftRunning ? one.container.detach() : one.stop())),
    ])
    await Promise.allSettled(this.#launches)
    await Promise.all([...this.#held.values()].map(container => container.delete()))
    await this.networks.close()
    await this.#files.close()
  }

  #failureGraceMsOf(container: Container): number {
    const spec = this.#specs.get(container)
    assert(spec !== undefined, 'a tracked container has a spec')
    return failureGraceMsOf(spec, spec.purpose)
  }
}

function reportRefusals({ appNetwork }: StartSpec, { streams }: Container): void {
  appNetwork?.reportTo(text => void streams.deliver('stderr', Buffer.from(`fnd: ${text}\n`)))
}

function needsHolder({ listenInside, appNetwork }: StartSpec): boolean {
  return listenInside !== undefined || appNetwork?.needsHolder === true
}

/** Parallel removals; limited because the daemon has functions to start meanwhile. */
const removersMax = 4
const joinErrorPattern = /network|namespace|no such container|not running/i
