/**
 * Opens all private ports on the node's loopback, and inside the containers that may use them.
 *
 * A port's address is computed from its app, function and number, so it is the same on every node.
 * Each connection to it is counted against the limits (`clients.ts`), and joined to an
 * instance of the service, on this node or on another (`relay.ts`). While that instance restarts or
 * moves, a new connection waits for it.
 *
 * A replica group has ports like a function, under an id of its own. They lead to its primary
 * (`primary-watch.ts`).
 */

import { ignoreOperational } from '../base/errors.ts'
import { contain } from '../base/faults.ts'
import { formatAddress } from '../base/parse/address.ts'
import * as is from '../base/shape.ts'
import { inBody, nothing } from '../cluster/link/formats.ts'
import { gatherTimeoutMs, PeerMethod } from '../cluster/link/peer-method.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Config } from '../config/config.ts'
import { whyNetworksAreClosed } from '../exec/docker/network/enter-network.ts'
import type { FnSpec, TcpPorts } from '../exec/driver.ts'
import { openFilesHardMax } from '../exec/host/host.ts'
import type { ContainerNetwork } from '../exec/network.ts'
import type { ExecParts } from '../exec/parts.ts'
import type { StartProgress } from '../exec/readiness/progress.ts'
import type { OpenAddresses } from '../health/addresses.ts'
import type { Balancer } from '../lb/balancer.ts'
import type { Metrics } from '../metrics/metrics.ts'
import {
  admits,
  type ClientApp,
  opensAnyPortOnRoute,
  privateAddressOf,
  tcpPortsOfRoute,
} from '../model/network/private-ports.ts'
import { publishSetting } from '../model/network/published-ports.ts'
import {
  type Networks,
  networksOfRoute,
  type Separation,
  shareNetwork,
} from '../model/network/separation.ts'
import { tunnelPortsOf } from '../model/network/tunnel-ports.ts'
import type { Annotations } from '../model/objects.ts'
import { isFinished } from '../model/services/finished.ts'
import { canBePrimary, type NamedGroup, namedGroupsOf } from '../model/services/group-names.ts'
import { primaryCheckOf, replicaGroupOf } from '../model/services/replica-groups.ts'
import { isStopped } from '../model/services/stopped.ts'
import { functionSettings } from '../model/settings/function-settings.ts'
import { defaultsOf, readSettings } from '../model/settings/setting.ts'
import { fnSettings, stopTimeoutMsOf } from '../model/settings/settings.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { LazyVolumes } from '../volumes/lazy-volumes.ts'
import { Activity } from './activity.ts'
import { claimAddress } from './claim.ts'
import { Clients, type Destination, type DirectClients } from './clients.ts'
import { Listeners, type PrivatePort } from './listeners.ts'
import { LocalServers } from './local-servers.ts'
import { OpenPorts, type PortState, portStates, type SettledState } from './open-ports.ts'
import { isTarget, type Target } from './peer-streams.ts'
import { PrimaryChecks } from './primary-check.ts'
import { PrimaryWatch } from './primary-watch.ts'
import { ClientSource } from './published/client-source.ts'
import { limitsFor } from './published/limits.ts'
import { PublishedPorts } from './published/published-ports.ts'
import { Relay } from './relay.ts'
import { SocketSide } from './socket-side.ts'
import type { Turns } from './turns.ts'

export interface PrivatePortsDeps {
  readonly config: Config
  readonly cluster: ClusterParts
  readonly exec: ExecParts
  readonly balancer: Pick<Balancer, 'soleNodeOf'>
  readonly volumes: Pick<LazyVolumes, 'isStranded'>
  readonly metrics: Metrics
  readonly addresses: OpenAddresses
  readonly direct: DirectClients
}

/** The state that `LazyPorts` keeps before this module is loaded. Call `update` when it changes. */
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
/** The least time for which a stop waits for requests. A longer stop timeout extends it. */
const finishMsMin = 30_000

const stateMethod = new PeerMethod('port.state', {
  request: inBody(isTarget),
  response: inBody(is.literal(...portStates)),
  timeoutMs: gatherTimeoutMs,
})
const foundMethod = new PeerMethod('port.found', { request: inBody(isTarget), response: nothing() })

