/** The processes and containers of one app on this node, with their rules and their hosts files. */
import { rmSync } from 'node:fs'
import { FndError } from '../base/errors.ts'
import type { ContainerNetwork, NetworkedProcess } from '../exec/network.ts'
import { IPPROTO_TCP, IPPROTO_UDP } from '../linux/constants.ts'
import { isSystemError } from '../linux/errors.ts'
import type { Element } from '../linux/nftables/messages.ts'
import type { Table } from '../linux/nftables/table.ts'
import { allowsMetadata, type HostTarget } from '../model/network/host-access.ts'
import { shareNetwork } from '../model/network/separation.ts'
import { ContainerNames, type ContainerRole } from './container-names.ts'
import { type ContainerSet, containerTable } from './container-rules.ts'
import { accessElements } from './host/access-rules.ts'
import { socketElements } from './host/socket-rules.ts'
import { routePublishedClients, sourceAddressFor } from './host-routes.ts'
import { type HostSet, labelOf } from './host-rules.ts'
import { updateContainerHosts, withNames, writeHostsFile } from './hosts-file.ts'
import type { Surroundings } from './name-address.ts'
import { type NamedPort, NamedPorts, type NamedPortsDeps, type ServiceName } from './named-ports.ts'
import { type OpenedTable, openTable } from './open-table.ts'
import { openResolver } from './resolver.ts'

export interface LocalAppDeps extends Pick<NamedPortsDeps, 'clock' | 'isOpen'> {
  /** `clientId` is the function whose container gets the listener. */
  readonly listen: (port: NamedPort, clientId?: string) => ReturnType<NamedPortsDeps['listen']>
  readonly appId: string
  readonly table: Table<HostSet>
  readonly foreignTtl: number
  /** The path of the hosts file for the app's processes. */
  readonly hostsFile: string
  readonly surroundings: () => Surroundings
  readonly onEmpty: () => void
  readonly onFailure: () => void
}

/** What the instances of the app should see. */
export interface AppView {
  readonly appName: string
  readonly names: readonly ServiceName[]
  /** The ids of the isolated apps that admit this one. */
  readonly admittedBy: readonly string[]
  readonly allowedHost: readonly HostTarget[]
  /** The text of the host's /etc/hosts. */
  readonly hosts: string
}

interface LocalContainer {
  readonly network: ContainerNetwork
  readonly table: Table<ContainerSet>
  readonly ports: NamedPorts
  readonly names: ContainerNames
  readonly role: ContainerRole
  resolver?: Disposable
  /** The names in the container's hosts file. A retry for one container thus skips the others. */
  written?: readonly ServiceName[] | undefined
}

export type AddedContainer = Disposable &
  Pick<OpenedTable<string>, 'whyNoNames'> &
  Pick<LocalContainer, 'names'>

export class LocalApp implements Disposable {
  /** Why service names do not work for some of the app's instances. The next update tries again. */
  failure: string | undefined
  readonly #deps: LocalAppDeps
  readonly #label: number
  readonly #processes = new Set<{ readonly uid: number }>()
  readonly #containers = new Set<LocalContainer>()
  /** Undefined until the app has had a process here. */
  #hostPorts: NamedPorts | undefined
  #hasHostsFile = false
  /** The host names of its processes. Names are reused, so the set stays small. */
  readonly #hostNames = new Set<string>()
  #view: AppView

  constructor(deps: LocalAppDeps, view: AppView) {
    this.#deps = deps
    this.#view = view
    this.#label = labelOf(deps.appId, 'instances')
  }

  get name(): string {
    return this.#view.appName
  }

  get isEmpty(): boolean {
    return this.#processes.size + this.#containers.size === 0
  }

