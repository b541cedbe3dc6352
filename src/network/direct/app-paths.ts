/**
 * Keeps the direct paths between the containers of one app on this node up to date.
 * docs/decisions/0051-direct-path.md gives the reasons.
 */
import { assert } from '../../base/errors.ts'
import type { Address } from '../../base/parse/address.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { ContainerNetwork } from '../../exec/network.ts'
import type { ContainerNames } from '../container-names.ts'
import type { ServiceName } from '../named-ports.ts'
import { isLasting } from '../open-table.ts'
import { choosePath, type Path, type PathFacts } from './choice.ts'
import { PathEnd, type Redirection } from './path-end.ts'
import { tryPath } from './trial.ts'
import {
  expiryOf,
  lastingObstacleOf,
  type Obstacle,
  resultOf,
  type TrialResult,
  trialWaitMsOf,
} from './trial-results.ts'

export interface AppContainer {
  readonly fnId: string
  readonly address: string
  readonly network: ContainerNetwork
  readonly names: Pick<ContainerNames, 'hostOf' | 'reaches' | 'subnet'>
}

/** An address that leads to a service. */
export interface Destination
  extends Pick<PathFacts, 'service'>,
    Pick<ServiceName, 'fnId' | 'networks'> {
  /** The address on the host's loopback. */
  readonly host: string
  /** Absent for the address of a private port, which is the same in every container. */
  readonly name?: ServiceName
  /** Each port that clients use, with the port on which the server listens for it. */
  readonly ports: readonly { readonly from: number; readonly to: number }[]
  /** The ready instances on this node. Undefined stands for one without a known container. */
  readonly ready: readonly (AppContainer | undefined)[]
}

export interface AppPathsDeps {
  readonly clock: TimerClock
  /** Calls `update` before it returns. */
  readonly onOutdated: () => void
  /** A path that has worked has failed its trial. */
  readonly onLost: (obstacle: Obstacle) => void
}

interface Trial {
  readonly result: TrialResult
  /** The next update repeats a `due` trial. An `expired` one is due at the next new connection. */
  state: 'valid' | 'expired' | 'due'
  readonly cancelExpiry: () => void
}

interface Client {
  end?: PathEnd
  isRedirected: boolean
  isHeld: boolean
  /** By server. */
  readonly trials: Map<AppContainer, Trial>
}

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

  get hasRules(): boolean {
    return this.isInUse || this.#clients.values().some(({ isHeld }) => isHeld)
  }

  /** Why a client uses the relay although its server would qualify. */
  get whyRelayed(): Obstacle | undefined {
    return this.#allTrials()
      .map(({ result }) => lastingObstacleOf(result))
      .find(Boolean)
  }

  add(container: AppContainer): void {
    this.#clients.set(container, { isRedirected: false, isHeld: false, trials: new Map() })
  }

  remove(container: AppContainer): void {
    const client = this.#clients.get(container)
    client?.end?.[Symbol.dispose]()
    for (const trial of client?.trials.values() ?? []) trial.cancelExpiry()
    this.#clients.delete(container)
    for (const { trials } of this.#clients.values()) {
      trials.get(container)?.cancelExpiry()
      trials.delete(container)
    }
  }

  /** Throws `SyscallError`. The next update then does what is missing. */
  update(destinations: readonly Destination[]): void {
    for (const [container, client] of this.#clients) {
      const reached = destinations.filter(one => container.names.reaches(one))
      const redirections = reached.flatMap(one => this.#redirectionsOf(container, one))
      client.end?.redirect(this, redirections)
      client.isRedirected = redirections.length > 0
      const held = reached
        .filter(({ ready: [server] }) => server && client.trials.get(server)?.state === 'expired')
        .map(one => hostIn(container, one))
      client.end?.hold(held)
      client.isHeld = held.length > 0
    }
  }

  /** Tries every path again, so that `whyRelayed` tells the present state. */
  repeatTrials(): void {
    for (const trial of this.#allTrials()) trial.state = 'due'
    this.#deps.onOutdated()
  }

  /** Removes the rules. Connections that are already open keep working. */
  [Symbol.dispose](): void {
    for (const container of this.containers) this.remove(container)
  }

  #redirectionsOf(client: AppContainer, destination: Destination): Redirection[] {
    const { ports, ready } = destination
    const host = hostIn(client, destination)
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
        isReachable:
          trial === undefined || trial.state === 'due' ? undefined : trial.result.failures === 0,
      }
    })
    return choosePath({ service, ready: instances })
  }

  #try(client: AppContainer, server: AppContainer): void {
    const { clock, onOutdated, onLost } = this.#deps
    const state = this.#clientOf(client)
    const previous = state.trials.get(server)
    const whyNot = this.#findObstacle(client, server, trialWaitMsOf(previous?.result))
    const result = resultOf(previous?.result, whyNot)
    const { afterMs, action } = expiryOf(result, state.end?.canHold === true)
    const expire = (): void => {
      trial.state = action === 'hold' ? 'expired' : 'due'
      onOutdated()
    }
    const trial: Trial = { result, state: 'valid', cancelExpiry: clock.after(afterMs, expire) }
    previous?.cancelExpiry()
    state.trials.set(server, trial)
    if (whyNot !== undefined && previous?.result.failures === 0) onLost(whyNot)
  }

  #findObstacle(client: AppContainer, server: AppContainer, waitMs: number): Obstacle | undefined {
    try {
      return tryPath(this.#endOf(client), this.#endOf(server), waitMs) ? undefined : unreachable
    } catch (cause) {
      if (!isLasting(cause)) throw cause
      return { isRefused: true, detail: `the kernel refuses the direct path; ${cause.message}` }
    }
  }

  #endOf(container: AppContainer): PathEnd {
    const client = this.#clientOf(container)
    client.end ??= new PathEnd(container.network, container.address, () => this.#onHeld(client))
    return client.end
  }

  #onHeld({ trials }: Client): void {
    const expired = [...trials.values()].filter(({ state }) => state === 'expired')
    for (const trial of expired) trial.state = 'due'
    // The connections that have waited together need only one trial.
    if (expired.length > 0) this.#deps.onOutdated()
  }

  #allTrials(): Trial[] {
    return [...this.#clients.values()].flatMap(({ trials }) => [...trials.values()])
  }

  #clientOf(container: AppContainer): Client {
    const client = this.#clients.get(container)
    assert(client !== undefined, 'only containers that have been added get a path')
    return client
  }
}

function hostIn({ names }: AppContainer, { host, name }: Destination): string {
  return name === undefined ? host : names.hostOf(name)
}
