/** Converts addresses to and from the kernel's `sockaddr_in` and `sockaddr_in6`. Pure. */
import type { Address } from '../../base/parse/address.ts'
import { AF_INET, AF_INET6 } from '../../linux/constants.ts'

/** The size of `sockaddr_in6`, which is the larger one. */
export const nameBytesMax = 28

const mappedPrefix = Buffer.from('00000000000000000000ffff', 'hex')

/** `host` is an IP address, and an IPv6 address has no dotted part. */
export function socketNameOf({ host, port }: Address): Buffer {
  const isIpv6 = host.includes(':')
  const name = Buffer.alloc(isIpv6 ? nameBytesMax : 16)
  name.writeUInt16LE(isIpv6 ? AF_INET6 : AF_INET, 0)
  name.writeUInt16BE(port, 2)
  if (!isIpv6) {
    name.set(host.split('.').map(Number), 4)
    return name
  }
  const [head = [], tail = []] = host.split('::').map(part => part.split(':').filter(Boolean))
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill('0'), ...tail]
  for (const [at, group] of groups.entries())
    name.writeUInt16BE(Number.parseInt(group, 16), 8 + 2 * at)
  return name
}

/** The 4 or 16 bytes of the address. A socket for both families maps IPv4, which this undoes. */
export function hostBytesOf(name: Buffer): Buffer {
  if (name.readUInt16LE(0) === AF_INET) return name.subarray(4, 8)
  return name.subarray(name.subarray(8, 20).equals(mappedPrefix) ? 20 : 8, 24)
}

/** Tells clients apart for their limits. One IPv6 client usually has a whole /64. */
export function clientKeyOf(name: Buffer): string {
  return hostBytesOf(name).toString('latin1', 0, 8)
}

const proxySignature = Buffer.from('\r\n\r\n\0\r\nQUIT\n', 'latin1')
const proxyVersion2 = 0x21
const [tcpOverIpv4, tcpOverIpv6] = [0x11, 0x21]

/** The header of the PROXY protocol's version 2, which some servers require over version 1. */
export function proxyHeaderOf(client: Buffer, local: Buffer): Buffer {
  const [source, destination] = [hostBytesOf(client), hostBytesOf(local)]
  const family = source.length === 4 ? tcpOverIpv4 : tcpOverIpv6
  const head = Buffer.of(proxyVersion2, family, 0, 2 * source.length + 4)
  const ports = [client.subarray(2, 4), local.subarray(2, 4)]
  return Buffer.concat([proxySignature, head, source, destination, ...ports])
}
