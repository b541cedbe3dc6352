/**
 * Chooses the address from which the clients of published ports reach their server. Servers trust
 * loopback, and often their machine's own addresses and subnets, so it must be none of those.
 */
import { constants } from 'node:os'
import { isLoopback } from '../../base/parse/address.ts'
import type { Config } from '../../config/config.ts'
import { whyNetworksAreClosed } from '../../exec/docker/network/enter-network.ts'
import { SyscallError } from '../../linux/errors.ts'
import { setLocalRoute } from '../../linux/routes.ts'
import { mayComeFromLoopback, publishedSource } from '../../model/network/published-ports.ts'
import type { PlannedPort } from './plan.ts'
import { startConnection } from './server-sockets.ts'
import { closeSocket } from './sockets.ts'

/** An address that leaves the choice to the kernel. */
const anySource = '0.0.0.0'
/** How long a check of the route counts. Network managers remove routes that they did not add. */
const checkedMs = 1000

export class ClientSource {
  readonly #config: Pick<Config, 'docker' | 'isDevelopment'>
  readonly #address: string
  #last: { readonly atMs: number; readonly reason: string | undefined } | undefined
  #reachesContainers: boolean | undefined

  constructor(config: Pick<Config, 'docker' | 'isDevelopment'>, address = publishedSource) {
    this.#config = config
    this.#address = address
  }

  /**
   * Returns the source for a server at `host`, or undefined if its clients must be refused. `ports`
   * are those that lead to this server's port.
   */
  choose(host: string, ports: readonly PlannedPort[]): string | undefined {
    // The header names the client, and servers accept it only from the proxy that they know.
    if (ports.length > 0 && ports.every(port => port.hasProxyHeader)) return anySource
    if (!isLoopback(host)) {
      this.#reachesContainers ??= whyNetworksAreClosed(this.#config.docker) === undefined
      return this.#reachesContainers && this.#whyNoRoute() === undefined ? this.#address : anySource
    }
    if (this.#whyNoRoute() === undefined) return this.#address
    const isHarmless = ports.length > 0 && ports.every(mayComeFromLoopback)
    return isHarmless || this.#config.isDevelopment ? anySource : undefined
  }

  /** Why a process on this node would take other machines for local clients, or undefined. */
  whyProcessesAreClosed(): string | undefined {
    // `fnd dev` listens only on loopback.
    return this.#config.isDevelopment ? undefined : this.#whyNoRoute()
  }

  #whyNoRoute(): string | undefined {
    const atMs = performance.now()
    if (this.#last === undefined || atMs - this.#last.atMs >= checkedMs)
      this.#last = { atMs, reason: addRouteIfMissing(this.#address) }
    return this.#last.reason
  }
}

/**
 * A local route makes the address usable without giving it to an interface, where servers would
 * find it among their own. The route stays, because the nodes of one machine share it. Returns why
 * it cannot be added.
 */
function addRouteIfMissing(address: string): string | undefined {
  // Connecting a UDP socket sends nothing.
  const probe = startConnection('udp', address, { host: '127.0.0.1', port: 9 })
  if (probe !== undefined) return void closeSocket(probe)
  try {
    setLocalRoute({ address, prefixLength: 32 }, address)
    return undefined
  } catch (cause) {
    if (!(cause instanceof SyscallError)) throw cause
    if (cause.errno === constants.errno.EPERM) return 'fnd does not run as root with CAP_NET_ADMIN'
    return `fnd cannot add a route: ${cause.message}`
  }
}
