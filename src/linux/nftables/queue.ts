/** A queue in which the kernel holds IPv4 TCP packets until fnd releases them. */
import { randomInt } from 'node:crypto'
import { closeSync } from 'node:fs'
import { contain } from '../../base/faults.ts'
import type { Address } from '../../base/parse/address.ts'
import {
  F_DUPFD_CLOEXEC,
  NLM_F_ACK,
  SO_RCVBUFFORCE,
  SOL_NETLINK,
  SOL_SOCKET,
} from '../constants.ts'
import { openNetlink, request } from '../netlink.ts'
import { mustSyscall, syscall } from '../syscall.ts'
import { type Attribute, decodeAttributes } from './attributes.ts'
import * as nft from './constants.ts'
import { frame, frameHeaderBytes } from './messages.ts'

export interface QueuedPacket {
  readonly destination: Address
  /** Passes the packet on to the next hook. With a mark, the same hook gets the packet again. */
  release(mark?: number): void
}

/** The kernel drops further packets, and TCP sends them again. */
const packetsMax = 8192
const bufferBytes = 4 * 2 ** 20
/** The longest IPv4 header, and the ports after it. */
const copiedBytes = 64
const unit = { operation: 'reading a queued packet' }

const typeOf = (message: number): number => (nft.NFNL_SUBSYS_QUEUE << 8) | message

export class PacketQueue implements Disposable {
  /** Other programs use low numbers. */
  readonly number = randomInt(2 ** 12, 2 ** 16)
  readonly #fd: number
  readonly #resources: DisposableStack

  /** Creates it in the calling thread's network namespace. Throws `SyscallError`. */
  constructor(onPacket: (packet: QueuedPacket) => void) {
    using resources = new DisposableStack()
    const fd = resources.adopt(openNetlink(nft.NETLINK_NETFILTER), closeSync)
    this.#fd = fd
    // An overflow would otherwise be an error of the socket, at which Bun closes it.
    mustSyscall('setsockopt', fd, SOL_NETLINK, nft.NETLINK_NO_ENOBUFS, Int32Array.of(1), 4)
    // A user namespace has to do with the default size.
    syscall('setsockopt', fd, SOL_SOCKET, SO_RCVBUFFORCE, Int32Array.of(bufferBytes), 4)
    const settings: Attribute[] = [
      [nft.NFQA_CFG_CMD, Uint8Array.of(nft.NFQNL_CFG_CMD_BIND, 0, 0, 0)],
      [nft.NFQA_CFG_PARAMS, Uint8Array.of(0, 0, 0, copiedBytes, nft.NFQNL_COPY_PACKET)],
      [nft.NFQA_CFG_QUEUE_MAXLEN, packetsMax],
    ]
    request(fd, 'nfqueue', frame(typeOf(nft.NFQNL_MSG_CONFIG), NLM_F_ACK, settings, this.number))
    const data = (_: unknown, message: Buffer) =>
      contain(unit, () => {
        const packet = this.#decode(message)
        if (packet !== undefined) onPacket(packet)
      })
    // Bun adopts the descriptor, and reads one message at a time. Its types lack `fd`.
    const options = { fd: mustSyscall('fcntl', fd, F_DUPFD_CLOEXEC, 0), socket: { data } }
    const reader = Bun.connect(options as unknown as Bun.UnixSocketOptions)
    resources.defer(() => contain(unit, async () => (await reader).terminate()))
    this.#resources = resources.move()
  }

  [Symbol.dispose](): void {
    this.#resources.dispose()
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
    if (this.#resources.disposed) return
    const verdict = Buffer.alloc(8)
    verdict.writeUInt32BE(mark === undefined ? nft.NF_ACCEPT : nft.NF_REPEAT, 0)
    verdict.writeUInt32BE(id, 4)
    const attributes: Attribute[] = [[nft.NFQA_VERDICT_HDR, verdict]]
    if (mark !== undefined) attributes.push([nft.NFQA_MARK, mark])
    const message = frame(typeOf(nft.NFQNL_MSG_VERDICT), 0, attributes, this.number)
    mustSyscall('write', this.#fd, message, message.length)
  }
}
