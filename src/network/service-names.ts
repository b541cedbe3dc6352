/** Decides which services have a name on this node, and gives each name its address. */
import { contain } from '../base/faults.ts'
import { withTimeout } from '../base/wait.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Specs } from '../exec/specs/specs.ts'
import { appNetworkOf } from '../model/app-network.ts'
import { tcpPortsOfRoute } from '../model/private-ports.ts'
import { httpPort, nameAddressOf, serviceNameOf } from '../model/service-names.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { NamedPort } from './named-ports.ts'
import type { TakenNames } from './taken-names.ts'

/** A start waits this long for DNS. A later response still takes effect. */
const lookupMsMax = 2000
const recheckMs = 60_000

export class ServiceNames {
  readonly #cluster: ClusterParts
  readonly #specs: Specs
  readonly #taken: TakenNames
  /** By app and name. An address is never reused, because clients may have cached it. */
  readonly #addresses = new Map<string, string>()
  readonly #usedAddresses = new Set<string>()

  constructor(cluster: ClusterParts, specs: Specs, taken: TakenNames) {
    this.#cluster = cluster
    this.#specs = specs
    this.#taken = taken
  }

  /** By name, oldest first. Of two whose names differ only in case, the older one has it. */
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
    return services
  }

  /** The result finds the service with this name, and is cheap enough for each call. */
  finderOf(appId: string, name: string): () => FnRoute | undefined {
    let route: FnRoute | undefined
    return () => {
      route &&= this.#cluster.store.routes.fnById(route.fn.id)
      route ??= this.servicesOf(appId).get(name)
      return route
    }
  }

  portsOf(appId: string): NamedPort[] {
    const mustBeFree = this.#namesThatMustBeFree(appId)
    for (const name of mustBeFree) {
      contain({ operation: 'looking up a service name' }, () => this.#taken.check(name, recheckMs))
    }
    return [...this.servicesOf(appId)].flatMap(([name, route]) => {
      if (mustBeFree.includes(name) && this.#taken.isTaken(name) !== false) return []
      const host = this.#addressOf(appId, name)
      const tcp = tcpPortsOfRoute(route)
      return [...new Set([...tcp, httpPort])].map(
        (port): NamedPort => ({ name, host, port, protocol: tcp.includes(port) ? 'tcp' : 'http' }),
      )
    })
  }

  /** Waits for the first lookups that the names of this app depend on. */
  async settle(appId: string): Promise<void> {
    const names = this.#namesThatMustBeFree(appId)
    const unknown = names.filter(name => this.#taken.isTaken(name) === undefined)
    await Promise.all(unknown.map(name => this.isTaken(name)))
  }

  /** Looks the name up afresh. */
  async isTaken(name: string, waitMs = lookupMsMax): Promise<boolean> {
    await withTimeout(this.#cluster.clock, this.#taken.check(name, 0), waitMs)
    return this.#taken.isTaken(name) === true
  }

  #namesThatMustBeFree(appId: string): string[] {
    const app = this.#cluster.store.routes.appById(appId)
    return !app || appNetworkOf(app).prefersServiceNames ? [] : [...this.servicesOf(appId).keys()]
  }

  #addressOf(appId: string, name: string): string {
    const seed = `${this.#cluster.store.identity.uuid}/${appId}/${name}`
    const address = this.#addresses.get(seed) ?? nameAddressOf(seed, this.#usedAddresses)
    this.#addresses.set(seed, address)
    this.#usedAddresses.add(address)
    return address
  }
}
