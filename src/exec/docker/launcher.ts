/** Starts or adopts containers, and tracks them. */

import { assert, FndError } from '../../base/errors.ts'
import type { DockerConfig } from '../../config/docker.ts'
import { stopTimeoutMsOf } from '../../model/settings/settings.ts'
import type { FnSpec, OutputSink, StartSpec } from '../driver.ts'
import { failureGraceMsOf } from '../instances/stops.ts'
import { policyOf } from '../policy.ts'
import type { ServiceRecords } from '../service/records.ts'
import { Container } from './container/container.ts'
import {
  type ContainerLimits,
  type ContainerPlan,
  createOptions,
  fixedHostNameOf,
  labelsOf,
  overrideDefaults,
  readableNameOf,
  type ServicePlan,
} from './container/container-spec.ts'
import { DockerError } from './daemon/engine.ts'
import { isOperational, reachesDaemon } from './daemon/failures.ts'
import { ContainerFiles } from './files/container-files.ts'
import type { ContainerRecord } from './kept/container-records.ts'
import { type KeepPolicy, KeptContainers } from './kept/kept-containers.ts'
import { type Network, Networks } from './network/networks.ts'
import { probeDaemon } from './own-containers.ts'
import { userProcessesMaxOn } from './resources/process-limit.ts'
import { ContainerWeights, type Weight } from './resources/weights.ts'
import { otherMountsOf } from './service/image-volumes.ts'
import { withServiceLimits } from './service/limits.ts'
import type { ContainerStdio } from './stdio/container-stdio.ts'
import { Strays } from './strays.ts'
import { dataDirLabel, marksOf } from './survivors/data-dir-label.ts'
import { type ServiceLabel, serviceLabelOf, withServiceLabel } from './survivors/label.ts'
import type { SurvivorDeps } from './survivors/survivor.ts'
import { Survivors } from './survivors/survivors.ts'

export interface LauncherOptions extends SurvivorDeps {
  /** Distinguishes this node's containers from those of other nodes on the same daemon. */
  readonly nodeId: string
  readonly dataDir: string
  readonly config: DockerConfig
  readonly limits: ContainerLimits
  /** The server's settings that affect containers. After a change, no container is adopted. */
  readonly serverSettings: string
  readonly keepPolicy: KeepPolicy
  readonly records: ServiceRecords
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
  /** Set if the container exists, and is only started. */
  readonly record?: ContainerRecord
}

export class ContainerLauncher {
  readonly networks: Networks
  readonly survivors: Survivors
  readonly kept: KeptContainers
  readonly strays: Strays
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
  readonly #launches = new Set<Promise<unknown>>()
  readonly #weights = new ContainerWeights()
  #isClosed = false

