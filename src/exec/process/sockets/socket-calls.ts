/** Receives the calls of `bind`, `listen` and `connect` that a seccomp filter has suspended. */
import { ptr } from 'bun:ffi'
import { closeSync } from 'node:fs'
import { assert } from '../../../base/errors.ts'
import { systemClock } from '../../../base/time/clock.ts'
import {
  AF_UNIX,
  MSG_CMSG_CLOEXEC,
  MSG_DONTWAIT,
  O_CLOEXEC,
  POLLHUP,
  POLLIN,
  SCM_RIGHTS,
  SECCOMP_IOCTL_NOTIF_RECV,
  SECCOMP_IOCTL_NOTIF_SEND,
  SECCOMP_USER_NOTIF_FLAG_CONTINUE,
  SOCK_CLOEXEC,
  SOCK_STREAM,
  SOL_SOCKET,
} from '../../../linux/constants.ts'
import { SyscallError } from '../../../linux/errors.ts'
import { numberOf } from '../../../linux/numbers.ts'
import { whenReadable } from '../../../linux/readable.ts'
import { lastFd, type Script, syscall } from '../../../linux/syscall.ts'
import { addBindFilter } from '../seccomp.ts'

/** Opens the socket pair over which the child sends its seccomp listener. */
export function openChannel(): { readonly ownFd: number; readonly childFd: number } | undefined {
  const fds = new Int32Array(2)
  const result = syscall('socketpair', AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, fds)
  const [ownFd = -1, childFd = -1] = fds
  return result < 0 ? undefined : { ownFd, childFd }
}

/** Must be added when the child needs no descriptors but those below `channelFd`. */
export function addBindWatch(
  script: Script,
  childFd: number,
  channelFd: number,
  hasConnects = false,
): void {
  const listenerFd = channelFd + 1
  script.maybe('dup3', childFd, channelFd, O_CLOEXEC).must('close_range', listenerFd, lastFd, 0)
  addBindFilter(script, hasConnects)
  const control = Buffer.alloc(24)
  control.writeBigUInt64LE(20n, 0)
  control.writeInt32LE(SOL_SOCKET, 8)
  control.writeInt32LE(SCM_RIGHTS, 12)
  control.writeInt32LE(listenerFd, 16)
  const at = (bytes: NodeJS.TypedArray) => script.addressOf(bytes)
  script.maybe('sendmsg', channelFd, messageOf(at(Buffer.alloc(1)), at(control), at), 0)
}

type AddressOf = (bytes: NodeJS.TypedArray) => number

/** `struct msghdr` with one byte and one control message. */
function messageOf(byte: number, control: number, at: AddressOf): BigUint64Array {
  const vector = BigUint64Array.from([BigInt(byte), 1n])
  return BigUint64Array.from([0n, 0n, BigInt(at(vector)), 1n, BigInt(control), 24n, 0n])
}

/** Receives the child's seccomp listener; undefined if the kernel does not support one. */
export function receiveWatch(ownFd: number): number | undefined {
  const control = Buffer.alloc(24)
  const alive: NodeJS.TypedArray[] = []
  const at = (bytes: NodeJS.TypedArray) => {
    alive.push(bytes)
    return ptr(bytes)
  }
  const message = messageOf(at(Buffer.alloc(1)), at(control), at)
  const result = syscall('recvmsg', ownFd, message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC)
  assert(alive.length > 0, 'the buffers outlive the call')
  return result === 1 && control.readBigUInt64LE(0) === 20n ? control.readInt32LE(16) : undefined
}

/** Notifications handled in one turn, so that a program cannot monopolise the event loop. */
const notificationsMax = 16
/** After this much work within one pause's time, the watch pauses. */
const workMsMax = 2
const pauseMs = 5

const callNames = ['bind', 'listen', 'connect'] as const

/**
 * The arguments of a call, and the thread that waits in it. `listen` has no address. A signal or a
 * snapshot's pause makes the kernel repeat a call, even after fnd has carried it out. A handler
 * must therefore succeed for a socket that it has bound already.
 */
export interface SocketCall {
  readonly name: (typeof callNames)[number] | undefined
  readonly thread: number
  readonly socket: number
  readonly address: bigint
  readonly bytes: number
}

/** 0 or a negative error number; undefined if the program's own call should continue. */
export type Outcome = number | undefined

export class SocketCalls {
  readonly #fd: number
  readonly #onCall: (call: SocketCall) => Outcome
  #work = { sinceMs: 0, ms: 0 }
  #isClosed = false
  #cancelWait: (() => void) | undefined

  /** Takes over `fd`, which is the result of `receiveWatch`. */
  constructor(fd: number, onCall: (call: SocketCall) => Outcome) {
    this.#fd = fd
    this.#onCall = onCall
    this.#wait()
  }

  close(): void {
    this.#isClosed = true
    this.#cancelWait?.()
    closeSync(this.#fd)
  }

  #wait(): void {
    // The seccomp listener hangs up when the last process has exited.
    if (this.#has(POLLHUP)) return
    this.#cancelWait = whenReadable(this.#fd, () => {
      this.#cancelWait = systemClock.after(pauseMs, () => this.#wait())
      const startMs = performance.now()
      if (startMs - this.#work.sinceMs > pauseMs) this.#work = { sinceMs: startMs, ms: 0 }
      const count = this.poll()
      this.#work.ms += performance.now() - startMs
      if (count === 0 || this.#work.ms > workMsMax) return
      // A pause would delay the program's next connection.
      this.#cancelWait()
      this.#wait()
    })
  }

  /** Handles the calls that are waiting, and returns their number. */
  poll(): number {
    let count = 0
    if (this.#isClosed) return count
    for (; count < notificationsMax && this.#has(POLLIN); count++) {
      const notification = Buffer.alloc(80)
      if (syscall('ioctl', this.#fd, SECCOMP_IOCTL_NOTIF_RECV, notification) < 0) break
      const result = this.#handle(notification)
      const response = BigUint64Array.from([
        notification.readBigUInt64LE(0),
        0n,
        result === undefined
          ? BigInt(SECCOMP_USER_NOTIF_FLAG_CONTINUE) << 32n
          : BigInt(result >>> 0),
      ])
      syscall('ioctl', this.#fd, SECCOMP_IOCTL_NOTIF_SEND, response)
    }
    return count
  }

  #handle(notification: Buffer): Outcome {
    const number = notification.readInt32LE(16)
    try {
      return this.#onCall({
        name: callNames.find(name => numberOf(name) === number),
        thread: notification.readUInt32LE(8),
        socket: notification.readInt32LE(32),
        address: notification.readBigUInt64LE(40),
        bytes: notification.readUInt32LE(48),
      })
    } catch (cause) {
      // The port could not be closed to others, and the program must not wait forever.
      if (!(cause instanceof SyscallError)) throw cause
      return -cause.errno
    }
  }

  #has(event: number): boolean {
    const poll = Int32Array.from([this.#fd, event])
    const now = new BigUint64Array(2)
    return syscall('ppoll', poll, 1, now, 0, 0) === 1 && (poll[1] ?? 0) >> 16 === event
  }
}
