/** Receives the TCP and UDP packets that a rule has copied with `logTo`. */
import { randomInt } from 'node:crypto'
import { IPPROTO_UDP, NLM_F_ACK } from '../constants.ts'
import { type Attribute, decodeAttributes } from './attributes.ts'
import * as nft from './constants.ts'
import { frame, frameHeaderBytes } from './messages.ts'
import { PacketSocket } from './packet-socket.ts'

export interface LoggedPacket {
  /** The owner of the socket that has sent it. */
  readonly uid: number | undefined
  readonly protocol: 'tcp' | 'udp'
  /** The destination's address, of 4 or 16 bytes. */
  readonly address: Uint8Array
  readonly port: number
}

/** The longest IPv4 header, and the ports after it. */
const copiedBytes = 64
const ipv6HeaderBytes = 40

const typeOf = (message: number): number => (nft.NFNL_SUBSYS_ULOG << 8) | message

export class PacketLog implements Disposable {
  /** Other programs use low numbers. */
  readonly group = randomInt(2 ** 12, 2 ** 16)
  readonly #socket: PacketSocket

  /** Creates it in the calling thread's network namespace. Throws `SyscallError`. */
  constructor(onPacket: (packet: LoggedPacket) => void) {
    const settings: Attribute[] = [
      [nft.NFULA_CFG_CMD, Uint8Array.of(nft.NFULNL_CFG_CMD_BIND)],
      [nft.NFULA_CFG_MODE, Uint8Array.of(0, 0, 0, copiedBytes, nft.NFULNL_COPY_PACKET, 0)],
      // The kernel would otherwise collect packets for a second.
      [nft.NFULA_CFG_QTHRESH, 1],
    ]
    const request = frame(typeOf(nft.NFULNL_MSG_CONFIG), NLM_F_ACK, settings, this.group)
    this.#socket = new PacketSocket('nflog', request, message => {
      const packet = decode(message)
      if (packet !== undefined) onPacket(packet)
    })
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]()
  }
}

function decode(message: Buffer): LoggedPacket | undefined {
  if (message.readUInt16LE(4) !== typeOf(nft.NFULNL_MSG_PACKET)) return undefined
  const attributes = decodeAttributes(message.subarray(frameHeaderBytes))
  const ip = attributes.get(nft.NFULA_PAYLOAD)
  if (ip === undefined) return undefined
  const isIpv4 = ip.readUInt8(0) >> 4 === 4
  const transportAt = isIpv4 ? (ip.readUInt8(0) & 0x0f) * 4 : ipv6HeaderBytes
  return {
    uid: attributes.get(nft.NFULA_UID)?.readUInt32BE(0),
    protocol: ip.readUInt8(isIpv4 ? 9 : 6) === IPPROTO_UDP ? 'udp' : 'tcp',
    address: isIpv4 ? ip.subarray(16, 20) : ip.subarray(24, 40),
    port: ip.readUInt16BE(transportAt + 2),
  }
}
