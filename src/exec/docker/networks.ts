/**
 * Assigns networks to containers. Creating a network namespace is half the cost of a start, so
 * spare ones are created in advance, each kept alive by an idle holder container. One function
 * container joins each, and the holder is removed together with it.
 */

import { existsSync } from 'node:fs'
import type { ContainerCreateOptions, ContainerInfo, ContainerInspectInfo } from 'dockerode'
import { assert, FndError } from '../../base/errors.ts'
import { SingleFlight } from '../../base/serial.ts'
import type { DockerConfig } from '../../config/docker.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { StartSpec } from '../driver.ts'
import { pauseProgram } from '../host/pause-program.ts'
import { instanceLabel, labelsOf } from './container-spec.ts'
import { DockerError, type Engine } from './engine.ts'
import { openNetworkOf, waitForHolder } from './enter-network.ts'
import { isOperational } from './failures.ts'
import { userProcessesMaxOn } from './process-limit.ts'
import { isSnap, snapAdvice, snapProblem } from './snap.ts'

export interface Network {
  /** Docker's NetworkMode. */
  readonly mode: string
  /** Its holder, and what fnd has opened in it. */
  readonly resources: DisposableStack
  /** Releases those. Idempotent. */
  release(): void
}

interface Holder {
  /** Docker's container id. */
  readonly id: string
  readonly label: string
  readonly network: string
}

export interface NetworksOptions {
  readonly engine: Engine
  readonly config: DockerConfig
  readonly nodeId: string
  readonly newId: () => string
  /** Called once when creating spare networks keeps failing. */
  readonly onGivenUp: (reason: string) => void
}

const holderImage = 'fnd.io/network-holder:1'
/**
 * The holder needs one thread and a few pages. But the limits already bind `runc init`, which
 * precedes it, has several threads and 4 MB, and aborts if it cannot start a further thread.
 */
const holderMemoryBytes = 32 * 1024 * 1024
const holderThreadsMax = 64
/** Delay before a spare is replaced, so that the start that took it gets the CPU first. */
const refillMs = 500
const failuresMax = 3
const retryMs = 30_000
const removeTimeoutMs = 20_000

export class Networks {
  readonly #options: NetworksOptions
  readonly #waiting: Holder[] = []
  /** Containers on each network, waiting holders too. */
  readonly #uses = new Map<string, number>()
  /** Labels of holders, added before they are created, so that the driver's sweep skips them. */
  readonly known = new Set<string>()
  readonly #removals = new Set<Promise<void>>()
  #timer: ReturnType<typeof setTimeout> | undefined
  readonly #refilling = new SingleFlight(() => this.#refill())
  #image: Promise<void> | undefined
  #failures = 0
  #areSparesEnabled = false
  #isClosed = false

  constructor(options: NetworksOptions) {
    this.#options = options
  }

