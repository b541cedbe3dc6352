/**
 * Opens all private ports on the node's loopback, and inside the containers that may use them.
 *
 * A port's address is computed from its app, function and number, so it is the same on every node.
 * Each connection to it is counted against the limits (`clients.ts`), and joined to the one
 * instance of the service, on this node or on another (`relay.ts`). While that instance restarts or
 * moves, a new connection waits for it.
 */

import { contain } from '../base/faults.ts'
import { formatAddress } from '../base/parse/address.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Config } from '../config/config.ts'
import { whyNetworksAreClosed } from '../exec/docker/enter-network.ts'
import type { TcpPorts } from '../exec/driver.ts'
import { openFilesHardMax } from '../exec/host/host.ts'
import type { ContainerNetwork } from '../exec/network.ts'
import type { ExecParts } from '../exec/parts.ts'
import type { Balancer } from '../lb/balancer.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { defaultsOf, functionSettings, readSettings } from '../model/function-settings.ts'
import type { Warning } from '../model/health.ts'
import {
  admits,
  type ClientApp,
  privateAddressOf,
  tcpPortsOfRoute,
} from '../model/private-ports.ts'
import { isStopped } from '../model/services/stopped.ts'
import { fnSettings, stopTimeoutMsOf } from '../model/settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import { claimAddress } from './claim.ts'
import { Clients, type Destination } from './clients.ts'
import { Listeners, type PrivatePort } from './listeners.ts'
import type { Target } from './peer-streams.ts'
import { Relay } from './relay.ts'
import { SocketSide } from './socket-side.ts'
import type { Turns } from './turns.ts'

export interface PrivatePortsDeps {
  readonly config: Config
  readonly cluster: ClusterParts
  readonly exec: ExecParts
  readonly balancer: Pick<Balancer, 'soleNodeOf'>
  readonly metrics: Metrics
}

/** What exists before this code is loaded. Call `update` when it changes. */
export interface PortsState {
  /** The functions with ports, by id. */
  readonly routes: ReadonlyMap<string, FnRoute>
  readonly turns: Turns
}

const connectionsPerAppMax = 2000
const connectionsMax = 10_000
/** A client waits this long for a move, beyond the service's own limits for a stop and a start. */
const moveMs = 30_000
const reopenMs = 1000
const defaults = defaultsOf(functionSettings.service)
const unit = { operation: 'relaying a private port' }

export class PrivatePorts implements Disposable {
  readonly #deps: PrivatePortsDeps
  readonly #routes: ReadonlyMap<string, FnRoute>
  readonly #turns: Turns
  readonly #resources = new DisposableStack()
  readonly #clients: Clients
  readonly #host = this.#resources.use(new Listeners(port => this.#listenOnHost(port)))
  /** With the app of each container. */
  readonly #containers = new Map<Listeners, ClientApp>()
  #ports: readonly PrivatePort[] = []
  #cancelReopen: (() => void) | undefined

