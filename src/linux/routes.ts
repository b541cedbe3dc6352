/** Reads and changes the IPv4 routes of a network namespace. */
import { closeSync } from 'node:fs'
import type { Subnet } from '../base/parse/subnet.ts'
import * as kernel from './constants.ts'
import { encodeRequest, openNetlink, request } from './netlink.ts'
import { encodeAttributes } from './nftables/attributes.ts'
import { addressBytes, wordBytes } from './nftables/messages.ts'
import { readOrEmpty } from './own-cgroups.ts'

export interface Route extends Subnet {
  /** Whether the namespace itself receives the packets. */
  readonly isLocal: boolean
}

/** Returns the routes of all tables in the namespace of a process, or none if that has exited. */
export function readRoutes(pid: number | 'thread-self'): Route[] {
  // Each address is followed by one line for each route to it, such as `/8 host LOCAL`.
  const leaves = readOrEmpty(`/proc/${pid}/net/fib_trie`).matchAll(/\|-- (\S+)((?:\s+\/.*)+)/g)
  return [...leaves].flatMap(([, address = '', lines = '']) =>
    Array.from(lines.matchAll(/\/(\d+) \S+ (\S+)/g), ([, length, type]) => ({
      address,
      prefixLength: Number(length),
      isLocal: type === 'LOCAL',
    })),
  )
}

/** Returns the ranges that a namespace keeps to itself, such as loopback and `setLocalRoute`'s. */
export function readLocalRanges(pid: number | 'thread-self'): Subnet[] {
  return readRoutes(pid).filter(
    one => one.isLocal && one.prefixLength >= 8 && one.prefixLength < 32,
  )
}

/**
 * Does `ip route replace local DESTINATION dev lo src SOURCE`. The calling thread's namespace
 * then receives the packets to these addresses itself, although no interface has them. Throws
 * `SyscallError`.
 */
export function setLocalRoute(destination: Subnet, source: string): void {
  const body = Buffer.concat([
    // A `struct rtmsg`.
    Uint8Array.of(kernel.AF_INET, destination.prefixLength, 0, 0),
    Uint8Array.of(kernel.RT_TABLE_LOCAL, kernel.RTPROT_STATIC, kernel.RT_SCOPE_HOST),
    Uint8Array.of(kernel.RTN_LOCAL, 0, 0, 0, 0),
    encodeAttributes([
      [kernel.RTA_DST, addressBytes(destination.address)],
      [kernel.RTA_OIF, wordBytes(kernel.LOOPBACK_IFINDEX)],
      [kernel.RTA_PREFSRC, addressBytes(source)],
    ]),
  ])
  replaceRoute(body)
}

/** Does `ip route replace DESTINATION via GATEWAY`. Throws `SyscallError`. */
export function setGatewayRoute(destination: Subnet, gateway: string): void {
  const body = Buffer.concat([
    Uint8Array.of(kernel.AF_INET, destination.prefixLength, 0, 0),
    Uint8Array.of(kernel.RT_TABLE_MAIN, kernel.RTPROT_STATIC, kernel.RT_SCOPE_UNIVERSE),
    Uint8Array.of(kernel.RTN_UNICAST, 0, 0, 0, 0),
    encodeAttributes([
      [kernel.RTA_DST, addressBytes(destination.address)],
      [kernel.RTA_GATEWAY, addressBytes(gateway)],
    ]),
  ])
  replaceRoute(body)
}

function replaceRoute(body: Buffer): void {
  const flags = kernel.NLM_F_ACK | kernel.NLM_F_CREATE | kernel.NLM_F_REPLACE
  using resources = new DisposableStack()
  const fd = resources.adopt(openNetlink(kernel.NETLINK_ROUTE), closeSync)
  request(fd, 'rtnetlink', encodeRequest(kernel.RTM_NEWROUTE, flags, body))
}
