/** Finds what each app may reach of this host. */
import { isEveryAddress, isLoopback } from '../../base/parse/address.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { Config } from '../../config/config.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { Note } from '../../exec/network.ts'
import type { ListenerName, OpenAddresses } from '../../health/addresses.ts'
import type { Element } from '../../linux/nftables/messages.ts'
import {
  allowedHostOf,
  allowHostSince,
  describeHostRefusal,
  type HostTarget,
  hostTargets,
} from '../../model/network/host-access.ts'
import { publishedPortsOf } from '../../model/network/published-ports.ts'
import type { App } from '../../model/objects.ts'
import { notingOnce, type OnRefusal } from './refusals.ts'

export interface HostAccessDeps {
  readonly config: Config
  readonly cluster: ClusterParts
  readonly addresses: Pick<OpenAddresses, 'get'>
}

/** The listeners that are meant for apps. Those of admins and of other nodes are not. */
const listenersOfApps: readonly ListenerName[] = ['main', 'calls', 'redirect', 'redis', 'redis-tls']

export class HostAccess {
  readonly #deps: HostAccessDeps
  /** The apps of the trial starts that are under way. */
  readonly #planned = new Set<{ readonly app: App }>()

  constructor(deps: HostAccessDeps) {
    this.#deps = deps
  }

  /** A first deploy runs code before it stores its app. */
  plan(app: App): Disposable {
    const planned = { app }
    this.#planned.add(planned)
    return { [Symbol.dispose]: () => void this.#planned.delete(planned) }
  }

  allowedTo(appId: string): readonly HostTarget[] {
    const { config, cluster } = this.#deps
    // During a rolling upgrade, the migration has yet to write the setting.
    if (config.isDevelopment || cluster.store.state.clusterVersion() < allowHostSince)
      return ['all']
    const app =
      cluster.store.routes.appById(appId) ??
      this.#planned.values().find(one => one.app.id === appId)?.app
    return app === undefined ? (hostTargets.read(config.allowHost) ?? []) : allowedHostOf(app)
  }

  /** Adds the ports that the app has published, because they are its own. */
  reachableBy(appId: string): readonly HostTarget[] {
    const published = this.#deps.cluster.store.routes
      .fnsOfApp(appId)
      .flatMap(({ fn }) => publishedPortsOf(fn))
      .filter(({ host = '0.0.0.0' }) => coversLoopback(host))
    return [...this.allowedTo(appId), ...published.map(({ port }) => port)]
  }

  fndPorts(): Element<'fnd_ports'>[] {
    return listenersOfApps
      .flatMap(name => this.#deps.addresses.get(name) ?? [])
      .filter(({ host }) => coversLoopback(host))
      .map(({ port }) => ({ set: 'fnd_ports', key: [port] }))
  }

  reporterOf({ appId, appName }: FnSpec, note: Note): OnRefusal {
    return notingOnce(target => {
      const isStored = this.#deps.cluster.store.routes.appById(appId) !== undefined
      return describeHostRefusal({ appName, isStored, allowed: this.allowedTo(appId), target })
    }, note)
  }
}

function coversLoopback(host: string): boolean {
  return isEveryAddress(host) || isLoopback(host)
}
