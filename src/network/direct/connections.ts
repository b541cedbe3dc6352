/** Finds the direct connections among the sockets of containers. Pure. */
import { formatAddress } from '../../base/parse/address.ts'
import { contains, type Subnet } from '../../base/parse/subnet.ts'
import { TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2, TCP_LISTEN } from '../../linux/constants.ts'
import type { TcpSocket } from '../../linux/tcp-sockets.ts'
import { isLoopbackAddress } from '../name-address.ts'

/** In the other states, a socket has got its peer's FIN, or may be waiting for a port to open. */
const receivingStates = [TCP_ESTABLISHED, TCP_FIN_WAIT1, TCP_FIN_WAIT2]

/** Returns the sockets of a server on which it still receives from one of these addresses. */
export function acceptedFrom(
  sockets: readonly TcpSocket[],
  clients: ReadonlySet<string>,
): TcpSocket[] {
  const ports = new Set(sockets.flatMap(one => (one.state === TCP_LISTEN ? one.local.port : [])))
  return sockets.filter(
    ({ state, local, remote }) =>
      receivingStates.includes(state) && ports.has(local.port) && clients.has(remote.host),
  )
}

/**
 * Returns the sockets of the client at `address` that lead from a name to another network.
 * `siblings` is the subnet of the names that are not on loopback.
 */
export function directSocketsOf(
  sockets: readonly TcpSocket[],
  address: string,
  siblings: Subnet | undefined,
): TcpSocket[] {
  const isNameAddress = (host: string): boolean =>
    isLoopbackAddress(host) || (siblings !== undefined && contains(siblings, host))
  const routed = sockets.filter(
    ({ state, local, remote }) =>
      receivingStates.includes(state) && local.host === address && isNameAddress(remote.host),
  )
  // The relay's end of a connection is in the client's own network, on another port of the name.
  const relayed = new Set(sockets.map(one => `${formatAddress(one.remote)} ${one.local.host}`))
  return routed.filter(one => !relayed.has(`${formatAddress(one.local)} ${one.remote.host}`))
}

/** Returns the sockets whose other end is not among `others`. */
export function withoutPeerIn(
  sockets: readonly TcpSocket[],
  others: readonly TcpSocket[],
): TcpSocket[] {
  const connected = new Set(others.map(({ remote }) => formatAddress(remote)))
  return sockets.filter(({ local }) => !connected.has(formatAddress(local)))
}
