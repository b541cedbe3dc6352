/** Private ports as the rest of the node sees them. Their code is loaded when an app has one. */

import { contain } from '../base/faults.ts'
import type { ListeningServices } from '../exec/docker/service/listening.ts'
import type { FnSpec, StartSpec, TcpPorts } from '../exec/driver.ts'
import type { ContainerNetwork } from '../exec/network.ts'
import {
  admits,
  hasPrivatePorts,
  referencesIn,
  resolveReferences,
} from '../model/network/private-ports.ts'
import { publishedPortsOf } from '../model/network/published-ports.ts'
import { canBePrimary } from '../model/services/group-names.ts'
import { maySetUp } from '../model/services/order.ts'
import { isClosedToVisitors } from '../model/services/visitors.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { Destination } from './clients.ts'
import type { Target } from './peer-streams.ts'
import type { PrivatePorts, PrivatePortsDeps } from './private-ports.ts'
import { SocketSide } from './socket-side.ts'
import { Turns } from './turns.ts'

/** False for the workers and commands of a service with `any-port`, which get no connections. */
export function isAnyPortInstance({ service, purpose }: StartSpec): boolean {
  return service?.opensAnyPort === true && purpose === 'instance'
}

export class LazyPorts implements AsyncDisposable {
  readonly #routes = new Map<string, FnRoute>()
  readonly #deps = Promise.withResolvers<PrivatePortsDeps>()
  readonly #turns = new Turns()
  /** Callbacks that add the containers which started before the first private port existed. */
  readonly #waiting = new Set<(ports: PrivatePorts) => void>()
  #loading: Promise<PrivatePorts> | undefined
  #loaded: PrivatePorts | undefined
  #isClosed = false
  #listening: ListeningServices | undefined

  start(deps: PrivatePortsDeps): void {
    this.#listening = deps.exec.docker.driver.listening
    this.#deps.resolve(deps)
    deps.cluster.store.routes.follow(({ fnId, before, after }) => {
      const hadPorts = this.#routes.delete(fnId)
      const versions = [after?.fn, after?.rollout?.previous]
      if (after && versions.some(one => one && hasPrivatePorts(one))) this.#routes.set(fnId, after)
      else if (!hadPorts && !this.#hasGroup((after ?? before)?.app.id)) return
      if (this.#isClosed) return
      contain({ operation: 'opening private ports' }, async () => (await this.#load()).update())
    })
  }

  /** Adds what an instance needs to reach its app's ports. `spec.env` includes the secrets. */
  async connect(spec: StartSpec): Promise<StartSpec> {
    const usesPorts = this.hasPortsFor(spec) || referencesIn(spec.env).length > 0
    if (this.#isClosed || !usesPorts) return spec
    const env = resolveReferences(spec.appId, spec.env)
    const { state, routes } = (await this.#deps.promise).cluster.store
    const hasTrigger = (): boolean => routes.hasTrigger(spec.fnId)
    const { port = 0, tcpPorts, opensAnyPort } = spec.service ?? {}
    const isShared = opensAnyPort || tcpPorts?.includes(port)
    const sharesPort = (): boolean =>
      hasTrigger() &&
      (opensAnyPort || !isClosedToVisitors(routes.fnById(spec.fnId), routes.clusterVersion))
    const isPortPublished = publishedPortsOf(state.fn(spec.fnId)).some(
      ({ protocol, target }) => protocol === 'tcp' && target === port,
    )
    const sharing = isShared && { sharesPort, isPortPublished }
    await this.#load()
    return { ...spec, env, hasTrigger: hasTrigger(), ...sharing }
  }

  /** Whether the function's app has private ports, or is admitted to those of another app. */
  hasPortsFor(spec: FnSpec): boolean {
    return (
      spec.service?.tcpPorts !== undefined ||
      spec.service?.opensAnyPort === true ||
      this.#routes.values().some(({ app }) => admits(app, spec))
    )
  }

  /** Opens in a container the ports that its app may use, also those that are added later. */
  addContainer(spec: StartSpec, network: ContainerNetwork): Disposable {
    const { appId, appName, networks, hasOutbound } = spec
    const opened = new DisposableStack()
    const add = (ports: PrivatePorts) => {
      opened.use(ports.addContainer({ appId, appName, networks, hasOutbound }, network))
      if (isAnyPortInstance(spec)) opened.use(ports.servers.addContainer(spec, network))
    }
    if (this.#loaded === undefined) this.#waiting.add(add)
    else add(this.#loaded)
    opened.defer(() => this.#waiting.delete(add))
    return opened
  }

  /**
   * Opens a free port of `host`, which leads to `port` of a service, or of the replica group if no
   * service has the name. Throws a system error.
   */
  listenFor(
    host: string,
    findService: () => FnRoute | undefined,
    port: number,
    findClient: () => FnRoute | undefined,
    group: Pick<Destination, 'appName' | 'fnId'>,
  ): ReturnType<typeof SocketSide.listen> {
    return SocketSide.listen({ host, port: 0 }, this.#turns, client =>
      contain({ operation: 'relaying a private port' }, async () => {
        const ports = this.#loaded ?? (await this.#load())
        const route = findService()
        if (client.isClosed) return client.reset()
        if (route === undefined) return ports.accept(client, { ...group, port })
        const from = findClient()
        // A client that is a server itself has its own clients, and stays with a healthy version.
        const isSetup =
          from !== undefined &&
          maySetUp(from.fn, route.fn.name) &&
          !this.#listening?.hasListened(from.fn.id)
        ports.accept(client, { appName: route.app.name, fnId: route.fn.id, port, isSetup })
      }),
    )
  }

  /**
   * Whether a service or a replica group with `any-port` listens on the port. The lookup may wait
   * for a restart of the service.
   */
  async isOpen(target: Target): Promise<boolean> {
    return (await this.#load()).isOpen(target)
  }

  /** Sends the primary check to a member of a replica group, on whichever node the member runs. */
  async isPrimary(fnId: string): Promise<boolean> {
    return this.#routes.has(fnId) && (await this.#load()).isPrimary(fnId)
  }

  async finishRequests(spec: FnSpec, instance: TcpPorts, overdue: AbortSignal): Promise<void> {
    await this.#loaded?.finishRequests(spec, instance, overdue)
  }

  connectionsOf(fnId: string): number {
    return this.#loaded?.connectionsOf(fnId) ?? 0
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true
    const ports = await this.#loading
    ports?.[Symbol.dispose]()
  }

  /** In an app with a primary check, a change of any function can take or free a group's name. */
  #hasGroup(appId: string | undefined): boolean {
    return this.#routes.values().some(({ app, fn }) => app.id === appId && canBePrimary(fn))
  }

  #load(): Promise<PrivatePorts> {
    this.#loading ??= this.#deps.promise.then(async deps => {
      const { PrivatePorts } = await import('./private-ports.ts')
      this.#loaded = new PrivatePorts(deps, { routes: this.#routes, turns: this.#turns })
      for (const add of this.#waiting) add(this.#loaded)
      return this.#loaded
    })
    return this.#loading
  }
}
