/** Gives the names of an app's services the addresses that they have in one container. */
import { FndError } from '../base/errors.ts'
import type { ContainerNetwork } from '../exec/network.ts'
import { isSystemError } from '../linux/errors.ts'
import { setLocalRoute } from '../linux/routes.ts'
import { addedNamesOf, readContainerHosts } from './hosts-file.ts'
import { hasLoopbackSiblings, siblingAddressOf, siblingNetwork } from './name-address.ts'
import type { ServiceName } from './named-ports.ts'
import { isLasting } from './open-table.ts'

/** What a container is to its app. */
export interface ContainerRole {
  readonly fnId?: string | undefined
  /** Whether it runs the service's start command, unlike a worker or `fnd exec`. */
  readonly isServer?: boolean | undefined
  /** Whether it is an instance with `any-port`. */
  readonly opensAnyPort?: boolean | undefined
}

export class ContainerNames {
  /** False if the other services have loopback addresses here. */
  readonly usesSiblingNetwork: boolean
  readonly #network: ContainerNetwork
  readonly #role: ContainerRole

  /** Adds the route for the other services. Throws `SyscallError` if the host lacks resources. */
  constructor(network: ContainerNetwork, role: ContainerRole, names: readonly ServiceName[]) {
    this.#network = network
    this.#role = role
    const ownNames = names.filter(one => this.#isOwn(one)).map(({ name }) => name)
    this.usesSiblingNetwork =
      !hasLoopbackSiblings(givenAddressesOf(network), ownNames) && routeSiblings(network)
  }

  /**
   * Returns the names with the addresses at which fnd listens for them. A server's own names stay
   * on loopback, so that it recognises itself before it is ready for a connection.
   */
  translate(names: readonly ServiceName[]): readonly ServiceName[] {
    if (!this.usesSiblingNetwork) return names
    return names.map(one => (this.#isOwn(one) ? one : { ...one, host: siblingAddressOf(one.host) }))
  }

  /**
   * Returns what each name resolves to. With `any-port`, an instance's own names lead to its
   * container, so that it can bind to them, as with Docker.
   */
  addressesOf(names: readonly ServiceName[]): Map<string, string> {
    const own = this.#role.opensAnyPort ? this.#network.address : undefined
    const addressOf = ({ host, anyPortOf }: ServiceName): string =>
      (anyPortOf === this.#role.fnId && own) || host
    return new Map(this.translate(names).map(one => [one.name, addressOf(one)]))
  }

  #isOwn({ fnId }: ServiceName): boolean {
    return this.#role.isServer === true && fnId === this.#role.fnId
  }
}

function givenAddressesOf({ hostsFile }: ContainerNetwork): ReadonlyMap<string, string> {
  try {
    return addedNamesOf(hostsFile === undefined ? '' : readContainerHosts(hostsFile))
  } catch (cause) {
    // Writing the names reads the file again, and reports the error.
    if (!(cause instanceof FndError || isSystemError(cause))) throw cause
    return new Map()
  }
}

/**
 * Connections get the container's own address as their source, because some programs find that
 * address by connecting to a sibling. Returns false if the kernel refuses the route, as it does
 * once the container has exited and lost its address.
 */
function routeSiblings(network: ContainerNetwork): boolean {
  try {
    network.enter(() => setLocalRoute(siblingNetwork, network.address ?? '127.0.0.1'))
    return true
  } catch (cause) {
    if (!isLasting(cause)) throw cause
    return false
  }
}