export class PrivatePorts implements Disposable {
  readonly servers: LocalServers
  readonly #open: OpenPorts
  readonly #activity: Activity
  readonly #deps: PrivatePortsDeps
  readonly #routes: ReadonlyMap<string, FnRoute>
  readonly #turns: Turns
  readonly #resources = new DisposableStack()
  readonly #clients: Clients
  readonly #relay: Relay
  readonly #checks: PrimaryChecks
  /** By the id of the group. */
  readonly #watches = new Map<string, PrimaryWatch>()
  readonly #host = this.#resources.use(new Listeners(port => this.#listenOnHost(port)))
  /** The listeners in each container, with the container's app. */
  readonly #containers = new Map<Listeners, ClientApp & Separation>()
  #ports: readonly PrivatePort[] = []
  /** The ports for SSH tunnels, which are opened on the host but not in containers. */
  #tunnels: readonly PrivatePort[] = []
  /** Exists once a service has published a port. */
  #published: PublishedPorts | undefined
  #cancelReopen: (() => void) | undefined

  constructor(deps: PrivatePortsDeps, { routes, turns }: PortsState) {
    const { clock, nodeId, peers, problems, handlers } = deps.cluster
    this.#deps = deps
    this.#routes = routes
    this.#turns = turns
    this.#activity = new Activity(clock)
    this.servers = new LocalServers({
      clock,
      pool: deps.exec.runner.pool,
      specOf: fnId => this.#specOf(fnId),
      memberStartsOf: fnId => this.#memberStartsOf(fnId),
    })
    handlers.register({ calls: stateMethod.serve(target => this.servers.stateOf(target)) })
    handlers.register({ calls: foundMethod.serve(target => void this.#open.expect(target)) })
    this.#open = new OpenPorts({
      clock,
      stateOf: target => this.#stateOf(target),
      share: target => contain(unit, () => foundMethod.gather(peers, target)),
      isDeclared: target => this.#isDeclared(target),
      waitMsOf: target => this.#waitMsOf(target),
    })
    const relay = new Relay({
      clock,
      nodeId,
      turns: this.#turns,
      links: peers.portLinks,
      nodeOf: fnId => this.#nodeOf(fnId),
      appOf: fnId => routes.get(fnId)?.app.id,
      instanceOf: target => this.servers.pick(target),
      lookUp: target => (this.#isDeclared(target) ? undefined : this.#lookUp(target)),
      isEarly: target => this.#open.isEarly(target),
      // A primary needs its connections while it stops, to send its last changes to the other
      // members and hand over.
      lastsUntilExit: ({ fnId }) => replicaGroupOf(routes.get(fnId)?.fn.annotations) !== undefined,
      watch: ({ fnId }, host, server) =>
        finishesRequests(this.#specOf(fnId)) ? this.#activity.watch(host, server) : server,
      connectTcp: async (target, address) => this.#published?.connectTcp(target, address),
      connectUdp: (target, instance) => this.#published?.connectUdp(target, instance),
      waitMsOf: target => this.#waitMsOf(target),
    })
    this.#relay = this.#resources.use(relay)
    this.#checks = new PrimaryChecks({
      cluster: deps.cluster,
      servers: this.servers,
      nodeOf: fnId => this.#nodeOf(fnId),
      checkOf: fnId => primaryCheckOf(routes.get(fnId)?.fn.annotations),
    })
    this.#resources.defer(() => this.#watchGroups([]))
    const join: Relay['join'] = (client, target) =>
      this.#watches.get(target.fnId)?.join(client, target.port) ?? relay.join(client, target)
    // A connection takes up to two descriptors, and half of all stay for the rest of the node.
    const perNode = Math.min(connectionsMax, Math.floor(openFilesHardMax() / 4))
    const perApp = Math.min(connectionsPerAppMax, Math.floor(perNode / 2))
    this.#clients = this.#resources.use(new Clients({ join }, clock, { perApp, perNode }))
    this.#clients.register(deps.metrics, deps.direct)
    problems.add(() => [
      ...this.#listenerWarnings(),
      ...this.#containerWarnings(),
      ...this.#clients.warnings(),
      ...(this.#published?.warnings() ?? []),
    ])
  }

  update(): void {
    if (this.#resources.disposed) return
    const oldestFirst = [...this.#routes.values()].sort((a, b) => a.fn.createdMs - b.fn.createdMs)
    const groups = this.#listGroups()
    this.#watchGroups(groups)
    this.#ports = [
      ...oldestFirst.flatMap(route =>
        portsOf(route.app, route.fn, tcpPortsOfRoute(route), networksOfRoute(route)),
      ),
      ...groups.flatMap(group => portsOf(group.app, group, group.tcpPorts, group.networks)),
    ]
    this.#tunnels = oldestFirst.flatMap(route => {
      const declared = tcpPortsOfRoute(route)
      return portsOf(
        route.app,
        route.fn,
        tunnelPortsOf(route.fn).filter(one => !declared.includes(one)),
      )
    })
    for (const { fn } of oldestFirst) if (isStopped(fn)) this.#open.forget(fn.id)
    this.#clients.keepOnly(oldestFirst.map(({ app }) => ({ appName: app.name })))
    this.#openListeners()
    if (oldestFirst.some(({ fn }) => publishSetting in fn.annotations))
      this.#published ??= this.#resources.use(this.#openPublished())
    this.#published?.update(oldestFirst)
  }

  /** The clients that have connected to this node, wherever the function runs. */
  connectionsOf(fnId: string): number {
    const route = this.#routes.get(fnId)
    if (route === undefined) return 0
    const relayed =
      this.#clients.countOf(route.app.name, fnId) + (this.#published?.connectionsOf(fnId) ?? 0)
    const own = this.#deps.direct.count(fnId).reduce((sum, { count }) => sum + count, relayed)
    return this.#watches.values().reduce((sum, watch) => sum + watch.connectionsOf(fnId), own)
  }

  isOpen(target: Target): Promise<boolean> {
    return this.#watches.get(target.fnId)?.isOpen(target.port) ?? this.#open.isOpen(target)
  }

  async isPrimary(fnId: string): Promise<boolean> {
    return (await this.#checks.send(fnId)) === 'passes'
  }

  addContainer(app: ClientApp & Separation, network: ContainerNetwork): Disposable {
    const listeners = new Listeners(port => network.enter(() => this.#listen(port)))
    using opened = new DisposableStack()
    this.#containers.set(opened.use(listeners), app)
    opened.defer(() => this.#containers.delete(listeners))
    this.#openListeners()
    return opened.move()
  }

  /** Waits, before an instance stops, for the requests that its connections have under way. */
  async finishRequests(spec: FnSpec, instance: TcpPorts, overdue: AbortSignal): Promise<void> {
    const route = this.#routes.get(spec.fnId)
    if (!finishesRequests(spec) || route === undefined || isStopped(route.fn)) return
    this.servers.markLeaving(instance)
    // With `any-port`, all ports have the same host.
    const { host = '' } = instance.addressOf(1) ?? {}
    const timeoutMs = Math.max(finishMsMin, stopTimeoutMsOf(spec))
    await this.#activity.finish(host, timeoutMs, AbortSignal.any([instance.stopping, overdue]))
  }

  accept(client: SocketSide, destination: Destination): void {
    contain(unit, () => this.#clients.accept(client, destination))
  }

  [Symbol.dispose](): void {
    this.#cancelReopen?.()
    this.#ports = this.#tunnels = []
    this.#resources.dispose()
  }

  #openPublished(): PublishedPorts {
    const { config, addresses, metrics, cluster } = this.#deps
    const { clusterId, nodeId } = cluster.store.identity
    const node = { config, addresses, metrics, clusterId, nodeId, clock: cluster.clock }
    const limits = limitsFor(openFilesHardMax())
    const source = new ClientSource(config)
    return new PublishedPorts({ ...node, limits, source, relay: this.#relay, turns: this.#turns })
  }

  /** The client of a published port waits through a restart, also if it is the first client. */
  #lookUp(target: Target): Promise<SettledState> {
    if (target.published) this.#open.expect(target)
    return this.#open.lookUp(target)
  }

  #listGroups(): (NamedGroup & Pick<FnRoute, 'app'>)[] {
    const { routes } = this.#deps.cluster.store
    const members = this.#routes.values().filter(({ fn }) => canBePrimary(fn))
    const apps = new Map(members.map(({ app }) => [app.id, app]))
    return [...apps.values()].flatMap(app => {
      const fns = routes.fnsOfApp(app.id).map(({ fn }) => fn)
      return namedGroupsOf(app.id, fns).map(group => ({ ...group, app }))
    })
  }

  #watchGroups(groups: readonly NamedGroup[]): void {
    for (const [id, watch] of this.#watches) {
      if (groups.some(group => group.id === id)) continue
      watch[Symbol.dispose]()
      this.#watches.delete(id)
    }
    for (const { id, memberIds } of groups) {
      const watch =
        this.#watches.get(id) ??
        new PrimaryWatch({
          clock: this.#deps.cluster.clock,
          relay: this.#relay,
          check: fnId => this.#checks.send(fnId),
          stateOf: target => this.#stateOf(target),
        })
      this.#watches.set(id, watch)
      watch.setMembers(memberIds)
    }
  }

  #stateOf(target: Target): Promise<PortState | undefined> {
    const { nodeId, peers } = this.#deps.cluster
    const node = this.#nodeOf(target.fnId) ?? nodeId
    if (node === nodeId) return this.servers.stateOf(target)
    return stateMethod.call(peers, node, target).catch(ignoreOperational)
  }

  #openListeners(): void {
    const { routes } = this.#deps.cluster.store
    this.#host.update([...this.#ports, ...this.#tunnels])
    for (const [listeners, client] of this.#containers) {
      const isOpen = ({ appId, networks }: PrivatePort): boolean =>
        appId === client.appId
          ? shareNetwork(client.networks, networks)
          : client.hasOutbound !== false && admits(routes.appById(appId), client)
      listeners.update(this.#ports.filter(isOpen))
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

  #memberStartsOf(fnId: string): StartProgress[] {
    if (replicaGroupOf(this.#routes.get(fnId)?.fn.annotations) === undefined) return []
    return this.#deps.exec.starter.underWay().filter(({ spec }) => spec.fnId === fnId)
  }

  #specOf(fnId: string): FnSpec | undefined {
    const route = this.#routes.get(fnId)
    return route && this.#deps.exec.invocations.specOf(route)
  }

  #nodeOf(fnId: string): number | undefined {
    const { balancer, cluster } = this.#deps
    const route = this.#routes.get(fnId)
    const node = route && balancer.soleNodeOf(route)
    // A node that drains takes no calls, but its own clients still need the server.
    return node ?? (this.servers.readyOf(fnId).length > 0 ? cluster.nodeId : undefined)
  }

  #isDeclared({ fnId, port }: Target): boolean {
    const route = this.#routes.get(fnId)
    return route !== undefined && tcpPortsOfRoute(route).includes(port)
  }

  #waitMsOf(target: Target): number {
    const route = this.#routes.get(target.fnId)
    if (route === undefined || isStopped(route.fn) || this.#resources.disposed) return 0
    if (isFinished(route.fn) || this.#deps.volumes.isStranded(route)) return 0
    if (!opensAnyPortOnRoute(route) && !this.#isDeclared(target)) return 0
    return restartMsOf(route.fn.annotations)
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

/** Caches `restartMsOf`, because reading the settings took a fifth of a connection's CPU time. */
const restartTimes = new WeakMap<Annotations, number>()

/** How long the stop, the move and the start of a service may take together. */
function restartMsOf(annotations: Annotations): number {
  const known = restartTimes.get(annotations)
  if (known !== undefined) return known
  const { startTimeoutS } = { ...defaults, ...readSettings(functionSettings.service, annotations) }
  const ms = stopTimeoutMsOf(fnSettings(annotations)) + moveMs + startTimeoutS * 1000
  restartTimes.set(annotations, ms)
  return ms
}

function portsOf(
  app: FnRoute['app'],
  { id: fnId, name: fnName }: Pick<NamedGroup, 'id' | 'name'>,
  numbers: readonly number[],
  networks?: Networks,
): PrivatePort[] {
  return numbers.map(port => {
    const address = privateAddressOf(app.id, { fnName, port })
    return { appId: app.id, appName: app.name, fnId, fnName, port, address, networks }
  })
}

/**
 * Whether a stop waits for requests. With a volume it does not: the next instance starts only after
 * this one has stopped, so the wait would prolong the outage.
 */
function finishesRequests(spec: FnSpec | undefined): boolean {
  return spec?.service?.opensAnyPort === true && spec.volume === undefined
}
