/** Gives the names of an app's services the addresses that they have in one container. */
import { isIPv4 } from 'node:net'
import { FndError } from '../base/errors.ts'
import { contains, type Subnet } from '../base/parse/subnet.ts'
import type { ContainerNetwork } from '../exec/network.ts'
import { isSystemError } from '../linux/errors.ts'
import { readLocalRanges, readRoutes, setLocalRoute } from '../linux/routes.ts'
import { type Separation, shareNetwork } from '../model/network/separation.ts'
import { addedNamesOf, readContainerFile } from './hosts-file.ts'
import {
  chooseSiblingSubnet,
  hasLoopbackSiblings,
  isLoopbackAddress,
  type Surroundings,
  siblingAddressOf,
} from './name-address.ts'
import type { ServiceName } from './named-ports.ts'
import { isLasting } from './open-table.ts'
import { addressesIn } from './surroundings.ts'

/** What a container is to its app. */
export interface ContainerRole extends Separation {
  readonly fnId?: string | undefined
  /** Whether it runs the service's start command, unlike a worker or `fnd exec`. */
  readonly isServer?: boolean | undefined
  /** Whether it is an instance with `any-port`. */
  readonly opensAnyPort?: boolean | undefined
}

export class ContainerNames {
  /** The subnet of the other services. Undefined if they have loopback addresses here. */
  readonly subnet: Subnet | undefined
  readonly #network: ContainerNetwork
  readonly #role: ContainerRole
  /** The addresses in `subnet`, by name. None is reused, because clients may have cached it. */
  readonly #addresses = new Map<string, string>()

  /**
   * A container that already runs keeps its subnet, and the addresses in its hosts file. Any other
   * gets a route to a free subnet. Throws `SyscallError` if the host lacks resources.
   */
  constructor(
    network: ContainerNetwork,
    role: ContainerRole,
    names: readonly ServiceName[],
    surroundings: () => Surroundings,
  ) {
    this.#network = network
    this.#role = role
    const given = addedNamesOf(readIfPossible(network.hostsFile))
    const ownNames = names.filter(one => this.#isOwn(one)).map(({ name }) => name)
    this.subnet =
      routedSubnetOf(network) ??
      (hasLoopbackSiblings(given, ownNames) ? undefined : routeSiblings(network, surroundings()))
    for (const [name, address] of given) {
      if (this.subnet && isIPv4(address) && contains(this.subnet, address))
        this.#addresses.set(name, address)
    }
  }

  /** Whether the container shares a network with a service, or is a version of that service. */
  reaches({ fnId, networks }: Pick<ServiceName, 'fnId' | 'networks'>): boolean {
    const isSame = fnId !== undefined && fnId === this.#role.fnId
    return isSame || shareNetwork(this.#role.networks, networks)
  }

  /**
   * Returns the names that the container reaches, with the addresses at which fnd listens for them.
   * A server's own names stay on loopback, so that it recognises itself before it is ready for a
   * connection. Throws `FndError` if the subnet is full.
   */
  translate(names: readonly ServiceName[]): readonly ServiceName[] {
    return names.filter(one => this.reaches(one)).map(one => ({ ...one, host: this.hostOf(one) }))
  }

  /** Like `translate`, for one name. */
  hostOf(service: ServiceName): string {
    const { name, host } = service
    if (this.subnet === undefined || this.#isOwn(service)) return host
    const address =
      this.#addresses.get(name) ??
      siblingAddressOf(name, this.subnet, new Set(this.#addresses.values()))
    if (address === undefined) {
      const detail = `a container has addresses for ${this.#addresses.size} names, which is the limit`
      throw new FndError('private-port-unavailable', { detail })
    }
    this.#addresses.set(name, address)
    return address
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

function readIfPossible(path: string | undefined): string {
  try {
    return path === undefined ? '' : readContainerFile(path)
  } catch (cause) {
    // Writing the names reads the hosts file again, and reports the error.
    if (!(cause instanceof FndError || isSystemError(cause))) throw cause
    return ''
  }
}

function routedSubnetOf(network: ContainerNetwork): Subnet | undefined {
  const ranges = network.enter(() => readLocalRanges('thread-self'))
  return ranges.find(({ address }) => !isLoopbackAddress(address))
}

/**
 * Connections get the container's own address as their source, because some programs find that
 * address by connecting to a sibling. Returns undefined if the kernel refuses the route, as it does
 * once the container has exited and lost its address.
 */
function routeSiblings(
  network: ContainerNetwork,
  { used, pools }: Surroundings,
): Subnet | undefined {
  const routes = network.enter(() => readRoutes('thread-self'))
  const nameServers = addressesIn(readIfPossible(network.resolverFile))
  const subnet = chooseSiblingSubnet({ used: [...used, ...routes, ...nameServers], pools })
  try {
    network.enter(() => setLocalRoute(subnet, network.address ?? '127.0.0.1'))
    return subnet
  } catch (cause) {
    if (!isLasting(cause)) throw cause
    return undefined
  }
}