  constructor(options: LauncherOptions) {
    this.#options = options
    this.#dataDirMarks = marksOf(options.dataDir)
    this.#files = new ContainerFiles(options.dataDir, options.onNotice)
    const { engine, config, nodeId, newId, onNotice } = options
    const kept = new KeptContainers({
      ...options,
      saveLeftFiles: files => options.records.saveLeftFiles(files),
      isClaimed: id => this.#files.isClaimed(id),
    })
    options.records.keptFilesOf = fnId => kept.keptFilesOf(fnId)
    const isNeeded = (id: string) => kept.has(id)
    const networks = new Networks({ engine, config, nodeId, newId, onNotice, isNeeded })
    const isOwn = (label: string) => this.#containers.has(label)
    const survivors = new Survivors({ ...options, networks, kept, isOwn })
    const parts = { networks, survivors, kept, files: this.#files, tracked: this.#containers }
    this.strays = new Strays({ ...options, ...parts })
    this.kept = kept
    this.networks = networks
    this.survivors = survivors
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
    await this.strays.remove()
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
    const existing = adopted ?? (label && (await this.#startAgain(request, plan, label)))
    if (existing) return existing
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
    this.#track(container, { plan, label, network })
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

  /** Starts a kept container, if it equals the one that would be created. */
  async #startAgain(
    request: LaunchRequest,
    plan: ContainerPlan,
    label: ServiceLabel,
  ): Promise<Container | undefined> {
    const record = this.kept.take(label, request.spec.definition)
    if (record === undefined) return undefined
    try {
      const network = await this.networks.reopen(record.network, request.spec)
      return await this.#launchOn(request, { plan, label, network, record })
    } catch (cause) {
      this.kept.putBack(record)
      // Unless the container or its network is gone, a later start must still get its files.
      if (!(cause instanceof DockerError && cause.statusCode === 404)) throw cause
      this.#options.onNotice(`replacing a container of function ${label.fnId}: ${cause.message}`)
      await this.kept.discard(record)
      return undefined
    }
  }

  #track(container: Container, { plan, label, network }: Creation): void {
    const { appName, fnName, definition } = plan.spec
    if (label === undefined || definition === undefined) return
    const { id, createdMs } = container
    const filesId = this.#firstIds.get(container) ?? plan.containerId
    const about = { appName, fnName, label, definition, imageId: plan.image }
    this.kept.track({ ...about, id, filesId, createdMs, network: network.mode })
  }

  #weightOf({ spec, daemon }: ContainerPlan): Weight | undefined {
    return daemon.hasCpuWeights ? this.#weights.add(spec.appId) : undefined
  }

  async #launchOn(request: LaunchRequest, creation: Creation): Promise<Container> {
    const { engine } = this.#options
    const { label, network, record } = creation
    const {
      spec,
      instanceId,
      containerId,
      stdout,
      service,
      output = this.#options.output,
    } = request
    this.#containers.set(containerId, undefined)
    const filesId = record?.filesId ?? containerId
    let container: Container | undefined
    const weight = this.#weightOf(creation.plan)
    try {
      this.#throwIfClosed()
      const plan = { ...creation.plan, network: network.mode, cpuShares: weight?.shares }
      const { idOffsets } = await engine.facts()
      const permissions = service?.filePermissions
      if (record === undefined) await this.#files.create(containerId, spec, idOffsets, permissions)
      else await this.#files.writeSecrets(filesId, spec, idOffsets, permissions)
      const id = record?.id ?? (await this.#create(plan, label))
      const { alwaysStopsGracefully } = policyOf(spec, spec.purpose)
      const own = { instanceId, id, output, stdout, service, alwaysStopsGracefully }
      const onStopped = label && ((stopped: Container) => this.kept.onStopped(stopped))
      container = new Container({ engine, ...own, onStopped, firstCreatedMs: record?.createdMs })
      this.#firstIds.set(container, filesId)
      reportRefusals(spec, container)
      this.#specs.set(container, spec)
      this.#containers.set(containerId, container)
      void container.removed.then(() => this.#forget(containerId, network, weight))
      this.#throwIfClosed()
      await container.start()
      this.#track(container, creation)
      const isConnected = record ? record.network.startsWith('container:') : needsHolder(spec)
      if (!isConnected) await this.networks.connectRunning(network, spec, id)
      if (label !== undefined) this.#adoptable.add(container)
      weight?.attach(container)
      void container.removed.then(() => this.#removeFiles(spec, filesId, container))
      return container
    } catch (cause) {
      if (container === undefined) this.#forget(containerId, network, weight)
      else await container.stop(failureGraceMsOf(spec, spec.purpose))
      if (record === undefined) await this.#removeFiles(spec, containerId, container)
      throw cause
    }
  }

  /** Returns Docker's id. */
  async #create(plan: ContainerPlan, label: ServiceLabel | undefined): Promise<string> {
    const { engine } = this.#options
    const { spec, service } = plan
    const options = label ? withServiceLabel(plan, label) : createOptions(plan)
    // The label has no part in the decision on an adoption, because 0.6.0 did not set it.
    options.Labels = { ...options.Labels, [dataDirLabel]: this.#dataDirMarks }
    // The daemon's own runs of a HEALTHCHECK could coincide with the pause for a snapshot; see
    // `Freezer`.
    if (spec.mount !== undefined) options.Healthcheck = { Test: ['NONE'] }
    if (service !== undefined) options.name = readableNameOf(plan)
    options.HostConfig = overrideDefaults(await engine.facts(), options.HostConfig)
    if (service?.limits) options.HostConfig = withServiceLimits(options.HostConfig, service.limits)
    return (await engine.request(docker => docker.createContainer(options))).id
  }

  /**
   * Removes a container's mounted files, or leaves that to the sweep if the container still exists.
   */
  async #removeFiles(spec: StartSpec, id: string, container: Container | undefined): Promise<void> {
    if (container?.isLeftRunning || container?.isAbandoned || container?.isHeld) return
    if (container?.isKept) return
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
      removal.defer(async () => void (await reachesDaemon(this.strays.removeOne(id))))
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
    if (container !== undefined) this.strays.spareIfNeeded(container)
    this.#containers.delete(containerId)
    weight?.release()
    network.release()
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
    await this.strays.deleteHeld()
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

const joinErrorPattern = /network|namespace|no such container|not running/i