  constructor(deps: PrivatePortsDeps, { routes, turns }: PortsState) {
    const { clock, nodeId, peers, problems } = deps.cluster
    this.#deps = deps
    this.#routes = routes
    this.#turns = turns
    const relay = new Relay({
      clock,
      nodeId,
      turns: this.#turns,
      links: peers.portLinks,
      nodeOf: fnId => {
        const route = routes.get(fnId)
        const node = route && deps.balancer.soleNodeOf(route)
        // A node that drains takes no calls, but its own clients still need the server.
        return node ?? (this.#instanceOf(fnId) && nodeId)
      },
      instanceOf: fnId => this.#instanceOf(fnId),
      waitMsOf: target => this.#waitMsOf(target),
    })
    this.#resources.use(relay)
    // A connection takes up to two descriptors, and half of all stay for the rest of the node.
    const perNode = Math.min(connectionsMax, Math.floor(openFilesHardMax() / 4))
    const perApp = Math.min(connectionsPerAppMax, Math.floor(perNode / 2))
    this.#clients = this.#resources.use(new Clients(relay, clock, { perApp, perNode }))
    this.#clients.register(deps.metrics)
    problems.add(() => [
      ...this.#listenerWarnings(),
      ...this.#containerWarnings(),
      ...this.#clients.warnings(),
    ])
  }

  update(): void {
    if (this.#resources.disposed) return
    const oldestFirst = [...this.#routes.values()].sort((a, b) => a.fn.createdMs - b.fn.createdMs)
    this.#ports = oldestFirst.flatMap(({ app, fn, rollout }) =>
      tcpPortsOfRoute({ fn, rollout }).map(port => {
        const name = { fnName: fn.name, port }
        const address = privateAddressOf(app.id, name)
        return { ...name, appId: app.id, appName: app.name, fnId: fn.id, address }
      }),
    )
    this.#clients.keepOnly(this.#ports)
    this.#openListeners()
  }

  /** The clients that have connected to this node, wherever the function runs. */
  connectionsOf(fnId: string): number {
    const route = this.#routes.get(fnId)
    return route === undefined ? 0 : this.#clients.countOf(route.app.name, fnId)
  }

  addContainer(app: ClientApp, network: ContainerNetwork): Disposable {
    const listeners = new Listeners(port => network.enter(() => this.#listen(port)))
    using opened = new DisposableStack()
    this.#containers.set(opened.use(listeners), app)
    opened.defer(() => this.#containers.delete(listeners))
    this.#openListeners()
    return opened.move()
  }

  accept(client: SocketSide, destination: Destination): void {
    contain(unit, () => this.#clients.accept(client, destination))
  }

  [Symbol.dispose](): void {
    this.#cancelReopen?.()
    this.#ports = []
    this.#resources.dispose()
  }

  #openListeners(): void {
    this.#host.update(this.#ports)
    for (const [listeners, client] of this.#containers) {
      listeners.update(this.#ports.filter(port => admits(this.#routes.get(port.fnId)?.app, client)))
    }
    this.#cancelReopen?.()
    if (this.#failures().size === 0) return
    const reopen = () => contain(unit, () => this.#openListeners())
    this.#cancelReopen = this.#deps.cluster.clock.after(reopenMs, reopen)
  }

  #listenOnHost(port: PrivatePort): Disposable {
    const { clusterId, nodeId } = this.#deps.cluster.store.identity
    using opened = new DisposableStack()
    opened.use(claimAddress(formatAddress(port.address), clusterId, nodeId))
    opened.use(this.#listen(port))
    return opened.move()
  }

  #listen(port: PrivatePort): Disposable {
    return SocketSide.listen(port.address, this.#turns, client => this.accept(client, port))
  }

  #instanceOf(fnId: string): TcpPorts | undefined {
    const { runner, invocations } = this.#deps.exec
    const route = this.#routes.get(fnId)
    return route && runner.tcpPortsOf(invocations.specOf(route).key)
  }

  #waitMsOf({ fnId, port }: Target): number {
    const route = this.#routes.get(fnId)
    if (route === undefined || isStopped(route.fn) || !tcpPortsOfRoute(route).includes(port))
      return 0
    const { annotations } = route.fn
    const { startTimeoutS } = {
      ...defaults,
      ...readSettings(functionSettings.service, annotations),
    }
    return stopTimeoutMsOf(fnSettings(annotations)) + moveMs + startTimeoutS * 1000
  }

  #failures(): Map<PrivatePort, string> {
    return new Map([...this.#containers.keys(), this.#host].flatMap(one => [...one.failures]))
  }

  #listenerWarnings(): Warning[] {
    return Array.from(this.#failures(), ([{ appName, fnName, port, address }, reason]) => ({
      subject: `${appName}/${fnName}`,
      code: 'private-port-unavailable',
      message: `cannot open port ${port} of ${appName}/${fnName} at ${formatAddress(address)}: ${reason}`,
      hint: 'stop what has the address, or deploy the service under another name',
    }))
  }

  #containerWarnings(): Warning[] {
    const { cluster, config, exec } = this.#deps
    const appIds = new Set(this.#ports.map(({ appId }) => appId))
    const clients = [...appIds]
      .flatMap(appId => cluster.store.routes.fnsOfApp(appId))
      .filter(({ fn }) => !exec.driver.takes(fn.image) && !this.#routes.has(fn.id))
    if (clients.length === 0 || config.docker.host === undefined) return []
    const reason = whyNetworksAreClosed(config.docker)
    if (reason === undefined) return []
    return clients.map(({ app, fn }) => ({
      subject: `${app.name}/${fn.name}`,
      code: 'private-port-unavailable',
      message: `the containers of ${app.name}/${fn.name} cannot reach private ports: ${reason}`,
      hint: 'run fnd as root on the machine of the Docker daemon, or deploy the code without an image',
    }))
  }
}
