/**
 * Nodes on one machine share their addresses, but a restored copy of their cluster must not: each
 * connection would reach either database. A node therefore names its cluster in an abstract unix
 * socket, which belongs to the network namespace and disappears with the process.
 */
import { readFileSync } from 'node:fs'
import { FndError } from '../base/errors.ts'

function claimsOn(address: string): string[] {
  return readFileSync('/proc/net/unix', 'latin1').split(` @fnd-port/${address}/`).slice(1)
}

/** Whether a node of this cluster on this machine has the address, which may be the caller. */
export function isClaimedBy(clusterId: string, address: string): boolean {
  return claimsOn(address).some(claim => claim.startsWith(`${clusterId}/`))
}

/** Throws `FndError` or a system error. */
export function claimAddress(address: string, clusterId: string, nodeId: number): Disposable {
  const prefix = `fnd-port/${address}/`
  if (claimsOn(address).some(claim => !claim.startsWith(`${clusterId}/`))) {
    throw new FndError('private-port-unavailable', {
      detail: 'a copy of this cluster on the same machine has the address',
    })
  }
  const listener = Bun.listen({
    unix: `\0${prefix}${clusterId}/${nodeId}`,
    socket: { open: socket => socket.terminate(), data: () => undefined },
  })
  return { [Symbol.dispose]: () => listener.stop() }
}
