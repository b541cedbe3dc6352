/** What the host's packets to a container look like, and how the responses get back. */
import { closeSync } from 'node:fs'
import type { Address } from '../base/parse/address.ts'
import { AF_INET, SOCK_CLOEXEC, SOCK_DGRAM } from '../linux/constants.ts'
import { addressBytes } from '../linux/nftables/messages.ts'
import { readOrEmpty } from '../linux/own-cgroups.ts'
import { setGatewayRoute } from '../linux/routes.ts'
import { mustSyscall, syscall } from '../linux/syscall.ts'
import { publishedSource } from '../model/network/published-ports.ts'
import { isLasting } from './open-table.ts'

const socketAddressBytes = 16

export function defaultTtl(): number {
  return Number(readOrEmpty('/proc/sys/net/ipv4/ip_default_ttl')) || 64
}

/** Undefined if there is no route. Connecting a UDP socket sends nothing. */
export function sourceAddressFor(destination: string): string | undefined {
  const name = encodeSocketAddress({ host: destination, port: 0 })
  const fd = mustSyscall('socket', AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)
  try {
    if (syscall('connect', fd, name, name.length) < 0) return undefined
    return localAddressOf(fd).host
  } finally {
    closeSync(fd)
  }
}

/**
 * Runs in a container's network, which has no default route if Docker's network is internal. The
 * kernel refuses the route once the container has exited and lost its address.
 */
export function routePublishedClients(host: string): void {
  try {
    setGatewayRoute({ address: publishedSource, prefixLength: 32 }, host)
  } catch (cause) {
    if (!isLasting(cause)) throw cause
  }
}

/** Returns a `struct sockaddr_in`. */
export function encodeSocketAddress({ host, port }: Address): Buffer {
  const name = Buffer.alloc(socketAddressBytes)
  name.writeUInt16LE(AF_INET, 0)
  name.writeUInt16BE(port, 2)
  name.set(addressBytes(host), 4)
  return name
}

export function localAddressOf(fd: number): Address {
  const name = Buffer.alloc(socketAddressBytes)
  mustSyscall('getsockname', fd, name, Int32Array.of(name.length))
  return { host: name.subarray(4, 8).join('.'), port: name.readUInt16BE(2) }
}
