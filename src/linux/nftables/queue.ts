/** A queue in which the kernel holds IPv4 TCP packets until fnd releases them. */
import { randomInt } from 'node:crypto'
import type { Address } from '../../base/parse/address.ts'
import { NLM_F_ACK } from '../constants.ts'
import { type Attribute, decodeAttributes } from './attributes.ts'
import * as nft from './constants.ts'
import { frame, frameHeaderBytes } from './messages.ts'
import { PacketSocket } from './packet-socket.ts'

export interface QueuedPacket {
  readonly destination: Address
  /** Passes the packet on to the next hook. With a mark, the same hook gets the packet again. */
  release(mark?: number): void
}

/** The kernel drops further packets, and TCP sends them again. */
const packetsMax = 8192
/** The longest IPv4 header, and the ports after it. */
const copiedBytes = 64

const typeOf = (message: number): number => (nft.NFNL_SUBSYS_QUEUE << 8) | message

export class PacketQueue implements Disposable {
  /** Other programs use low numbers. */
  readonly number = randomInt(2 ** 12, 2 ** 16)
  readonly #socket: PacketSocket

  /** Creates it in the calling thread's network namespace. Throws `SyscallError`. */
  constructor(onPacket: (packet: QueuedPacket) => void) {
    const settings: Attribute[] = [
      [nft.NFQA_CFG_CMD, Uint8Array.of(nft.NFQNL_CFG_CMD_BIND, 0, 0, 0)],
      [nft.NFQA_CFG_PARAMS, Uint8Array.of(0, 0, 0, copiedBytes, nft.NFQNL_COPY_PACKET)],
      [nft.NFQA_CFG_QUEUE_MAXLEN, packetsMax],
    ]
    const request = frame(typeOf(nft.NFQNL_MSG_CONFIG), NLM_F_ACK, settings, this.number)
    this.#socket = new PacketSocket('nfqueue', request, message => {
      const packet = this.#decode(message)
      if (packet !== undefined) onPacket(packet)
    })
  }

  [Symbol.dispose](): void {
    this.#socket[Symbol.dispose]()
  }

  /** Undefined for the error that follows the release of a packet which the kernel has dropped. */
  #decode(message: Buffer): QueuedPacket | undefined {
    if (message.readUInt16LE(4) !== typeOf(nft.NFQNL_MSG_PACKET)) return undefined
    const attributes = decodeAttributes(message.subarray(frameHeaderBytes))
    const id = attributes.get(nft.NFQA_PACKET_HDR)?.readUInt32BE(0)
    const ip = attributes.get(nft.NFQA_PAYLOAD)
    if (id === undefined || ip === undefined) return undefined
    const tcpAt = (ip.readUInt8(0) & 0x0f) * 4
    return {
      destination: { host: ip.subarray(16, 20).join('.'), port: ip.readUInt16BE(tcpAt + 2) },
      release: mark => this.#release(id, mark),
    }
  }

  #release(id: number, mark: number | undefined): void {
    const verdict = Buffer.alloc(8)
    verdict.writeUInt32BE(mark === undefined ? nft.NF_ACCEPT : nft.NF_REPEAT, 0)
    verdict.writeUInt32BE(id, 4)
    const attributes: Attribute[] = [[nft.NFQA_VERDICT_HDR, verdict]]
    if (mark !== undefined) attributes.push([nft.NFQA_MARK, mark])
    const message = frame(typeOf(nft.NFQNL_MSG_VERDICT), 0, attributes, this.number)
    this.#socket.send(message)
  }
}
