/**
 * Lets the kernel carry the connections from a container to a server with a volume on this node.
 *
 * This class follows the containers and the ready instances of each app. `choice.ts` decides which
 * connections are direct, `app-paths.ts` writes the rules, and `open-connections.ts` does what the
 * relay would do for a connection whose server stops.
 */
import { contain } from '../../base/faults.ts'
import type { Logger } from '../../base/log.ts'
import { sleep } from '../../base/time/wait.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { FnSpec, StartSpec, TcpPorts } from '../../exec/driver.ts'
import type { ContainerNetwork } from '../../exec/network.ts'
import type { ExecParts } from '../../exec/parts.ts'
import type { StartProgress } from '../../exec/readiness/progress.ts'
import { privateAddressOf, tcpPortsOfRoute } from '../../model/network/private-ports.ts'
import { networksOfRoute } from '../../model/network/separation.ts'
import { replicaGroupOf } from '../../model/services/replica-groups.ts'
import { movesWhenNodeIsAway } from '../../model/services/stateful.ts'
import { mountsVolume } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { ServiceNames } from '../service-names.ts'
import { type AppContainer, AppPaths, type Destination } from './app-paths.ts'
import { OpenConnections } from './open-connections.ts'
import type { Obstacle } from './trial-results.ts'

export interface DirectPathsDeps {
  readonly cluster: ClusterParts
  readonly exec: ExecParts
  readonly names: Pick<ServiceNames, 'namesOf' | 'servicesOf'>
  readonly log: Pick<Logger, 'warn'>
  /** Asks for a later `update` of all apps. */
  readonly onFailure: () => void
}

export interface DirectPathReport {
  readonly isInUse: boolean
  readonly whyRelayed: Obstacle | undefined
}

interface App {
  readonly id: string
  readonly paths: AppPaths
  readonly connections: OpenConnections
  /** The containers of instances with a volume and private ports, ready or not. */
  readonly servers: Map<AppContainer, Server>
}

interface Server {
  readonly spec: StartSpec
  /** The ports that clients have used, if the server has `any-port`. */
  readonly usedPorts: Set<number>
  hasBeenReady: boolean
}

/** Connections to any further ports of a server use the relay. */
const usedPortsMax = 64
const adoptionPollMs = 100
const unit = { operation: 'updating the direct paths of an app' }
const warningPauseMs = 60_000

function mayServe({ volume, service }: FnSpec): boolean {
  return volume !== undefined && (service?.opensAnyPort === true || service?.tcpPorts !== undefined)
}

export class DirectPaths implements Disposable {
  readonly #deps: DirectPathsDeps
  /** By id. */
  readonly #apps = new Map<string, App>()
  /** The starts that are about to adopt a server. */
  readonly #adoptions = new WeakSet<StartProgress>()

  constructor(deps: DirectPathsDeps) {
    this.#deps = deps
  }

  /**
   * Notes a start that will adopt a surviving server. The start takes the container from the
   * survivors a moment before it calls `addContainer`.
   */
  expect(spec: StartSpec): void {
    const { survivors } = this.#deps.exec.docker.driver
    if (spec.progress && mayServe(spec) && survivors.hasProcess(spec, 'web'))
      this.#adoptions.add(spec.progress)
  }