  update(view: AppView): void {
    if (this.failure === undefined && Bun.deepEquals(view, this.#view)) return
    this.#view = view
    this.failure = undefined
    for (const process of this.#processes) this.#attempt(() => this.#admit(process))
    for (const container of this.#containers) this.#attempt(() => this.#admitContainer(container))
    this.#updateHostNames()
    for (const container of this.#containers) this.#updateContainerNames(container)
  }

  /** Throws a system error. */
  addProcess(uid: number, hostName = 'localhost'): Omit<NetworkedProcess, 'watchSenders'> {
    const { table, hostsFile } = this.#deps
    using adding = new DisposableStack()
    const process = { uid }
    this.#processes.add(process)
    adding.defer(() => this.#remove(this.#processes, process))
    this.#admit(process)
    const isNewName = hostName !== 'localhost' && !this.#hostNames.has(hostName)
    if (isNewName) this.#hostNames.add(hostName)
    if (this.#hostPorts === undefined) {
      this.#hostPorts = this.#namedPortsIn(table, run => run())
      this.#updateHostNames()
    } else if (isNewName) this.#attempt(() => this.#writeHostsFile())
    const resources = adding.move()
    return {
      hostsFile: this.#hasHostsFile ? hostsFile : undefined,
      addPort: port => {
        const holder = resources.adopt({}, one => table.assign(one, []))
        table.assign(holder, [{ set: 'port_labels', key: ['127.0.0.1', port], value: this.#label }])
      },
      addSocket: socket => {
        using added = new DisposableStack()
        const holder = added.adopt({}, one => table.assign(one, []))
        table.assign(holder, socketElements(socket, this.#label))
        return added.move()
      },
      [Symbol.dispose]: () => resources.dispose(),
    }
  }

  /** Throws a system error. */
  addContainer(
    network: ContainerNetwork,
    role: ContainerRole = {},
    logGroup?: number,
  ): AddedContainer {
    const { foreignTtl } = this.#deps
    const { address } = network
    const host = address && sourceAddressFor(address)
    if (host) network.enter(() => routePublishedClients(host))
    const { networks, hasOutbound } = role
    const hasResolver = role.opensAnyPort === true
    const names = new ContainerNames(network, role, this.#view.names, this.#deps.surroundings)
    const rules = {
      host,
      foreignTtl,
      hasResolver,
      siblings: names.subnet,
      logGroup,
      networks,
      hasOutbound,
    }
    const { table, whyNoNames } = network.enter(() =>
      openTable(redirect => containerTable(rules, redirect)),
    )
    const ports = this.#namedPortsIn(table, run => network.enter(run), role.fnId)
    const container: LocalContainer = { network, table, ports, names, role }
    using resources = new DisposableStack()
    this.#containers.add(container)
    resources.defer(() => {
      closeContainer(container)
      this.#remove(this.#containers, container)
      this.#updatePeers()
    })
    if (address !== undefined) {
      this.#deps.table.assign(container, [
        { set: 'container_access', key: [address, this.#label] },
        { set: 'address_labels', key: [address], value: this.#label },
      ])
    }
    this.#admitContainer(container)
    this.#updatePeers()
    this.#updateContainerNames(container)
    if (hasResolver && whyNoNames === undefined)
      container.resolver = network.enter(() =>
        openResolver(name => names.addressesOf(this.#view.names).get(name), hasOutbound),
      )
    return Object.assign(resources.move(), { whyNoNames, names })
  }

  [Symbol.dispose](): void {
    for (const container of this.#containers) closeContainer(container)
    this.#hostPorts?.[Symbol.dispose]()
    this.#deps.table.assign(this, [])
    rmSync(this.#deps.hostsFile, { force: true })
  }

  #namedPortsIn(
    table: NamedPortsDeps['table'],
    enter: NamedPortsDeps['enter'],
    fnId?: string,
  ): NamedPorts {
    return new NamedPorts({
      ...this.#deps,
      table,
      enter,
      listen: port => this.#deps.listen(port, fnId),
      attempt: step => this.#attempt(step),
    })
  }

  #remove<T extends object>(members: Set<T>, member: T): void {
    members.delete(member)
    this.#deps.table.assign(member, [])
    if (this.isEmpty) this.#deps.onEmpty()
  }

  #admit(process: { readonly uid: number }): void {
    const { appId, table } = this.#deps
    const portLabels = [appId, ...this.#view.admittedBy].map(id => labelOf(id, 'private ports'))
    const access = [this.#label, ...portLabels].map(
      (label): Element<HostSet> => ({ set: 'process_access', key: [process.uid, label] }),
    )
    const toHost = accessElements(process.uid, this.#view.allowedHost)
    table.assign(process, [...access, ...toHost, { set: 'instances', key: [process.uid] }])
  }

  #admitContainer(container: LocalContainer): void {
    const protocols = allowsMetadata(this.#view.allowedHost) ? [IPPROTO_TCP, IPPROTO_UDP] : []
    container.table.assign(
      container,
      protocols.map(protocol => ({ set: 'metadata_access', key: [protocol] })),
    )
  }

  #updatePeers(): void {
    for (const { table, role: own } of this.#containers) {
      const peers = [...this.#containers].flatMap(({ network, role }): Element<ContainerSet>[] =>
        network.address !== undefined && shareNetwork(own.networks, role.networks)
          ? [{ set: 'peers', key: [network.address] }]
          : [],
      )
      table.assign(this, peers)
    }
  }

  #updateHostNames(): void {
    if (this.#hostPorts === undefined) return
    const { table } = this.#deps
    const { names } = this.#view
    this.#attempt(() => {
      table.assign(
        this,
        names.map(({ host }) => ({ set: 'address_labels', key: [host], value: this.#label })),
      )
      this.#hostPorts?.update(names)
      this.#writeHostsFile()
    })
    this.#attempt(() => this.#hostPorts?.updateGate())
  }

  #writeHostsFile(): void {
    const { names, hosts } = this.#view
    const addresses = new Map(names.map(({ name, host }) => [name, host]))
    for (const name of this.#hostNames) if (!addresses.has(name)) addresses.set(name, '127.0.0.1')
    writeHostsFile(this.#deps.hostsFile, withNames(hosts, addresses))
    this.#hasHostsFile = true
  }

  #updateContainerNames(container: LocalContainer): void {
    this.#writeContainerNames(container)
    this.#attempt(() => container.ports.updateGate())
  }

  #writeContainerNames(container: LocalContainer): void {
    const { network, ports, names, written } = container
    if (Bun.deepEquals(written, this.#view.names)) return
    this.#attempt(() => {
      container.written = undefined
      const hidden = this.#view.names.filter(one => !names.reaches(one))
      ports.revoke(new Set(hidden.map(({ name }) => name)))
      ports.update(names.translate(this.#view.names))
      const addresses = names.addressesOf(this.#view.names)
      // The daemon's line for the container's own host name stays, because servers bind to it.
      addresses.delete(network.hostName?.toLowerCase() ?? '')
      try {
        if (network.hostsFile) updateContainerHosts(network.hostsFile, addresses)
        container.written = this.#view.names
      } catch (cause) {
        // The container has exited, and is about to be removed.
        if (!['ENOENT', 'ESRCH'].includes(Object(cause).code)) throw cause
      }
    })
  }

  /** An instance must also start on a full disk, and one failure must not stop the other steps. */
  #attempt(step: () => void): void {
    try {
      step()
    } catch (cause) {
      if (cause instanceof FndError) this.failure = cause.detail
      else if (isSystemError(cause)) this.failure = cause.message
      else throw cause
      this.#deps.onFailure()
    }
  }
}

/** The table closes first, so that a container which outlives fnd keeps all its rules. */
function closeContainer({ table, ports, resolver }: LocalContainer): void {
  resolver?.[Symbol.dispose]()
  table[Symbol.dispose]()
  ports[Symbol.dispose]()
}