  /** Begins to create spare networks, once this node is known to run containers. */
  enableSpares(): void {
    if (this.#areSparesEnabled) return
    this.#areSparesEnabled = true
    this.#refillIn(refillMs)
  }

  get waiting(): number {
    return this.#waiting.length
  }

  take(spec: StartSpec, hostName?: string): Network {
    if (spec.network === 'none') return networkOf('none', () => undefined)
    const holder = this.#takeSpare(hostName)
    if (holder !== undefined) return this.#held(holder)
    return this.plain()
  }

  /** A network that is connected before its container starts. */
  async takeConnected(spec: StartSpec, hostName?: string, isLastTry = false): Promise<Network> {
    const spare = this.#takeSpare(hostName)
    const holder = spare ?? (await this.#createHolder(hostName))
    const network = this.#held(holder)
    try {
      const info = await this.#inspect(holder.id)
      if (!info.State.Running) throw this.#exitError(info)
      await waitForHolder(info.State.Pid)
      return connect(network, spec, info)
    } catch (cause) {
      network.release()
      // A spare holder may be gone, and a new one can fail after Docker has reported its start.
      const mayRetry = !isLastTry && (isOperational(cause) || isSystemError(cause))
      if (spare === undefined && !mayRetry) throw cause
      return this.takeConnected(spec, hostName, isLastTry || spare === undefined)
    }
  }

  /** Connects the network of a container that has started, unless it has exited again. */
  async connectRunning(network: Network, spec: StartSpec, containerId: string): Promise<void> {
    if (spec.appNetwork === undefined && spec.listenInside === undefined) return
    const [, id = containerId] = /^container:(.*)/.exec(network.mode) ?? []
    try {
      const info = await this.#inspect(id)
      // The daemon learns of an exit a moment later.
      const isGone = id === containerId && !existsSync(`/proc/${info.State.Pid}/ns/net`)
      if (info.State.Running && !isGone && !network.resources.disposed) connect(network, spec, info)
    } catch (cause) {
      const { code, statusCode } = Object(cause)
      if (statusCode !== 404 && code !== 'ENOENT' && code !== 'ESRCH') throw cause
    }
  }

  #exitError({ State }: ContainerInspectInfo): FndError {
    const cause = isSnap(this.#options.engine.lastFacts) ? `: ${snapProblem}; ${snapAdvice}` : ''
    const detail = `the holder of its network has exited with code ${State.ExitCode}${cause}`
    return new FndError('init-failed', { detail })
  }

  #inspect(id: string): Promise<ContainerInspectInfo> {
    return this.#options.engine.request(docker => docker.getContainer(id).inspect())
  }

  /** The network of a container that an earlier process of fnd has started. */
  takeOver(mode: string, holder: ContainerInfo | undefined): Network {
    if (holder === undefined) return this.plain(mode)
    const label = holder.Labels[instanceLabel] ?? ''
    const [network = this.#leastUsed()] = Object.keys(holder.NetworkSettings?.Networks ?? {})
    this.known.add(label)
    this.#count(network, 1)
    return this.#held({ id: holder.Id, label, network })
  }

  /** A container gets the host name of its holder, so one with a fixed name cannot use a spare. */
  #takeSpare(hostName: string | undefined): Holder | undefined {
    this.#refillIn(refillMs)
    return hostName === undefined ? this.#waiting.shift() : undefined
  }

  /** A network namespace that is created together with the container. */
  plain(network = this.#leastUsed()): Network {
    this.#count(network, 1)
    return networkOf(network, () => this.#count(network, -1))
  }

  #held(holder: Holder): Network {
    return networkOf(`container:${holder.id}`, () => void this.#remove(holder))
  }

  /** Replaces the spare networks, which may not have survived a restart of the daemon. */
  async reset(): Promise<void> {
    this.#image = undefined
    const holders = this.#waiting.splice(0)
    await Promise.all(holders.map(holder => this.#remove(holder)))
    this.#failures = 0
    clearTimeout(this.#timer)
    this.#timer = undefined
    this.#refillIn(refillMs)
  }

  /** Removes all that is left, and waits for removals under way. */
  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#timer)
    await this.#refilling.settled()
    for (const holder of this.#waiting.splice(0)) void this.#remove(holder)
    await Promise.all(this.#removals)
  }

  #leastUsed(): string {
    const { networks } = this.#options.config
    const [first = 'bridge', ...others] = networks
    const uses = (name: string) => this.#uses.get(name) ?? 0
    return others.reduce((least, name) => (uses(name) < uses(least) ? name : least), first)
  }

  #count(network: string, by: 1 | -1): void {
    const uses = (this.#uses.get(network) ?? 0) + by
    assert(uses >= 0, 'a network is released once')
    this.#uses.set(network, uses)
  }

  #refillIn(delayMs: number): void {
    if (this.#isClosed || !this.#areSparesEnabled || this.#timer !== undefined) return
    if (this.#options.config.networkPoolSize === 0) return
    const wait = this.#failures >= failuresMax ? Math.max(delayMs, retryMs) : delayMs
    this.#timer = setTimeout(() => {
      this.#timer = undefined
      void this.#refilling.run()
    }, wait)
    this.#timer.unref()
  }

  async #refill(): Promise<void> {
    while (!this.#isClosed && this.#waiting.length < this.#options.config.networkPoolSize) {
      try {
        this.#waiting.push(await this.#createHolder())
        this.#failures = 0
      } catch (cause) {
        if (!isOperational(cause)) throw cause
        this.#failures += 1
        if (this.#failures === failuresMax) this.#options.onGivenUp((cause as Error).message)
        return this.#refillIn(refillMs)
      }
    }
  }

  async #createHolder(hostName?: string): Promise<Holder> {
    const { engine, config, nodeId, newId } = this.#options
    this.#image ??= this.#ensureImage()
    await this.#image.catch(cause => {
      this.#image = undefined
      throw cause
    })
    const processesMax = userProcessesMaxOn(await engine.facts())
    const network = this.#leastUsed()
    const name = newId().toLowerCase()
    const label = `network-${name}`
    const labels = labelsOf(nodeId, label, config.labelTag)
    this.known.add(label)
    const options = { labels, name, network, processesMax, hostName: hostName ?? `fnd-${name}` }
    const container = await engine
      .request(docker => docker.createContainer(holderOptions(options)))
      .catch(cause => {
        // If it was created anyway, the sweep removes it. The image may have been deleted.
        this.known.delete(label)
        if (cause instanceof DockerError) this.#image = undefined
        throw cause
      })
    const holder = { id: container.id, label, network }
    this.#count(network, 1)
    try {
      await engine.request(docker => docker.getContainer(holder.id).start())
      return holder
    } catch (cause) {
      await this.#remove(holder)
      throw cause
    }
  }

  /** Imports the holder image, unless the daemon has it. */
  async #ensureImage(): Promise<void> {
    const { engine } = this.#options
    try {
      await engine.request(docker => docker.getImage(holderImage).inspect())
      return
    } catch (cause) {
      if (!(cause instanceof DockerError) || cause.statusCode !== 404) throw cause
    }
    const { Arch = '' } = await engine.request(docker => docker.version())
    const cpu = Arch === 'arm64' || Arch === 'aarch64' ? 'arm64' : 'x64'
    const archive = (await import('tar-stream')).default.pack()
    archive.entry({ name: 'hold', mode: 0o755 }, Buffer.from(pauseProgram(cpu)))
    archive.finalize()
    await engine.request(async docker => {
      const changes = ['ENTRYPOINT ["/hold"]']
      // podman ignores a separate `tag`.
      const response = await docker.importImage(archive, { repo: holderImage, changes } as never)
      for await (const _ of response as unknown as AsyncIterable<Uint8Array>);
    })
  }

