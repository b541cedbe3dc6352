/** Changes the routes of the calling thread's network namespace. */
import { closeSync } from 'node:fs'
import * as kernel from './constants.ts'
import { encodeRequest, openNetlink, request } from './netlink.ts'
import { encodeAttributes } from './nftables/attributes.ts'
import { addressBytes, wordBytes } from './nftables/messages.ts'

export interface Subnet {
  readonly address: string
  readonly prefixLength: number
}

/**
 * Does `ip route replace local DESTINATION dev lo src SOURCE`. The namespace then receives the
 * packets to these addresses itself, although no interface has them. Throws `SyscallError`.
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
