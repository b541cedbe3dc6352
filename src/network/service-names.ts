/** Decides which services have a name on this node, and gives each name its address. */
import { ignoreOperational } from '../base/errors.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { Specs } from '../exec/specs/specs.ts'
import { aliasesOf, opensAnyPortOnRoute, tcpPortsOfRoute } from '../model/network/private-ports.ts'
import { networksOfRoute } from '../model/network/separation.ts'
import { type NamedGroup, namedGroupsOf } from '../model/services/group-names.ts'
import { httpPort, serviceNameOf } from '../model/services/names.ts'
import { instanceHostNameOf } from '../model/services/stateful.ts'
import { hostAliases } from '../model/settings/container-setting-types.ts'
import type { FnRoute } from '../store/state/state.ts'
import { nameAddressOf } from './name-address.ts'
import type { ServiceName } from './named-ports.ts'

/** A start waits this long for the code of the app's functions. */
const waitMsMax = 2000
/** Announced names expire, in case their deploy fails. Each request of a deploy renews them. */
const announcedMsMax = 3_600_000

type Ports = Pick<ServiceName, 'fnId' | 'ports' | 'anyPortOf' | 'networks'>

const balancedPort = { port: httpPort, protocol: 'http' } as const

function portsOf(route: FnRoute): Ports {
  const ports = tcpPortsOfRoute(route).map(port => ({ port, protocol: 'tcp' as const }))
  if (opensAnyPortOnRoute(route)) return { ports, anyPortOf: route.fn.id }
  return { ports: ports.some(({ port }) => port === httpPort) ? ports : [...ports, balancedPort] }
}

function portsOfGroup({ id, tcpPorts, opensAnyPort }: NamedGroup): Ports {
  const ports = tcpPorts.map(port => ({ port, protocol: 'tcp' as const }))
  return opensAnyPort ? { ports, anyPortOf: id } : { ports }
}

/**
 * Returns the instances' host name, which servers advertise to their clients. The list is empty for
 * an unusable name such as `localhost`.
 */
function hostNamesOf(fn: FnRoute['fn']): readonly string[] {
  return hostAliases.read(instanceHostNameOf(fn) ?? '') ?? []
}

export class ServiceNames {
  readonly #cluster: ClusterParts
  readonly #specs: Specs
  /** By app and name. An address is never reused, because clients may have cached it. */
  readonly #addresses = new Map<string, string>()
  readonly #usedAddresses = new Set<string>()
  readonly #planned = new Set<{ readonly appId: string; readonly names: readonly string[] }>()
  /** By app. */
  readonly #announced = new Map<string, { names: readonly string[]; readonly atMs: number }>()
  /** Counts the changes after which a name may belong to another service. */
  #revision = 0

  constructor(cluster: ClusterParts, specs: Specs) {
    this.#cluster = cluster
    this.#specs = specs
    const onChange = (): void => {
      this.#revision += 1
    }
    cluster.store.routes.onChange(onChange)
    cluster.store.bundles.onStored(onChange)
  }

  /**
   * Returns the app's services by name, alias and host name. If the names of two services differ
   * only in case, the older service gets the name.
   */
  servicesOf(appId: string): Map<string, FnRoute> {
    const isWeb = (route: FnRoute) =>
      this.#specs.isService(route) && this.#specs.takesRequests(route)
    const routes = this.#cluster.store.routes
      .fnsOfApp(appId)
      .filter(route => isWeb(route) || tcpPortsOfRoute(route).length > 0)
      .sort((a, b) => a.fn.createdMs - b.fn.createdMs)
    const services = new Map<string, FnRoute>()
    for (const route of routes) {
      const name = serviceNameOf(route.fn.name)
      if (name !== undefined && !services.has(name)) services.set(name, route)
    }
    for (const route of routes) {
      for (const alias of aliasesOf(route.fn)) if (!services.has(alias)) services.set(alias, route)
    }
    // The newer service comes first, because a renamed one may have its predecessor's host name.
    for (const route of routes.toReversed()) {
      for (const name of hostNamesOf(route.fn)) if (!services.has(name)) services.set(name, route)
    }
    // Only a service's host name can equal the name of a replica group, and the group wins.
    for (const { name } of this.groupsOf(appId)) services.delete(name)
    return services
  }

