/** The bytes that configure, announce and filter an address. Pure; for little-endian Linux. */
import type { VirtualAddress } from '../../config/virtual-ip.ts'

export const families = { inet: 2, inet6: 10, netlink: 16, packet: 17 } as const

export interface AddressChange {
  readonly address: VirtualAddress
  readonly interfaceIndex: number
  /** The kernel removes the address after so many seconds; 0 removes it now. */
  readonly lifetimeS: number
  /** The interface has a route to the address's network already. */
  readonly hasRoute: boolean
}

function words(...values: number[]): Buffer {
  return Buffer.from(Uint32Array.from(values).buffer)
}

function attribute(type: number, value: Uint8Array): Buffer {
  return Buffer.concat([words((type << 16) | (value.length + 4)), value])
}

/** A request of rtnetlink(7) that adds, renews or removes an address. */
export function addressRequest(change: AddressChange): Buffer {
  const { address, interfaceIndex, lifetimeS, hasRoute } = change
  const [newAddress, deleteAddress] = [20, 21]
  const [requestAndAck, createOrReplace] = [0x5, 0x500]
  const [local, cacheInfo, flags] = [2, 6, 8]
  const [noDuplicateDetection, noPrefixRoute] = [0x2, 0x200]
  const isV6 = address.bytes.length === 16
  const isRemoval = lifetimeS === 0
  const settings = [
    // The kernel does not choose a deprecated IPv6 address as the source of a connection.
    attribute(cacheInfo, words(isV6 ? 0 : lifetimeS, lifetimeS, 0, 0)),
    attribute(flags, words((isV6 ? noDuplicateDetection : 0) | (hasRoute ? noPrefixRoute : 0))),
  ]
  const body = Buffer.concat([
    Uint8Array.of(isV6 ? families.inet6 : families.inet, address.prefixLength, 0, 0),
    words(interfaceIndex),
    attribute(local, address.bytes),
    ...(isRemoval ? [] : settings),
  ])
  const typeAndFlags = isRemoval
    ? deleteAddress | (requestAndAck << 16)
    : newAddress | ((requestAndAck | createOrReplace) << 16)
  return Buffer.concat([words(16 + body.length, typeAndFlags, 0, 0), body])
}

export interface Frame {
  /** A `sockaddr_ll` of packet(7). */
  readonly destination: Buffer
  readonly payload: Buffer
}

function frame(index: number, etherType: number, mac: readonly number[], payload: Buffer): Frame {
  const destination = Buffer.alloc(20)
  destination.writeUInt16LE(families.packet, 0)
  destination.writeUInt16BE(etherType, 2)
  destination.writeInt32LE(index, 4)
  destination.set([mac.length, ...mac], 11)
  return { destination, payload }
}

const [arp, ipV6] = [0x0806, 0x86dd]
const broadcast = [255, 255, 255, 255, 255, 255]
const icmpV6 = 58
const [neighborSolicitation, neighborAdvertisement] = [135, 136]

/**
 * Announces that `address` is at `mac`: an ARP request whose sender and target are the same (RFC
 * 5227 §2.3), or an unsolicited advertisement with the override flag (RFC 4861 §7.2.6).
 */
export function announcement(address: Uint8Array, mac: Uint8Array, index: number): Frame {
  if (address.length === 4) return frame(index, arp, broadcast, arpRequest(mac, address, address))
  const allNodes = Buffer.from('ff020000000000000000000000000001', 'hex')
  const head = Uint8Array.of(neighborAdvertisement, 0, 0, 0, 0x20, 0, 0, 0)
  const message = Buffer.concat([head, address, Uint8Array.of(2, 1), mac])
  return multicastFrame(index, address, allNodes, message)
}

/** Asks who has `address`, without a sender address (RFC 5227 §2.1.1, RFC 4862 §5.4.2). */
export function addressProbe(address: Uint8Array, mac: Uint8Array, index: number): Frame {
  const unspecified = new Uint8Array(address.length)
  if (address.length === 4) {
    return frame(index, arp, broadcast, arpRequest(mac, unspecified, address))
  }
  const prefix = Buffer.from('ff0200000000000000000001ff', 'hex')
  const solicitedNodes = Buffer.concat([prefix, address.subarray(13)])
  const message = Buffer.concat([Uint8Array.of(neighborSolicitation, 0, 0, 0, 0, 0, 0, 0), address])
  return multicastFrame(index, unspecified, solicitedNodes, message)
}

/** Whether a received ARP or IPv6 packet says that its sender has `address`. */
export function claimsAddress(packet: Buffer, address: Uint8Array): boolean {
  if (address.length === 4) return packet.subarray(14, 18).equals(address)
  const isAdvertisement = packet[6] === icmpV6 && packet[40] === neighborAdvertisement
  return isAdvertisement && packet.subarray(48, 64).equals(address)
}

function arpRequest(mac: Uint8Array, sender: Uint8Array, target: Uint8Array): Buffer {
  const head = Uint8Array.of(0, 1, 8, 0, 6, 4, 0, 1)
  return Buffer.concat([head, mac, sender, new Uint8Array(6), target])
}

/** Wraps an ICMPv6 message for a multicast group, and fills in its checksum. */
function multicastFrame(index: number, from: Uint8Array, group: Buffer, message: Buffer): Frame {
  const pseudoHeader = [from, group, Uint8Array.of(0, message.length, 0, icmpV6)]
  message.writeUInt16BE(checksum(Buffer.concat([...pseudoHeader, message])), 2)
  const ipHead = Uint8Array.of(0x60, 0, 0, 0, 0, message.length, icmpV6, 255)
  const packet = Buffer.concat([ipHead, from, group, message])
  return frame(index, ipV6, [0x33, 0x33, ...group.subarray(12)], packet)
}

function checksum(bytes: Buffer): number {
  let sum = 0
  for (let at = 0; at < bytes.length; at += 2) sum += bytes.readUInt16BE(at)
  while (sum > 0xffff) sum = (sum & 0xffff) + (sum >>> 16)
  return ~sum & 0xffff
}

/** A classic BPF program for a listening TCP socket that drops the SYNs to these addresses. */
export function synFilter(addresses: readonly Uint8Array[]): Buffer {
  const [loadWord, loadByte, and, jumpIfEqual, finish] = [0x20, 0x30, 0x54, 0x15, 0x06]
  const [ipHeader, tcpFlags, syn, ack] = [-0x100000, 13, 0x02, 0x10]
  const instruction = (code: number, value: number, ifTrue = 0, ifFalse = 0) =>
    words(code | (ifTrue << 16) | (ifFalse << 24), value)
  const accept = instruction(finish, -1)
  const dropIfTo = (address: Uint8Array) => {
    const [version, offset] = address.length === 4 ? [0x40, 16] : [0x60, 24]
    const count = address.length / 4
    const comparisons = Array.from({ length: count }, (_, at) => [
      instruction(loadWord, ipHeader + offset + 4 * at),
      instruction(jumpIfEqual, Buffer.from(address).readUInt32BE(4 * at), 0, 2 * (count - at) - 1),
    ])
    return [
      instruction(loadByte, ipHeader),
      instruction(and, 0xf0),
      instruction(jumpIfEqual, version, 0, 2 * count + 1),
      ...comparisons.flat(),
      instruction(finish, 0),
    ]
  }
  return Buffer.concat([
    instruction(loadByte, tcpFlags),
    instruction(and, syn | ack),
    instruction(jumpIfEqual, syn, 1, 0),
    accept,
    ...addresses.flatMap(dropIfTo),
    accept,
  ])
}
