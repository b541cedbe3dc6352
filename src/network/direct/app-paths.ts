/**
 * Keeps the direct paths between the containers of one app on this node up to date.
 * docs/decisions/0051-direct-path.md gives the reasons.
 */
import { assert } from '../../base/errors.ts'
import type { Address } from '../../base/parse/address.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { ContainerNetwork } from '../../exec/network.ts'
import { isLasting } from '../open-table.ts'
import { choosePath, type Path, type PathFacts } from './choice.ts'
import { PathEnd, type Redirection } from './path-end.ts'
import { tryPath } from './trial.ts'

export interface AppContainer {
  readonly fnId: string
  readonly address: string
  readonly network: ContainerNetwork
}

/** A loopback address that leads to a service. */
export interface Destination extends Pick<PathFacts, 'service'> {
  readonly host: string
  /** Each port that clients use, with the port on which the server listens for it. */
  readonly ports: readonly { readonly from: number; readonly to: number }[]
  /** The ready instances on this node. Undefined stands for one without a known container. */
  readonly ready: readonly (AppContainer | undefined)[]
}

export interface AppPathsDeps {
  readonly clock: TimerClock
  /** Asks for another `update`. */
  readonly onOutdated: () => void
}

export interface Obstacle {
  /** True if the kernel has refused a request, and false if packets do not get through. */
  readonly isRefused: boolean
  readonly detail: string
}

interface Trial {
  /** Undefined if the path works. */
  readonly whyNot: Obstacle | undefined
  /** How many trials have failed before this one. */
  readonly round: number
  isDue: boolean
  cancelRepeat?: () => void
}

interface Client {
  end?: PathEnd
  isRedirected: boolean
  /** By server. */
  readonly trials: Map<AppContainer, Trial>
}

/** The link of a new container can take a second to come up. After that, a failure is reported. */
const retriesMs = [20, 200, 1500]
/** A failed trial is repeated this often, because the operator may have removed the cause. */
const repeatMs = 60_000
const unreachable: Obstacle = { isRefused: false, detail: 'containers do not reach each other' }

export class AppPaths implements Disposable {
  readonly #deps: AppPathsDeps
  readonly #clients = new Map<AppContainer, Client>()

  constructor(deps: AppPathsDeps) {
    this.#deps = deps
  }

  get containers(): AppContainer[] {
    return [...this.#clients.keys()]
  }

  get isInUse(): boolean {
    return this.#clients.values().some(({ isRedirected }) => isRedirected)
  }

  /** Why a client uses the relay although its server would qualify. */
  get whyRelayed(): Obstacle | undefined {
    const trials = this.#clients.values().flatMap(({ trials }) => trials.values())
    return trials.find(({ whyNot, round }) => whyNot && round >= retriesMs.length)?.whyNot
  }

  add(container: AppContainer): void {
    this.#clients.set(container, { isRedirected: false, trials: new Map() })
  }

  remove(container: AppContainer): void {
    const client = this.#clients.get(container)
    client?.end?.[Symbol.dispose]()
    for (const trial of client?.trials.values() ?? []) trial.cancelRepeat?.()
    this.#clients.delete(container)
    for (const { trials } of this.#clients.values()) {
      trials.get(container)?.cancelRepeat?.()
      trials.delete(container)
    }
  }

  /** Throws `SyscallError`. The next update then does what is missing. */
  update(destinations: readonly Destination[]): void {
    for (const [container, client] of this.#clients) {
      const redirections = destinations.flatMap(one => this.#redirectionsOf(container, one))
      client.end?.redirect(this, redirections)
      client.isRedirected = redirections.length > 0
    }
  }

  /** Removes the rules. Connections that are already open keep working. */
  [Symbol.dispose](): void {
    for (const container of this.containers) this.remove(container)
  }

  #redirectionsOf(client: AppContainer, destination: Destination): Redirection[] {
    const { host, ports, ready } = destination
    const [server] = ready
    const path = this.#choose(client, destination)
    if (path === 'relay') return []
    assert(server !== undefined, 'only a container gets direct connections')
    if (path === 'trial') {
      this.#try(client, server)
      return this.#redirectionsOf(client, destination)
    }
    // The route must be there before the first connection to a port that is opened on demand.
    this.#endOf(client).route(host)
    const entryOf = (port: number): Address => this.#endOf(server).openEntry(port)
    return ports.map(({ from, to }) => ({ from: { host, port: from }, to: entryOf(to) }))
  }

  #choose(client: AppContainer, { service, ready }: Destination): Path {
    const instances = ready.map(server => {
      const trial = server && this.#clients.get(client)?.trials.get(server)
      return {
        isContainer: server !== undefined,
        isClientItself: server === client,
        isReachable: trial === undefined || trial.isDue ? undefined : trial.whyNot === undefined,
      }
    })
    return choosePath({ service, ready: instances })
  }

  #try(client: AppContainer, server: AppContainer): void {
    const { trials } = this.#clientOf(client)
    const round = (trials.get(server)?.round ?? -1) + 1
    const trial: Trial = { whyNot: this.#findObstacle(client, server), round, isDue: false }
    trials.set(server, trial)
    if (trial.whyNot === undefined) return
    trial.cancelRepeat = this.#deps.clock.after(retriesMs[round] ?? repeatMs, () => {
      trial.isDue = true
      this.#deps.onOutdated()
    })
  }

  #findObstacle(client: AppContainer, server: AppContainer): Obstacle | undefined {
    try {
      return tryPath(this.#endOf(client), this.#endOf(server)) ? undefined : unreachable
    } catch (cause) {
      if (!isLasting(cause)) throw cause
      return { isRefused: true, detail: `the kernel refuses the direct path; ${cause.message}` }
    }
  }

  #endOf(container: AppContainer): PathEnd {
    const client = this.#clientOf(container)
    client.end ??= new PathEnd(container.network, container.address)
    return client.end
  }

  #clientOf(container: AppContainer): Client {
    const client = this.#clients.get(container)
    assert(client !== undefined, 'only containers that have been added get a path')
    return client
  }
}
