/**
 * Assigns networks to containers. Creating a network namespace is half the cost of a start, so
 * spare ones are created in advance, each kept alive by an idle holder container. One function
 * container joins each, and the holder is removed together with it.
 */

import { existsSync } from 'node:fs'
import type { ContainerInfo, ContainerInspectInfo } from 'dockerode'
import { assert, FndError } from '../../../base/errors.ts'
import { SingleFlight } from '../../../base/serial.ts'
import type { DockerConfig } from '../../../config/docker.ts'
import { isSystemError } from '../../../linux/errors.ts'
import type { StartSpec } from '../../driver.ts'
import { instanceLabel, labelsOf } from '../container/container-spec.ts'
import { DockerError, type Engine } from '../daemon/engine.ts'
import { isOperational } from '../daemon/failures.ts'
import { isSnap, snapAdvice, snapProblem } from '../daemon/snap.ts'
import {
  describeExit,
  ensureOwnImage,
  holderImage,
  ownContainerOptions,
} from '../own-containers.ts'
import { openNetworkOf, waitForHolder } from './enter-network.ts'

export interface Network {
  /** Docker's NetworkMode. */
  readonly mode: string
  /** The network's holder container, and what fnd has opened in the network. */
  readonly resources: DisposableStack
  /** Releases `resources`. Idempotent. */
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
  readonly onNotice: (detail: string) => void
  /** Whether a container that stays at the daemon has joined the network of this holder. */
  readonly isNeeded: (holderId: string) => boolean
}

/** Delay before a spare is replaced, so that the start that took it gets the CPU first. */
const refillMs = 500
const failuresMax = 3
const exitPollMs = 50
const exitPollsMax = 20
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
      return connect(network, spec, await this.#awaitHolder(holder.id))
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

  /** Resolves when the holder's program runs. Rejects with its output if it has exited. */
  async #awaitHolder(id: string): Promise<ContainerInspectInfo> {
    let info = await this.#inspect(id)
    if (info.State.Running) await waitForHolder(info.State.Pid)
    // The daemon learns of an exit a moment later. A process that fnd cannot see looks the same.
    for (let polls = 0; polls < exitPollsMax && info.State.Running; polls++) {
      if (existsSync(`/proc/${info.State.Pid}`)) break
      await Bun.sleep(exitPollMs)
      info = await this.#inspect(id)
    }
    if (info.State.Running) return info
    const { engine } = this.#options
    const exit = await describeExit(engine, id, info.State.ExitCode)
    const cause = isSnap(engine.lastFacts) ? `; ${snapProblem}; ${snapAdvice}` : ''
    throw new FndError('init-failed', { detail: `the holder of its network ${exit}${cause}` })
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

  /**
   * The network of a kept container, whose holder is started again and connected. Rejects with
   * `FndError`, `DockerError` or a system error.
   */
  async reopen(mode: string, spec: StartSpec): Promise<Network> {
    const [, id] = /^container:(.*)/.exec(mode) ?? []
    if (id === undefined) return this.plain(mode)
    // The holder may still be stopping.
    await Promise.all(this.#removals)
    const { Config, HostConfig } = await this.#inspect(id)
    const holder = {
      id,
      label: Config.Labels[instanceLabel] ?? '',
      network: HostConfig.NetworkMode ?? '',
    }
    this.#count(holder.network, 1)
    const network = this.#held(holder)
    try {
      // Unlike a start, this gives a new namespace even if the holder has been left running.
      await this.#options.engine.request(docker => docker.getContainer(id).restart({ t: 0 }))
      return connect(network, spec, await this.#awaitHolder(id))
    } catch (cause) {
      network.release()
      throw cause
    }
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
        if (this.#failures === failuresMax)
          this.#options.onNotice(`cannot create spare networks: ${cause.message}`)
        return this.#refillIn(refillMs)
      }
    }
  }

  async #createHolder(hostName?: string): Promise<Holder> {
    const { engine, config, nodeId, newId } = this.#options
    this.#image ??= ensureOwnImage(engine, holderImage)
    await this.#image.catch(cause => {
      this.#image = undefined
      throw cause
    })
    const daemon = await engine.facts()
    const network = this.#leastUsed()
    const name = newId().toLowerCase()
    const label = `network-${name}`
    const labels = labelsOf(nodeId, label, config.labelTag)
    this.known.add(label)
    const options = {
      ...ownContainerOptions(holderImage, { labels, network, daemon }),
      name: `fnd-net-${name}`,
      Hostname: hostName ?? `fnd-${name}`,
    }
    const container = await engine
      .request(docker => docker.createContainer(options))
      .catch(cause => {
        // If the holder was created anyway, the sweep removes it. The image may have been deleted.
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

  #remove(holder: Holder): Promise<void> {
    this.#count(holder.network, -1)
    const removal = this.#removeNow(holder).finally(() => this.#removals.delete(removal))
    this.#removals.add(removal)
    return removal
  }

  async #removeNow({ id, label }: Holder): Promise<void> {
    try {
      await this.#options.engine.request(docker => {
        const holder = docker.getContainer(id)
        return this.#options.isNeeded(id) ? holder.kill() : holder.remove({ force: true, v: true })
      }, removeTimeoutMs)
    } catch (cause) {
      if (!isOperational(cause)) throw cause
      // The holder is gone, stopped or being removed. The next sweep finds any other leftover.
      if (cause instanceof DockerError && [404, 409].includes(cause.statusCode)) return
      this.#options.onNotice(`cannot remove network holder ${id.slice(0, 12)}: ${cause.message}`)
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
