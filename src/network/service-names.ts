/** Decides which services have a name on this node, and gives each name its address. */
import { ignoreOperational } from '../base/errors.ts'
import { contain } from '../base/faults.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { Specs } from '../exec/specs/specs.ts'
import { appNetworkOf } from '../model/app-network.ts'
import { tcpPortsOfRoute } from '../model/private-ports.ts'
import { httpPort, serviceNameOf } from '../model/services/names.ts'
import type { FnRoute } from '../store/state/state.ts'
import { nameAddressOf } from './name-address.ts'
import type { NamedPort } from './named-ports.ts'
import type { TakenNames } from './taken-names.ts'

/** A start waits this long for code, and then for DNS. What comes later still takes effect. */
const waitMsMax = 2000

export class ServiceNames {
  readonly #cluster: ClusterParts
  readonly #specs: Specs
  readonly #taken: TakenNames
  /** By app and name. An address is never reused, because clients may have cached it. */
  readonly #addresses = new Map<string, string>()
  readonly #usedAddresses = new Set<string>()
  readonly #planned = new Set<{ readonly appId: string; readonly names: readonly string[] }>()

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

  /** Gives names to services that are not stored yet, until the result is disposed of. */
  plan(appId: string, fnNames: readonly string[]): Disposable {
    const planned = { appId, names: fnNames.flatMap(name => serviceNameOf(name) ?? []) }
    this.#planned.add(planned)
    return { [Symbol.dispose]: () => void this.#planned.delete(planned) }
  }

  portsOf(appId: string): NamedPort[] {
    const yields = this.#yieldsToHost(appId)
    return [...this.#tcpPortsByName(appId)].flatMap(([name, tcp]) => {
      if (yields) {
        contain({ operation: 'looking up a service name' }, () => this.#taken.check(name, 'start'))
        if (this.#taken.isTaken(name) !== false) return []
      }
      const host = this.#addressOf(appId, name)
      return [...new Set([...tcp, httpPort])].map(
        (port): NamedPort => ({ name, host, port, protocol: tcp.includes(port) ? 'tcp' : 'http' }),
      )
    })
  }

  /** Waits for what the names depend on, because a server may resolve them only at its start. */
  async settle({ appId, isService }: FnSpec): Promise<void> {
    const waitFor = (all: readonly Promise<unknown>[]) =>
      all.length > 0 && withTimeout(this.#cluster.clock, Promise.all(all), waitMsMax)
    // Only its code tells whether a function is a web service.
    const siblings = isService ? this.#cluster.store.routes.fnsOfApp(appId) : []
    const missing = siblings.filter(route => !this.#specs.isLocal(route))
    await waitFor(missing.map(route => this.#specs.fetch(route).catch(ignoreOperational)))
    const names = this.#yieldsToHost(appId) ? [...this.#tcpPortsByName(appId).keys()] : []
    const unknown = names.filter(name => this.#taken.isTaken(name) === undefined)
    await waitFor(unknown.map(name => this.#taken.check(name, 'start')))
  }

  /** For a deploy: whether the name means something else on this node. */
  async isTaken(name: string, waitMs: number): Promise<boolean> {
    await withTimeout(this.#cluster.clock, this.#taken.check(name, 'deploy'), waitMs)
    return this.#taken.isTaken(name) === true
  }

  #tcpPortsByName(appId: string): Map<string, readonly number[]> {
    const ports = new Map<string, readonly number[]>()
    for (const [name, route] of this.servicesOf(appId)) ports.set(name, tcpPortsOfRoute(route))
    const planned = [...this.#planned].flatMap(one => (one.appId === appId ? one.names : []))
    for (const name of planned) if (!ports.has(name)) ports.set(name, [])
    return ports
  }

  #yieldsToHost(appId: string): boolean {
    const app = this.#cluster.store.routes.appById(appId)
    return app !== undefined && !appNetworkOf(app).prefersServiceNames
  }

  #addressOf(appId: string, name: string): string {
    const seed = `${this.#cluster.store.identity.uuid}/${appId}/${name}`
    const address = this.#addresses.get(seed) ?? nameAddressOf(seed, this.#usedAddresses)
    this.#addresses.set(seed, address)
    this.#usedAddresses.add(address)
    return address
  }
}