  /** Must be called after the container has got its firewall and its names. */
  addContainer(
    spec: StartSpec,
    network: ContainerNetwork,
    names: AppContainer['names'],
  ): Disposable | undefined {
    const { appId, fnId, purpose } = spec
    if (spec.progress) this.#adoptions.delete(spec.progress)
    if (network.address === undefined) return undefined
    const container: AppContainer = { fnId, network, address: network.address, names }
    const app = this.#apps.get(appId) ?? this.#addApp(spec)
    app.paths.add(container)
    if (purpose === 'instance' && mayServe(spec))
      app.servers.set(container, { spec, usedPorts: new Set(), hasBeenReady: false })
    contain(unit, () => this.update(appId))
    if (spec.isService) contain(unit, () => this.#checkInherited(app, container))
    return { [Symbol.dispose]: () => contain(unit, () => this.#remove(app, container)) }
  }

  /** Adds a port of a service with `any-port`, while the first connection to it waits. */
  addPort(appId: string, { fnId, port }: { fnId: string; port: number }): void {
    for (const { spec, usedPorts, hasBeenReady } of this.#apps.get(appId)?.servers.values() ?? []) {
      if (spec.fnId !== fnId || !hasBeenReady) continue
      if (usedPorts.has(port) || usedPorts.size >= usedPortsMax) continue
      usedPorts.add(port)
      contain(unit, () => this.update(appId))
    }
  }

  update(appId: string): void {
    const app = this.#apps.get(appId)
    if (app === undefined || (app.servers.size === 0 && !app.paths.hasRules)) return
    try {
      app.paths.update(this.#destinationsOf(appId, app))
    } catch (cause) {
      // The update is retried later. Until then, `fnd status` reports the fault that is thrown.
      this.#deps.onFailure()
      throw cause
    }
  }

  /** Counts the open connections to each server, or to those of one function. */
  count(fnId?: string): { appName: string; count: number }[] {
    return [...this.#apps.values()].flatMap(({ servers, connections }) =>
      [...servers]
        .filter(([, { spec }]) => fnId === undefined || spec.fnId === fnId)
        .map(([server, { spec }]) => ({
          appName: spec.appName,
          count: connections.countAt(server),
        })),
    )
  }

  /** Tries every path first, because an idle one may have stopped working long ago. */
  report(): DirectPathReport {
    const all = Array.from(this.#apps.values(), ({ paths }) => paths)
    for (const paths of all) paths.repeatTrials()
    return {
      isInUse: all.some(({ isInUse }) => isInUse),
      whyRelayed: all.map(({ whyRelayed }) => whyRelayed).find(Boolean),
    }
  }

  /** Open connections keep working, for the sake of the containers that outlive fnd. */
  [Symbol.dispose](): void {
    for (const { paths } of this.#apps.values()) paths[Symbol.dispose]()
    this.#apps.clear()
  }

  #addApp({ appId, appName }: FnSpec): App {
    const { cluster, log } = this.#deps
    let warnedMs = -Infinity
    const paths = new AppPaths({
      clock: cluster.clock,
      onOutdated: () => contain(unit, () => this.update(appId)),
      onLost: ({ detail }) => {
        // A firewall cuts every pair of the app's containers at once.
        const nowMs = cluster.clock.monotonicMs()
        if (nowMs - warnedMs < warningPauseMs) return
        warnedMs = nowMs
        log.warn(
          { app: appName, detail },
          'the direct path has stopped working, so new connections are relayed; see fnd doctor',
        )
      },
    })
    const connections = new OpenConnections(() => paths.containers)
    const app: App = { id: appId, paths, connections, servers: new Map() }
    this.#apps.set(appId, app)
    return app
  }

  /** Removes the container's rules at once, because its address is about to be free. */
  async #remove(app: App, container: AppContainer): Promise<void> {
    const { id: appId, paths, servers, connections } = app
    const wasServer = servers.delete(container)
    paths.remove(container)
    if (paths.containers.length === 0) return void this.#apps.delete(appId)
    if (wasServer) contain(unit, () => this.update(appId))
    // A container without a holder loses its address at its exit, so another may have that by now.
    if (!paths.containers.some(({ address }) => address === container.address))
      for (const server of servers.keys()) connections.abortFrom(container.address, server)
    if (wasServer) await this.#abortOrphans(app, paths.containers)
  }

  /** A client that has outlived fnd may still have connections to a server that has gone since. */
  async #checkInherited(app: App, client: AppContainer): Promise<void> {
    if (app.connections.hasAny(client)) await this.#abortOrphans(app, [client])
  }

  async #abortOrphans(app: App, clients: readonly AppContainer[]): Promise<void> {
    // The connections of a server that fnd has yet to adopt would look like orphans.
    while (app.paths.containers.length > 0 && this.#isAdopting(app))
      await sleep(this.#deps.cluster.clock, adoptionPollMs)
    await app.connections.abortOrphans(clients, () => [...app.servers.keys()])
  }

  #isAdopting({ id }: App): boolean {
    const { cluster, exec } = this.#deps
    const waiting = exec.docker.driver.survivors.list().filter(one => one.mountsVolume)
    const fnIds = cluster.store.routes.fnsOfApp(id).map(({ fn }) => fn.id)
    if (waiting.some(({ label }) => fnIds.includes(label?.fnId ?? ''))) return true
    return exec.starter
      .underWay()
      .some(start => start.spec.appId === id && this.#adoptions.has(start))
  }

  #destinationsOf(appId: string, app: App): Destination[] {
    const { cluster, names } = this.#deps
    const services = names.servicesOf(appId)
    const named = names.namesOf(appId).map((name): Destination => {
      const { host, ports, networks } = name
      const target = this.#targetOf(app, services.get(name.name))
      const declared = ports.flatMap(({ port, protocol }) => (protocol === 'tcp' ? port : []))
      const used = target.ready.flatMap(one => [
        ...((one && app.servers.get(one))?.usedPorts ?? []),
      ])
      const all = [...new Set([...declared, ...used])]
      return { ...target, host, name, networks, ports: all.map(port => ({ from: port, to: port })) }
    })
    const addressed = cluster.store.routes.fnsOfApp(appId).flatMap(route =>
      tcpPortsOfRoute(route).map((to): Destination => {
        const { host, port } = privateAddressOf(appId, { fnName: route.fn.name, port: to })
        return { ...this.#targetOf(app, route), host, ports: [{ from: port, to }] }
      }),
    )
    return [...named, ...addressed]
  }

  #targetOf(app: App, route: FnRoute | undefined): Omit<Destination, 'host' | 'ports'> {
    if (route === undefined) return { service: undefined, ready: [] }
    const siblings = this.#deps.cluster.store.routes.fnsOfApp(app.id)
    const service = {
      hasVolume: mountsVolume(route.fn.annotations),
      failsOver: movesWhenNodeIsAway(route, false, siblings),
    }
    const ready = this.#readyOf(app, route)
    return { service, ready, fnId: route.fn.id, networks: networksOfRoute(route) }
  }

  #readyOf(app: App, route: FnRoute): Destination['ready'] {
    const { runner, invocations } = this.#deps.exec
    const own = [...app.servers].filter(([, { spec }]) => spec.fnId === route.fn.id)
    // Asking for the spec of a service that does not run here would define it.
    if (own.length === 0) return []
    return runner.pool.allTcpPortsOf(invocations.specOf(route).key).map(tcp => {
      const found = own.findLast(([{ address }]) => address === tcp.boundAddressOf(1)?.host)
      if (found?.[1].hasBeenReady === false) this.#followStop(app, ...found, tcp)
      return found?.[0]
    })
  }

  #followStop(app: App, container: AppContainer, server: Server, { stopping }: TcpPorts): void {
    const { cluster, exec } = this.#deps
    const { appId, fnId, key } = server.spec
    server.hasBeenReady = true
    stopping.addEventListener('abort', () => {
      contain(unit, () => this.update(appId))
      // A primary that stops sends its last changes to the other members, and hands over.
      if (replicaGroupOf(cluster.store.routes.fnById(fnId)?.fn.annotations) !== undefined) return
      const pids = exec.runner.pool.instancesOf(key).map(({ pid }) => pid)
      contain(unit, () => app.connections.finish(container, pids))
    })
  }
}
