/** Creates and starts containers, tracks them, and removes those that are left over. */

import { FndError } from '../../base/errors.ts'
import type { DockerConfig } from '../../config/docker.ts'
import type { FnSpec, OutputSink } from '../driver.ts'
import { processesHardMax } from '../host/host.ts'
import { Container, isOperational } from './container.ts'
import {
  type ContainerLimits,
  createOptions,
  fixedHostNameOf,
  instanceLabel,
  labelsOf,
  nodeLabel,
  type ServicePlan,
} from './container-spec.ts'
import { DockerError, type Engine } from './engine.ts'
import { type Network, Networks } from './networks.ts'
import type { ContainerStdio } from './stdio/container-stdio.ts'
import { ContainerWeights, type Weight } from './weights.ts'

export interface LauncherOptions {
  /** Distinguishes this node's containers from those of other nodes on the same daemon. */
  readonly nodeId: string
  readonly config: DockerConfig
  readonly limits: ContainerLimits
  readonly engine: Engine
  readonly output: OutputSink
  readonly newId: () => string
  readonly onNotice: (detail: string) => void
}

export interface LaunchRequest {
  readonly spec: FnSpec
  /** The instance under which its output is logged. */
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

export class ContainerLauncher {
  readonly networks: Networks
  readonly #options: LauncherOptions
  /** By `containerId`, from before the container is created until it is removed. */
  readonly #containers = new Map<string, Container | undefined>()
  readonly #specs = new WeakMap<Container, FnSpec>()
  /** Stopped containers whose files a volume is about to get, by Docker's id. */
  readonly #held = new Map<string, Container>()
  readonly #launches = new Set<Promise<unknown>>()
  readonly #weights = new ContainerWeights()
  #isClosed = false

  constructor(options: LauncherOptions) {
    this.#options = options
    const { engine, config, nodeId, newId, onNotice } = options
    const onGivenUp = (reason: string) => onNotice(`cannot create spare networks: ${reason}`)
    this.networks = new Networks({ engine, config, nodeId, newId, onGivenUp })
  }

  /** Creates, attaches to and starts a container. Rejects with `FndError` or `DockerError`. */
  launch(request: LaunchRequest): Promise<Container> {
    const start = () => this.#launch(request)
    const launch = (request.spec.mount?.start(start) ?? start()).finally(() =>
      this.#launches.delete(launch),
    )
    this.#launches.add(launch)
    return launch
  }

  /** The running containers of functions that serve more than one call. */
  running(): [Container, FnSpec][] {
    const found: [Container, FnSpec][] = []
    for (const container of this.#containers.values()) {
      if (container === undefined || container.exit !== undefined) continue
      const spec = this.#specs.get(container)
      if (spec !== undefined && spec.format !== 'default' && !spec.isService)
        found.push([container, spec])
    }
    return found
  }

  async #launch(request: LaunchRequest): Promise<Container> {
    const { listenInside } = request.spec
    const hostName = fixedHostNameOf(request)
    if (listenInside !== undefined) {
      return this.#launchOn(request, await this.networks.takeWithPort(listenInside, hostName))
    }
    const network = this.networks.take(request.spec, hostName)
    try {
      return await this.#launchOn(request, network)
    } catch (cause) {
      // The holder of a spare network may be gone, for example after a restart of the daemon.
      const isJoined = network.mode.startsWith('container:')
      if (!(isJoined && cause instanceof DockerError && joinErrorPattern.test(cause.message)))
        throw cause
      return this.#launchOn(request, this.networks.plain())
    }
  }

