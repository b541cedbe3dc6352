/**
 * Keeps the apps on this node apart, and lets the instances of each find its services by name.
 *
 * Every start gets an `InstanceNetwork`, through which its driver adds the process or container to
 * the `LocalApp`. This class follows the routes, and tells each of those what it should see.
 */

import { type FSWatcher, watch } from 'node:fs'
import { join } from 'node:path'
import { FndError } from '../base/errors.ts'
import { contain } from '../base/faults.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import { whyNetworksAreClosed } from '../exec/docker/network/enter-network.ts'
import type { FnSpec, StartSpec } from '../exec/driver.ts'
import type { ContainerNetwork, InstanceNetwork, NetworkedProcess, Note } from '../exec/network.ts'
import type { InstanceEvent } from '../exec/observers.ts'
import { isSystemError } from '../linux/errors.ts'
import type { Element } from '../linux/nftables/messages.ts'
import { readOrEmpty } from '../linux/own-cgroups.ts'
import { appNetworkOf } from '../model/network/app-network.ts'
import { allowsMetadata } from '../model/network/host-access.ts'
import { privateAddressOf, tcpPortsOfRoute } from '../model/network/private-ports.ts'
import { describeUnenforced, isSeparated } from '../model/network/separation.ts'
import { tunnelPortsOf } from '../model/network/tunnel-ports.ts'
import { groupIdOf } from '../model/services/group-names.ts'
import type { Warning } from '../model/warnings/health.ts'
import { isAnyPortInstance, type LazyPorts } from '../ports/lazy-ports.ts'
import type { FnRoute } from '../store/state/state.ts'
import { DirectPaths } from './direct/direct-paths.ts'
import { Firewall, type FirewallDeps } from './firewall.ts'
import { HostAccess, type HostAccessDeps } from './host/host-access.ts'
import type { OnRefusal } from './host/refusals.ts'
import { type HostSet, labelOf } from './host-rules.ts'
import { type AppView, LocalApp, type LocalAppDeps } from './local-app.ts'
import type { NamedPort, PortListener } from './named-ports.ts'
import { refusalOf } from './open-table.ts'
import { ServiceNames } from './service-names.ts'
import { readSurroundings } from './surroundings.ts'

export interface AppNetworksDeps extends FirewallDeps, HostAccessDeps {
  readonly cluster: ClusterParts
  readonly ports: LazyPorts
  /** Opens a free port of `host`, whose requests become calls of the service. */
  readonly listenHttp: (host: string, findService: () => FnRoute | undefined) => PortListener
}

export const hostsOfHost = '/etc/hosts'
const retryMs = 5000
const unit = { operation: 'updating the network of an app' }

/** Throws `FndError` if the start needs a firewall, which it lacks for `reason`. */
function refuseUnenforced(spec: FnSpec, reason: string | undefined): void {
  if (reason === undefined || !isSeparated(spec)) return
  throw new FndError('init-failed', {
    detail: describeUnenforced(spec.fnName, 'this node', reason),
  })
}

export class AppNetworks implements Disposable {
  readonly firewall: Firewall
  readonly names: ServiceNames
  readonly direct: DirectPaths
  readonly hostAccess: HostAccess
  readonly #deps: AppNetworksDeps
  /** The apps that have had an instance here, by id. */
  readonly #apps = new Map<string, LocalApp>()
  /** The apps with private ports, by id. Each value holds that app's ports in the firewall. */
  readonly #withPorts = new Map<string, { allowFrom: readonly string[] }>()
  readonly #outdated = new Set<string>()
  #hosts = ''
  #hostsWatch: FSWatcher | undefined
  #cancelRetry: (() => void) | undefined
  #isClosed = false

