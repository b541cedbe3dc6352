/** The addresses to which the name of a service leads, on the host and in a container. Pure. */
import { createHash } from 'node:crypto'
import { addressAt, overlaps, type Subnet, sizeOf, subnetOf } from '../base/parse/subnet.ts'

export const loopbackFirstByte = 127

/**
 * Returns the address on the host's loopback. The same `seed` gives the same address, unless that
 * is taken. Hosts use 127.0.x.x themselves.
 */
export function nameAddressOf(seed: string, taken: ReadonlySet<string>): string {
  const hash = createHash('sha256').update(seed).digest()
  const address = `127.${[0, 1, 2].map(at => 1 + (hash.readUInt8(at) % 254)).join('.')}`
  return taken.has(address) ? nameAddressOf(`${seed}+`, taken) : address
}

export function isLoopbackAddress(address: string): boolean {
  return address.startsWith(`${loopbackFirstByte}.`)
}

/** What a host is known to reach, and a container's subnet for its siblings should not hide. */
export interface Surroundings {
  /** Routes, and the addresses of name servers and of other nodes. */
  readonly used: readonly Subnet[]
  /** The ranges from which Docker takes its networks. Empty for Docker's defaults. */
  readonly pools: readonly Subnet[]
}

const defaultPools = ['172.17.0.0/16', '172.18.0.0/15', '172.20.0.0/14', '172.24.0.0/13']
  .concat('192.168.0.0/16')
  .map(subnetOf)
/** A wider route is a default route, or one of the halves by which a VPN overrides that. */
const prefixLengthMin = 8
/** A cloud reaches the other subnets of a host's private network by the default route. */
const vicinityPrefixLength = 16

/** People and tools number their networks from the bottom, so the candidates begin at the top. */
function* candidates(): Generator<Subnet> {
  for (let byte = 251; byte >= 0; byte--) yield subnetOf(`10.${byte}.248.0/22`)
  for (let byte = 16; byte <= 31; byte++) yield subnetOf(`172.${byte}.248.0/22`)
  for (let byte = 248; byte >= 0; byte -= 4) yield subnetOf(`192.168.${byte}.0/22`)
}

/**
 * Chooses the private subnet in which a container finds the other services of its app. They are not
 * on loopback, because programs such as MongoDB take every loopback address for their own. If
 * routes cover all private ranges, the result lies in the widest one, where it hides the least.
 */
export function chooseSiblingSubnet({ used, pools }: Surroundings): Subnet {
  const taken = used.filter(({ prefixLength }) => prefixLength >= prefixLengthMin)
  const avoided = [
    ...(pools.length > 0 ? pools : defaultPools),
    ...taken.map(({ address }) => ({ address, prefixLength: vicinityPrefixLength })),
  ]
  let best = { subnet: subnetOf('0.0.0.0/0'), cost: Infinity }
  for (const subnet of candidates()) {
    const cost = taken
      .filter(one => overlaps(one, subnet))
      .reduce(
        (most, { prefixLength }) => Math.max(most, prefixLength),
        avoided.some(one => overlaps(one, subnet)) ? 1 : 0,
      )
    if (cost === 0) return subnet
    if (cost < best.cost) best = { subnet, cost }
  }
  return best.subnet
}

/**
 * A name gets the same address in every container with this subnet, unless that is taken. The
 * result is undefined if the subnet is full.
 */
export function siblingAddressOf(
  name: string,
  subnet: Subnet,
  taken: ReadonlySet<string>,
): string | undefined {
  const size = sizeOf(subnet)
  const start = createHash('sha256').update(name).digest().readUInt32BE(0)
  for (let step = 0; step < size; step++) {
    const address = addressAt(subnet, (start + step) % size)
    // Some programs take these for the address of a network, or for its broadcast address.
    if (!/\.(?:0|255)$/.test(address) && !taken.has(address)) return address
  }
  return undefined
}

/**
 * Whether a container has been given loopback addresses for other services. It keeps them for as
 * long as it runs, because its programs may have cached them. `given` has the addresses in its
 * hosts file, by name.
 */
export function hasLoopbackSiblings(
  given: ReadonlyMap<string, string>,
  ownNames: readonly string[],
): boolean {
  return given.entries().some(([name, host]) => isLoopbackAddress(host) && !ownNames.includes(name))
}
