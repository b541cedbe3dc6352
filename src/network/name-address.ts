/** The addresses to which the name of a service leads, on the host and in a container. Pure. */
import { createHash } from 'node:crypto'

export const loopbackFirstByte = 127
/**
 * In a container, the names of other services lead to 247.0.0.0/8, because programs such as MongoDB
 * take every loopback address for their own. docs/decisions/0038-app-networks.md says why it is
 * this range.
 */
export const siblingFirstByte = 247
export const siblingNetwork = { address: `${siblingFirstByte}.0.0.0`, prefixLength: 8 }

/**
 * Returns the address on the host's loopback. The same `seed` gives the same address, unless that
 * is taken. Hosts use 127.0.x.x themselves.
 */
export function nameAddressOf(seed: string, taken: ReadonlySet<string>): string {
  const hash = createHash('sha256').update(seed).digest()
  const address = `127.${[0, 1, 2].map(at => 1 + (hash.readUInt8(at) % 254)).join('.')}`
  return taken.has(address) ? nameAddressOf(`${seed}+`, taken) : address
}

/** Takes a result of `nameAddressOf`. */
export function siblingAddressOf(loopbackAddress: string): string {
  return loopbackAddress.replace(/^\d+/, String(siblingFirstByte))
}

export function isLoopbackAddress(address: string): boolean {
  return address.startsWith(`${loopbackFirstByte}.`)
}

export function isSiblingAddress(address: string): boolean {
  return address.startsWith(`${siblingFirstByte}.`)
}

/**
 * Whether a container has been given loopback addresses for other services, as by releases up to
 * 0.8.0. It keeps them for as long as it runs, because its programs may have cached them. `given`
 * has the addresses in its hosts file, by name.
 */
export function hasLoopbackSiblings(
  given: ReadonlyMap<string, string>,
  ownNames: readonly string[],
): boolean {
  if (given.values().some(isSiblingAddress)) return false
  return given.entries().some(([name, host]) => isLoopbackAddress(host) && !ownNames.includes(name))
}