  constructor(deps: AppNetworksDeps) {
    const { cluster, exec, log } = deps
    this.#deps = deps
    this.firewall = new Firewall(deps)
    this.hostAccess = new HostAccess(deps)
    this.names = new ServiceNames(cluster, exec.specs)
    this.direct = new DirectPaths({
      cluster,
      exec,
      names: this.names,
      log,
      onFailure: () => this.#retryLater(),
    })
    cluster.store.routes.follow(({ before, after }) => {
      const route = after ?? before
      if (route !== undefined) this.#updateSoon([route.app.id])
    })
    // Whether a function is a web service is known only once its bundle is on this node.
    cluster.store.bundles.onStored(() => this.#updateSoon(this.#apps.keys()))
    cluster.problems.add(() => this.#warnings())
  }

  /** Adds the app's network to the spec of a start. */
  async connect(spec: StartSpec): Promise<StartSpec> {
    const { config, exec, ports } = this.#deps
    if (spec.network === 'none') return spec
    const isContainer = !exec.driver.takes(spec.image)
    const whyClosed = isContainer ? whyNetworksAreClosed(config.docker) : undefined
    if (isSeparated(spec))
      refuseUnenforced(
        spec,
        isContainer ? (whyClosed ?? this.firewall.gaps().node) : 'it is a process',
      )
    if (whyClosed !== undefined) return spec
    const mayHaveFirewall = this.firewall.mayExist()
    if (mayHaveFirewall) await this.names.settle(spec)
    // The container of a function listens on no port, so it may need no rules for its start.
    const usesFirewall = () =>
      spec.isService === true ||
      isSeparated(spec) ||
      this.names.servicesOf(spec.appId).size > 0 ||
      !allowsMetadata(this.hostAccess.allowedTo(spec.appId))
    let noteOfContainer: Note | undefined
    const onRefusal = this.hostAccess.reporterOf(spec, text => noteOfContainer?.(text))
    this.direct.expect(spec)
    const appNetwork: InstanceNetwork = {
      needsHolder: isContainer && (ports.hasPortsFor(spec) || (mayHaveFirewall && usesFirewall())),
      addProcess: (uid, note, hostName) => this.#addProcess(spec, uid, note, hostName),
      addContainer: network => this.#addContainer(spec, network, onRefusal),
      reportTo: note => {
        noteOfContainer = note
      },
    }
    return { ...spec, appNetwork }
  }

  /** For a trial start: the names of the services that its deploy is about to store. */
  planNames(appId: string, fnNames: readonly string[]): Disposable {
    const planned = new DisposableStack()
    planned.defer(() => this.#updateSoon([appId]))
    planned.use(this.names.plan(appId, fnNames))
    return planned
  }

  /** For a deploy in several requests: the names of all its services. */
  announceNames(appId: string, names: readonly string[]): void {
    this.names.announce(appId, names)
    this.#updateSoon([appId])
  }

  /** A server that has become ready may get direct connections. */
  onInstanceEvent({ kind, spec }: InstanceEvent): void {
    if (kind === 'ready' && spec.volume !== undefined) this.#updateSoon([spec.appId])
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#cancelRetry?.()
    this.#hostsWatch?.close()
    this.direct[Symbol.dispose]()
    for (const app of this.#apps.values()) app[Symbol.dispose]()
    this.firewall[Symbol.dispose]()
  }

  #addProcess(
    spec: StartSpec,
    uid: number,
    note: Note,
    hostName: string,
  ): NetworkedProcess | undefined {
    const app = this.#appOf(spec)
    this.firewall.table()?.assign(this.hostAccess, this.hostAccess.fndPorts())
    using resources = new DisposableStack()
    const process = resources.use(app?.addProcess(uid, hostName))
    if (process === undefined) return undefined
    resources.use(this.firewall.refusals?.watchProcess(uid, this.hostAccess.reporterOf(spec, note)))
    const added = resources.move()
    return {
      ...process,
      watchSenders: onSocket => void added.use(this.firewall.senders?.watchProcess(uid, onSocket)),
      [Symbol.dispose]: () => added.dispose(),
    }
  }

  #addContainer(
    spec: StartSpec,
    network: ContainerNetwork | string,
    onRefusal: OnRefusal,
  ): Disposable {
    const addGap = (reason: string): Disposable => {
      refuseUnenforced(spec, reason)
      return this.firewall.addContainerGap('containers', reason)
    }
    if (typeof network === 'string') return addGap(network)
    using resources = new DisposableStack()
    resources.use(this.#deps.ports.addContainer(spec, network))
    try {
      const isServer = spec.purpose === 'instance' || spec.purpose === 'trial'
      const { fnId, networks, hasOutbound } = spec
      const role = { fnId, networks, hasOutbound, isServer, opensAnyPort: isAnyPortInstance(spec) }
      const app = this.#appOf(spec)
      const log = app && network.enter(() => this.firewall.refusals?.watchContainer(onRefusal))
      const added = resources.use(app?.addContainer(network, role, resources.use(log)?.group))
      if (added?.whyNoNames) resources.use(this.firewall.addContainerGap('names', added.whyNoNames))
      else if (added !== undefined)
        resources.use(this.direct.addContainer(spec, network, added.names))
    } catch (cause) {
      resources.use(addGap(refusalOf(cause)))
    }
    return resources.move()
  }

  /** Undefined if this node has no firewall. */
  #appOf({ appId, appName }: FnSpec): LocalApp | undefined {
    const { config, cluster } = this.#deps
    const table = this.firewall.table()
    if (table === undefined) return undefined
    this.#readHosts()
    const view = this.#viewOf(appId, appName)
    const deps: LocalAppDeps = {
      appId,
      table,
      clock: cluster.clock,
      foreignTtl: this.firewall.foreignTtl,
      hostsFile: join(config.dataDir, 'run', `hosts-${Bun.hash(appId).toString(16)}`),
      listen: (port, clientId) => this.#listen(appId, port, clientId),
      isOpen: async target => {
        const isOpen = await this.#deps.ports.isOpen(target)
        if (isOpen) this.direct.addPort(appId, target)
        return isOpen
      },
      surroundings: () =>
        readSurroundings(
          cluster.store.state.nodes().map(({ peerAddress }) => peerAddress),
          this.#deps.exec.docker.engine.lastFacts?.addressPools ?? [],
        ),
      onEmpty: () => this.#updateSoon([appId]),
      onFailure: () => this.#retryLater(),
    }
    const app = this.#apps.getOrInsertComputed(appId, () => new LocalApp(deps, view))
    app.update(view)
    return app
  }

  #viewOf(appId: string, appName: string): AppView {
    const admitting = [...this.#withPorts].filter(([, { allowFrom }]) =>
      allowFrom.includes(appName),
    )
    const admittedBy = admitting.map(([id]) => id)
    const allowedHost = this.hostAccess.reachableBy(appId)
    return {
      appName,
      admittedBy,
      allowedHost,
      names: this.names.namesOf(appId),
      hosts: this.#hosts,
    }
  }

  #listen(appId: string, { name, host, port, protocol }: NamedPort, clientId = ''): PortListener {
    const { cluster, ports, listenHttp } = this.#deps
    const findService = this.names.finderOf(appId, name)
    if (protocol === 'http') return listenHttp(host, findService)
    const findClient = (): FnRoute | undefined => cluster.store.routes.fnById(clientId)
    const group = { appName: this.#apps.get(appId)?.name ?? '', fnId: groupIdOf(appId, name) }
    return ports.listenFor(host, findService, port, findClient, group)
  }

  /**
   * Rereads the host's /etc/hosts, so that running processes see its changes as they would if that
   * file itself were mounted.
   */
  #readHosts(): void {
    this.#hostsWatch ??= this.#watchHosts()
    const hosts = readOrEmpty(hostsOfHost)
    // The file is empty for a moment while an editor saves it.
    if (hosts === this.#hosts || hosts === '') return
    this.#hosts = hosts
    this.#updateSoon(this.#apps.keys())
  }

  #watchHosts(): FSWatcher | undefined {
    const onEvent = () =>
      contain(unit, () => {
        // The file may have been replaced, which a watch does not follow.
        this.#hostsWatch?.close()
        this.#hostsWatch = undefined
        if (!this.#isClosed) this.#readHosts()
      })
    try {
      return watch(hostsOfHost, { persistent: false }, onEvent).on('error', onEvent)
    } catch (cause) {
      // Without a watch, each start still reads the file.
      if (!isSystemError(cause)) throw cause
      return undefined
    }
  }

  /**
   * Batches updates, because a change of an app is reported once for each of its functions. The
   * microtask runs before the response to the change is sent.
   */
  #updateSoon(appIds: Iterable<string>): void {
    const isPlanned = this.#outdated.size > 0
    for (const appId of appIds) this.#outdated.add(appId)
    if (isPlanned) return
    queueMicrotask(() => {
      for (const appId of this.#outdated) {
        this.#outdated.delete(appId)
        if (!this.#isClosed) contain(unit, () => this.#update(appId))
      }
    })
  }

  #retryLater(): void {
    this.#cancelRetry ??= this.#deps.cluster.clock.after(retryMs, () => {
      this.#cancelRetry = undefined
      this.#updateSoon([...this.#withPorts.keys(), ...this.#apps.keys()])
    })
  }

  #update(appId: string): void {
    this.names.forgetAnnounced(appId)
    this.#updateIsolation(appId)
    const app = this.#apps.get(appId)
    if (app?.isEmpty && this.#deps.cluster.store.routes.fnsOfApp(appId).length === 0) {
      this.#apps.delete(appId)
      app[Symbol.dispose]()
    } else app?.update(this.#viewOf(appId, app.name))
    this.direct.update(appId)
  }

  #updateIsolation(appId: string): void {
    const { routes } = this.#deps.cluster.store
    const { isIsolated, allowFrom } = appNetworkOf(routes.appById(appId) ?? { annotations: {} })
    const labels = [...this.#portElementsOf(appId, isIsolated), ...this.#tunnelLabelsOf(appId)]
    if (labels.length === 0 && !this.#withPorts.has(appId)) return
    const holder = this.#withPorts.getOrInsert(appId, { allowFrom: [] })
    if (!Bun.deepEquals(holder.allowFrom, allowFrom)) this.#updateSoon(this.#apps.keys())
    holder.allowFrom = allowFrom
    try {
      this.firewall.table()?.assign(holder, labels)
    } catch (cause) {
      // The status reports the fault until a retry succeeds.
      this.#retryLater()
      throw cause
    }
    if (labels.length > 0) return
    this.#withPorts.delete(appId)
    this.#updateSoon(this.#apps.keys())
  }

  #portElementsOf(appId: string, isIsolated: boolean): Element<HostSet>[] {
    const services = this.#deps.cluster.store.routes
      .fnsOfApp(appId)
      .map(route => ({ name: route.fn.name, tcpPorts: tcpPortsOfRoute(route) }))
    const value = labelOf(appId, 'private ports')
    return [...services, ...this.names.groupsOf(appId)]
      .flatMap(({ name, tcpPorts }) => tcpPorts.map(port => ({ fnName: name, port })))
      .map(name => privateAddressOf(appId, name))
      .map(({ host, port }) => ({
        set: isIsolated ? 'port_labels' : 'shared_ports',
        key: [host, port],
        value,
      }))
  }

  /** The label of the app's instances closes these addresses to every other app. */
  #tunnelLabelsOf(appId: string): Element<HostSet>[] {
    const value = labelOf(appId, 'instances')
    return this.#deps.cluster.store.routes.fnsOfApp(appId).flatMap(route =>
      tunnelPortsOf(route.fn)
        .filter(port => !tcpPortsOfRoute(route).includes(port))
        .map(port => privateAddressOf(appId, { fnName: route.fn.name, port }))
        .map(({ host, port }) => ({ set: 'port_labels', key: [host, port], value })),
    )
  }

  #warnings(): Warning[] {
    return [...this.#apps.values()]
      .filter(({ failure }) => failure !== undefined)
      .map(({ name, failure }) => ({
        subject: name,
        code: 'private-port-unavailable',
        message: `cannot give the instances of ${name} the names of its services: ${failure}`,
        hint: 'remove the cause, and then restart whatever has started meanwhile',
      }))
  }
}