  #remove(holder: Holder): Promise<void> {
    this.#count(holder.network, -1)
    const removal = this.#removeNow(holder).finally(() => this.#removals.delete(removal))
    this.#removals.add(removal)
    return removal
  }

  async #removeNow({ id, label }: Holder): Promise<void> {
    try {
      await this.#options.engine.request(
        docker => docker.getContainer(id).remove({ force: true, v: true }),
        removeTimeoutMs,
      )
    } catch (cause) {
      // Already removed, or the daemon is unreachable; the driver's sweep finds leftovers.
      if (!isOperational(cause)) throw cause
    } finally {
      this.known.delete(label)
    }
  }
}

function networkOf(mode: string, onRelease: () => void): Network {
  const resources = new DisposableStack()
  resources.defer(onRelease)
  return { mode, resources, release: () => resources.dispose() }
}

/** Gives a network the rules, names and ports of its app. `owner` is the container that has it. */
function connect(network: Network, spec: StartSpec, owner: ContainerInspectInfo): Network {
  const { mode, resources } = network
  if (mode.startsWith('container:')) resources.use(spec.listenInside?.(owner.State.Pid))
  resources.use(spec.appNetwork?.addContainer(openNetworkOf(owner, resources)))
  return network
}

function holderOptions(about: {
  readonly name: string
  readonly hostName: string
  readonly labels: Record<string, string>
  readonly network: string
  readonly processesMax: number | undefined
}): ContainerCreateOptions {
  return {
    name: `fnd-net-${about.name}`,
    Hostname: about.hostName,
    Image: holderImage,
    User: '65534:65534',
    // As PID 1 the holder ignores other signals, and the daemon's shutdown would wait for it.
    StopSignal: 'SIGKILL',
    Labels: about.labels,
    HostConfig: {
      NetworkMode: about.network,
      // With the daemon's default init, fnd would not recognise the holder's process.
      Init: false,
      ReadonlyRootfs: true,
      CapDrop: ['ALL'],
      SecurityOpt: ['no-new-privileges'],
      Memory: holderMemoryBytes,
      MemorySwap: holderMemoryBytes,
      PidsLimit: holderThreadsMax,
      // podman's defaults are the kernel's maxima, which not every root may set.
      Ulimits: Object.entries({ nofile: 256, nproc: about.processesMax }).flatMap(([Name, max]) =>
        max === undefined ? [] : { Name, Soft: max, Hard: max },
      ),
      LogConfig: { Type: 'none', Config: {} },
    },
  }
}
