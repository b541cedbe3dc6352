/** This node's instances with private ports: which gets a connection, and where they listen. */
import { setImmediate } from 'node:timers/promises'
import { joinOrRun } from '../base/serial.ts'
import type { Clock } from '../base/time/clock.ts'
import type { FnSpec, StartSpec, TcpPorts } from '../exec/driver.ts'
import type { ManagedPool } from '../exec/managed-pool.ts'
import type { ContainerNetwork } from '../exec/network.ts'
import { reachablePorts } from '../exec/process/sockets/listeners.ts'
import type { StartProgress } from '../exec/readiness/progress.ts'
import { startTimeoutMsOf } from '../exec/readiness/web.ts'
import type { PortState } from './open-ports.ts'
import type { Target } from './peer-streams.ts'

export interface LocalServersDeps {
  readonly clock: Clock
  readonly pool: Pick<ManagedPool, 'allTcpPortsOf' | 'holdingOf'>
  /** Returns the spec of the version that serves. */
  readonly specOf: (fnId: string) => FnSpec | undefined
  /** The starts under way, if the function is a member of a replica group. */
  readonly memberStartsOf: (fnId: string) => readonly StartProgress[]
}

interface Container {
  readonly key: string
  readonly progress: StartSpec['progress']
  readonly network: ContainerNetwork
  readonly addedMs: number
  /** The addresses for connections that arrive before the instance is ready. */
  readonly tcp: TcpPorts
  /** The ports on which the container has been seen to listen. */
  readonly seen: Set<number>
}

export class LocalServers {
  readonly #deps: LocalServersDeps
  /** The containers of instances with `any-port`, oldest first. */
  readonly #containers = new Set<Container>()
  readonly #readings = new Map<Container, Promise<number[]>>()
  readonly #leaving = new WeakSet<TcpPorts>()
  readonly #lastPicks = new WeakMap<TcpPorts, number>()
  #picks = 0

  constructor(deps: LocalServersDeps) {
    this.#deps = deps
  }

  addContainer({ key, progress }: StartSpec, network: ContainerNetwork): Disposable {
    const { address: host } = network
    const gone = new AbortController()
    const addressOf = (port: number) => (host === undefined ? undefined : { host, port })
    const tcp = { addressOf, boundAddressOf: addressOf, stopping: gone.signal, refusesCalls: true }
    const addedMs = this.#deps.clock.monotonicMs()
    const container: Container = { key, progress, network, addedMs, tcp, seen: new Set() }
    this.#containers.add(container)
    return {
      [Symbol.dispose]: () => {
        this.#containers.delete(container)
        gone.abort()
      },
    }
  }

  /** From now on, the instance gets a connection only if no other instance can take it. */
  markLeaving(instance: TcpPorts): void {
    this.#leaving.add(instance)
  }

  readyOf(fnId: string): TcpPorts[] {
    const spec = this.#deps.specOf(fnId)
    const all = spec === undefined ? [] : this.#deps.pool.allTcpPortsOf(spec.key)
    const staying = all.filter(one => !this.#leaving.has(one))
    return staying.length > 0 ? staying : all
  }

  /** Picks the instance for a connection, in round-robin order. */
  pick(target: Target): TcpPorts | undefined {
    const lastPickOf = (one: TcpPorts) => this.#lastPicks.get(one) ?? 0
    const [next] = this.#candidatesFor(target).sort((a, b) => lastPickOf(a) - lastPickOf(b))
    if (next !== undefined) this.#lastPicks.set(next, ++this.#picks)
    return next
  }

  #candidatesFor({ fnId, port, isEarly, isSetup }: Target): TcpPorts[] {
    const ready = this.readyOf(fnId)
    const members = ready.length === 0 ? this.#startingMembersOf(fnId) : []
    if (members.length > 0) return members
    // The other clients of a port in `tcp` are promised a server that is ready.
    const takesUnready =
      isSetup || (ready.length === 0 && !this.#deps.specOf(fnId)?.service?.tcpPorts?.includes(port))
    const unready = takesUnready ? this.#unreadyOf({ fnId, port }) : []
    if (unready.length > 0) return unready
    return [...ready, ...(isEarly ? this.#startingOf(fnId).map(({ tcp }) => tcp) : [])]
  }

  /** A member of a replica group may become ready only once the others have reached it. */
  #startingMembersOf(fnId: string): TcpPorts[] {
    const { key, service } = this.#deps.specOf(fnId) ?? {}
    return this.#deps.memberStartsOf(fnId).flatMap(({ spec, addressOf }): TcpPorts[] => {
      if (spec.key !== key || addressOf === undefined) return []
      const tcp: TcpPorts = {
        addressOf: port =>
          service?.opensAnyPort || service?.tcpPorts?.includes(port) ? addressOf(port) : undefined,
        boundAddressOf: addressOf,
        // The connections of a member stay open until its process closes them.
        stopping: new AbortController().signal,
        refusesCalls: true,
      }
      return [tcp]
    })
  }

  /** The instances of any version that listen, and have not become ready in the usual time. */
  #unreadyOf({ fnId, port }: Target): TcpPorts[] {
    return [...this.#containers].flatMap(({ progress, tcp }) => {
      if (progress?.spec.fnId !== fnId || progress.hasEnded) return []
      // PostgreSQL listens during its recovery, but rejects every client.
      if (progress.condition.port === port) return []
      return progress.stage !== 'starting' && progress.ports?.reachable.includes(port) ? tcp : []
    })
  }

  /**
   * Reads the kernel's socket tables instead of connecting, because servers log a trial connection,
   * or even ban its host.
   */
  async stateOf({ fnId, port }: Target): Promise<PortState> {
    const spec = this.#deps.specOf(fnId)
    if (spec === undefined) return 'pending'
    const ready = this.readyOf(fnId)
    if (ready.length === 0 && this.#unreadyOf({ fnId, port }).length > 0) return 'ready'
    let isPending = ready.length === 0
    for (const instance of ready) {
      const { host } = instance.addressOf(port) ?? {}
      if (host === undefined) continue
      const container = [...this.#containers].findLast(one => one.network.address === host)
      // If fnd cannot enter the container's network, only a connection attempt can tell.
      if (container === undefined || (await this.#listens(container, port))) return 'ready'
      const isNew = this.#deps.clock.monotonicMs() - container.addedMs < startTimeoutMsOf(spec)
      isPending ||= (isNew && !container.seen.has(port)) || instance.stopping.aborted
    }
    for (const one of this.#startingOf(fnId))
      if (await this.#listens(one, port))
        return this.#startingMembersOf(fnId).length > 0 ? 'ready' : 'early'
    return isPending ? 'pending' : 'closed'
  }

  #startingOf(fnId: string): Container[] {
    const { key = '' } = this.#deps.specOf(fnId) ?? {}
    const newestFirst = [...this.#containers].filter(one => one.key === key).reverse()
    return newestFirst.slice(0, this.#deps.pool.holdingOf(key).starting)
  }

  async #listens(container: Container, port: number): Promise<boolean> {
    // The lookups in one turn of the event loop share one read of the socket tables, so that a port
    // scan cannot block the loop.
    const ports = await joinOrRun(this.#readings, container, async () => {
      await setImmediate()
      return this.#containers.has(container) ? container.network.enter(reachablePorts) : []
    })
    if (ports.includes(port)) container.seen.add(port)
    return ports.includes(port)
  }
}