  async #launchOn(request: LaunchRequest, network: Network): Promise<Container> {
    const { engine, config, limits, nodeId } = this.#options
    const { service, output = this.#options.output } = request
    const { spec, instanceId, containerId, image, env, iofsSource, stdout } = request
    this.#containers.set(containerId, undefined)
    let container: Container | undefined
    let weight: Weight | undefined
    try {
      this.#throwIfClosed()
      const daemon = await engine.facts()
      if (daemon.hasCpuWeights) weight = this.#weights.add(spec.appId)
      const inspected =
        spec.mount && (await engine.request(docker => docker.getImage(image).inspect()))
      const options = createOptions({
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
        network: network.mode,
        daemon,
        cpuShares: weight?.shares,
        userProcessesMax: daemon.isPodman
          ? Math.min(processesHardMax(), userProcessesMax)
          : undefined,
      })
      const { id } = await engine.request(docker => docker.createContainer(options))
      container = new Container({ engine, instanceId, id, output, stdout, service })
      this.#containers.set(containerId, container)
      void container.removed.then(() => this.#forget(containerId, network, weight))
      this.#throwIfClosed()
      await container.start()
      this.#specs.set(container, spec)
      weight?.attach(container)
      return container
    } catch (cause) {
      if (container === undefined) this.#forget(containerId, network, weight)
      else await container.remove()
      throw cause
    }
  }

  /** Gives `use` the id of a container that is never started, so that it can read the image. */
  async withIdleContainer<T>(image: string, use: (id: string) => Promise<T>): Promise<T> {
    const { engine, config, nodeId, newId } = this.#options
    const label = newId()
    const options = {
      Image: image,
      Entrypoint: ['/none'],
      Labels: labelsOf(nodeId, label, config.labelTag),
      HostConfig: { NetworkMode: 'none' },
    }
    this.#containers.set(label, undefined)
    try {
      const { id } = await engine.request(docker => docker.createContainer(options))
      await using _ = { [Symbol.asyncDispose]: () => this.#removeStray(id) }
      return await use(id)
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
    this.#containers.delete(containerId)
    weight?.release()
    network.release()
  }

  /** Removes containers that have this node's label but are not tracked. */
  async removeStrays(): Promise<void> {
    const { engine, nodeId, onNotice } = this.#options
    try {
      const filters = { label: [`${nodeLabel}=${nodeId}`] }
      const listed = await engine.request(docker => docker.listContainers({ all: true, filters }))
      if (!Array.isArray(listed)) return onNotice(`${engine.address} is not a Docker daemon`)
      for (const [id, { isHeld }] of this.#held) if (!isHeld) this.#held.delete(id)
      const strays = listed.filter(({ Id, Labels }) => {
        if (this.#held.has(Id)) return false
        const label = Labels[instanceLabel] ?? ''
        return !this.#containers.has(label) && !this.networks.known.has(label)
      })
      const removers = Array.from({ length: removersMax }, async () => {
        for (let stray = strays.pop(); stray !== undefined; stray = strays.pop()) {
          await this.#removeStray(stray.Id)
        }
      })
      await Promise.all(removers)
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
      const strays = running.filter(
        ({ Labels, Mounts }) =>
          !this.#containers.has(Labels[instanceLabel] ?? '') &&
          Mounts?.some(({ Source }) => /\/volumes\/[^/]+\/\d+\/files\//.test(Source)),
      )
      if (strays.length === 0) return
      for (const { Id } of strays) await this.#removeStray(Id)
    }
    throw new FndError('docker-unavailable', { detail: 'a container with a volume does not stop' })
  }

  async #removeStray(id: string): Promise<void> {
    const { engine, onNotice } = this.#options
    try {
      await engine.request(docker => docker.getContainer(id).remove({ force: true, v: true }))
    } catch (cause) {
      // 404 and 409: the container is gone or being removed. The next sweep retries the others.
      if (!(cause instanceof DockerError)) throw cause
      if ([404, 409].includes(cause.statusCode)) return
      onNotice(`cannot remove a container left by an earlier run: ${cause.message}`)
    }
  }

  /** Removes all containers, including those that are still being launched. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([...this.#containers.values()].map(container => container?.remove()))
    await Promise.allSettled(this.#launches)
    await Promise.all([...this.#held.values()].map(container => container.delete()))
    await this.networks.close()
  }
}

/** Linux's default `pid_max`. */
const userProcessesMax = 32_768
/** Parallel removals; limited because the daemon has functions to start meanwhile. */
const removersMax = 4
const joinErrorPattern = /network|namespace|no such container|not running/i
