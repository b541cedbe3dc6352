/**
 * The ports of a service with `any-port` that have an address on the nodes, for an SSH tunnel.
 * Unlike those in `tcp`, they need not be open, restart nothing, and admit no other app. Pure.
 */

import { formatAddress } from '../../base/parse/address.ts'
import type { Fn } from '../objects.ts'
import { describeTcpPorts, opensAnyPort, privateAddressOf, tcpPortsOf } from './private-ports.ts'

/** The ports that a Compose file lists, with commas. A deploy writes this annotation. */
export const listedPortsKey = 'fnd-deploy/ports'
/** The ports in the image's `EXPOSE`, with commas. A deploy writes this annotation. */
export const imagePortsKey = 'fnd-deploy/image-ports'

export const tunnelPortsMax = 16

/** The TCP ports in the field `ExposedPorts` of an image's config. */
export function exposedPortsOf(exposed: object | null | undefined): number[] {
  return Object.keys(exposed ?? {})
    .filter(port => /^\d+(?:\/tcp)?$/.test(port))
    .map(port => Number.parseInt(port, 10))
    .sort((a, b) => a - b)
}

export function tunnelPortsOf(fn: Pick<Fn, 'annotations'>): number[] {
  if (!opensAnyPort(fn)) return []
  const texts = [listedPortsKey, imagePortsKey].flatMap(
    key => fn.annotations[key]?.match(/\d+/g) ?? [],
  )
  const declared = tcpPortsOf(fn)
  return [...new Set(texts.map(Number))]
    .filter(port => port > 0 && port < 2 ** 16 && !declared.includes(port))
    .slice(0, tunnelPortsMax)
}

/** The `tcp` field of a function's report; undefined if no port has an address. */
export function describeAddresses(
  fn: Fn,
): { port: number; address: string; is_for_tunnels?: true }[] | undefined {
  const tunnels = tunnelPortsOf(fn).map(port => ({
    port,
    address: formatAddress(privateAddressOf(fn.appId, { fnName: fn.name, port })),
    is_for_tunnels: true as const,
  }))
  const all = [...(describeTcpPorts(fn) ?? []), ...tunnels]
  return all.length > 0 ? all : undefined
}
