/** A netlink socket on which netfilter sends packets to fnd. */
import { closeSync } from 'node:fs'
import { contain } from '../../base/faults.ts'
import { F_DUPFD_CLOEXEC, SO_RCVBUFFORCE, SOL_NETLINK, SOL_SOCKET } from '../constants.ts'
import { openNetlink, request } from '../netlink.ts'
import { mustSyscall, syscall } from '../syscall.ts'
import * as nft from './constants.ts'

const bufferBytes = 4 * 2 ** 20
const unit = { operation: 'reading a packet from the firewall' }

export class PacketSocket implements Disposable {
  readonly #fd: number
  readonly #resources: DisposableStack

  /** Opens it in the calling thread's network namespace. Throws `SyscallError`. */
  constructor(subsystem: string, subscription: Buffer, onMessage: (message: Buffer) => void) {
    using resources = new DisposableStack()
    const fd = resources.adopt(openNetlink(nft.NETLINK_NETFILTER), closeSync)
    this.#fd = fd
    // An overflow would otherwise be an error of the socket, at which Bun closes it.
    mustSyscall('setsockopt', fd, SOL_NETLINK, nft.NETLINK_NO_ENOBUFS, Int32Array.of(1), 4)
    // A user namespace has to do with the default size.
    syscall('setsockopt', fd, SOL_SOCKET, SO_RCVBUFFORCE, Int32Array.of(bufferBytes), 4)
    request(fd, subsystem, subscription)
    const data = (_: unknown, message: Buffer) => contain(unit, () => onMessage(message))
    // Bun adopts the descriptor, and reads one message at a time. Its types lack `fd`.
    const options = { fd: mustSyscall('fcntl', fd, F_DUPFD_CLOEXEC, 0), socket: { data } }
    const reader = Bun.connect(options as unknown as Bun.UnixSocketOptions)
    resources.defer(() => contain(unit, async () => (await reader).terminate()))
    this.#resources = resources.move()
  }

  /** Does nothing once the socket is closed. */
  send(message: Buffer): void {
    if (!this.#resources.disposed) mustSyscall('write', this.#fd, message, message.length)
  }

  [Symbol.dispose](): void {
    this.#resources.dispose()
  }
}