  groupsOf(appId: string): NamedGroup[] {
    const fns = this.#cluster.store.routes.fnsOfApp(appId).map(({ fn }) => fn)
    return namedGroupsOf(appId, fns)
  }

  /** The result finds the service with this name, and is cheap enough for each call. */
  finderOf(appId: string, name: string): () => FnRoute | undefined {
    let route: FnRoute | undefined
    let revision = this.#revision
    return () => {
      // A new service can take a name over, although the one that had it has not changed.
      if (route === undefined || revision !== this.#revision)
        route = this.servicesOf(appId).get(name)
      revision = this.#revision
      return route
    }
  }

  /** Gives names to services that are not stored yet, until the result is disposed of. */
  plan(appId: string, fnNames: readonly string[]): Disposable {
    const planned = { appId, names: fnNames.flatMap(name => serviceNameOf(name) ?? []) }
    this.#planned.add(planned)
    return { [Symbol.dispose]: () => void this.#planned.delete(planned) }
  }

  /** Lets names resolve whose services a later request will store. Their ports are closed. */
  announce(appId: string, names: readonly string[]): void {
    this.#announced.set(appId, { names, atMs: this.#cluster.clock.monotonicMs() })
    for (const id of this.#announced.keys()) this.forgetAnnounced(id)
  }

  /**
   * Forgets the announced names that have expired or are now stored, so that deleting a service
   * also removes its name.
   */
  forgetAnnounced(appId: string): void {
    const announced = this.#announced.get(appId)
    if (announced === undefined) return
    const groups = this.groupsOf(appId).map(({ name }) => name)
    const stored = new Set([...this.servicesOf(appId).keys(), ...groups])
    announced.names = announced.names.filter(name => !stored.has(name))
    const hasExpired = this.#cluster.clock.monotonicMs() - announced.atMs > announcedMsMax
    if (hasExpired || announced.names.length === 0) this.#announced.delete(appId)
  }

  namesOf(appId: string): ServiceName[] {
    return Array.from(this.#portsByName(appId), ([name, ports]) => ({
      name,
      host: this.#addressOf(appId, name),
      ...ports,
    }))
  }

  /** Waits for what the names depend on, because a server may resolve them only at its start. */
  async settle({ appId, isService }: FnSpec): Promise<void> {
    // Whether a function is a web service is known only once its bundle is on this node.
    const siblings = isService ? this.#cluster.store.routes.fnsOfApp(appId) : []
    const missing = siblings.filter(route => !this.#specs.isLocal(route))
    if (missing.length === 0) return
    const fetches = missing.map(route => this.#specs.fetch(route).catch(ignoreOperational))
    await withTimeout(this.#cluster.clock, Promise.all(fetches), waitMsMax)
  }

  #portsByName(appId: string): Map<string, Ports> {
    const ports = new Map<string, Ports>()
    for (const [name, route] of this.servicesOf(appId))
      ports.set(name, { fnId: route.fn.id, networks: networksOfRoute(route), ...portsOf(route) })
    for (const group of this.groupsOf(appId))
      ports.set(group.name, { networks: group.networks, ...portsOfGroup(group) })
    const planned = [...this.#planned].flatMap(one => (one.appId === appId ? one.names : []))
    for (const name of planned) if (!ports.has(name)) ports.set(name, { ports: [balancedPort] })
    const announced = this.#announced.get(appId)?.names ?? []
    for (const name of announced) if (!ports.has(name)) ports.set(name, { ports: [] })
    return ports
  }

  #addressOf(appId: string, name: string): string {
    const seed = `${this.#cluster.store.identity.uuid}/${appId}/${name}`
    const address = this.#addresses.get(seed) ?? nameAddressOf(seed, this.#usedAddresses)
    this.#addresses.set(seed, address)
    this.#usedAddresses.add(address)
    return address
  }
}
