/**
 * Remaps the ports that programs listen on, which would otherwise collide between instances,
 * functions and versions. A seccomp filter suspends each `bind` to an IP address while fnd binds
 * the socket itself, to a free loopback port. The program continues as if it had the port that it
 * requested, and a service's `connect` to that port on loopback is redirected in the same way.
 * Needs Linux 5.6; on older kernels the program's own `bind` takes effect.
 */

import { ptr } from 'bun:ffi'
import { closeSync, openSync, readFileSync, readSync } from 'node:fs'
import { constants } from 'node:os'
import { assert, FndError } from '../../../base/errors.ts'
import { systemClock } from '../../../base/time/clock.ts'
import {
  AF_INET,
  AF_INET6,
  AF_UNIX,
  F_GETFL,
  F_SETFL,
  IPPROTO_IPV6,
  IPV6_V6ONLY,
  MSG_CMSG_CLOEXEC,
  MSG_DONTWAIT,
  O_CLOEXEC,
  O_NONBLOCK,
  POLLHUP,
  POLLIN,
  SCM_RIGHTS,
  SECCOMP_IOCTL_NOTIF_RECV,
  SECCOMP_IOCTL_NOTIF_SEND,
  SECCOMP_USER_NOTIF_FLAG_CONTINUE,
  SO_ACCEPTCONN,
  SO_TYPE,
  SOCK_CLOEXEC,
  SOCK_STREAM,
  SOL_SOCKET,
} from '../../../linux/constants.ts'
import { SyscallError } from '../../../linux/errors.ts'
import { whenReadable } from '../../../linux/readable.ts'
import { lastFd, mustSyscall, type Script, syscall } from '../../../linux/syscall.ts'
import { addBindFilter, isConnect } from '../seccomp.ts'
import { isListening } from './listeners.ts'
import { localPortOf, loopbackName } from './names.ts'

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
const otherPortAfterMs = 30

/** The arguments of `bind` or `connect`, and the thread that waits in it. */
interface SocketCall {
  readonly thread: number
  readonly socket: number
  readonly address: bigint
  readonly bytes: number
}

export class BindWatch {
  /** The ports that were bound, beginning with those that replace `$PORT`. */
  readonly #ports: number[] = []
  /** The port that the program got for each port that it requested. */
  readonly #bound = new Map<number, number>()
  readonly #bindListeners: ((requested: number, actual: number) => void)[] = []
  /** A program that listens on 8080 must still reach the fnd that does so too. */
  readonly #fndPort: number | undefined
  #work = { sinceMs: 0, ms: 0 }
  readonly #wanted: number
  readonly #freePort: number | undefined
  #wantedCount = 0
  #boundMs = 0
  #isClosed = false
  /** A bind was not remapped, because the host denies fnd access to the program's sockets. */
  hasMissed = false
  /** Gets each port that is bound, while the program still waits for the result. */
  onNewPort: ((port: number) => void) | undefined
  readonly #fd: number
  /** The thread and descriptor of the socket that was last bound, by its actual port. */
  readonly #sockets = new Map<number, { readonly thread: number; readonly socket: number }>()
  #cancelWait: (() => void) | undefined
  #onNextBind: (() => void) | undefined

  /** `freePort` is not remapped, so that the program can call itself there. */
  constructor(fd: number, env: Readonly<Record<string, string>>, freePort?: number) {
    this.#freePort = freePort
    this.#wanted = Number(env.PORT)
    const fndUrl = URL.parse(env.FND_URL ?? '')
    this.#fndPort = fndUrl?.protocol === 'http:' ? Number(fndUrl.port || 80) : undefined
    this.#fd = fd
    this.#wait()
  }

  /**
   * The ports that may get calls. Ports other than `$PORT` count only after a delay, because a
   * server for metrics often starts just before the main one.
   */
  get ports(): readonly number[] {
    if (performance.now() - this.#boundMs >= otherPortAfterMs) return this.#ports
    return this.#ports.slice(0, this.#wantedCount)
  }

  /** The port that the program got for each port that it has requested until now. */
  bound(): ReadonlyMap<number, number> {
    if (!this.#isClosed) this.#poll()
    return this.#bound
  }

  /** Like `bound` for one port. A known port costs no system call, since each connection asks. */
  actualPortOf(requested: number): number | undefined {
    return this.#bound.get(requested) ?? this.bound().get(requested)
  }

  /** How often the program has bound this port, which is an actual port and not a requested one. */
  countOf(port: number): number {
    return this.#ports.filter(one => one === port).length
  }

  onBind(listener: (requested: number, actual: number) => void): void {
    this.#bindListeners.push(listener)
  }

  /** Resolves at the next bind, or after `timeoutMs`. For one caller at a time. */
  nextBind(timeoutMs: number): Promise<void> {
    return new Promise(resolve => {
      this.#onNextBind = resolve
      systemClock.after(timeoutMs, resolve)
    })
  }

  /** Asks the socket itself where possible, because the kernel's tables are slow to read. */
  isListening(pid: number, port: number): boolean {
    const known = this.#sockets.get(port)
    const fd = known === undefined ? -1 : takeSocket(known.thread, known.socket)
    if (fd < 0) return isListening(pid, port)
    const isSameSocket = portOf(fd) === port
    const listens = socketOption(fd, SO_ACCEPTCONN) === 1
    closeSync(fd)
    if (isSameSocket && (listens || this.countOf(port) === 1)) return listens
    return isListening(pid, port)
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
      const count = this.#poll()
      this.#work.ms += performance.now() - startMs
      if (count === 0 || this.#work.ms > workMsMax) return
      // A pause would delay the program's next connection.
      this.#cancelWait()
      this.#wait()
    })
  }

  /** Returns the number of notifications. */
  #poll(): number {
    let count = 0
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

  /** Returns 0 or a negative error number; undefined if the program's own call should continue. */
  #handle(notification: Buffer): number | undefined {
    const call: SocketCall = {
      thread: notification.readUInt32LE(8),
      socket: notification.readInt32LE(32),
      address: notification.readBigUInt64LE(40),
      bytes: notification.readUInt32LE(48),
    }
    if (isConnect(notification.readInt32LE(16))) return this.#connect(call)
    try {
      return this.#bind(call) ? 0 : undefined
    } catch (cause) {
      // The port could not be closed to other apps, and the program must not wait forever.
      if (!(cause instanceof SyscallError)) throw cause
      return -cause.errno
    }
  }

  #connect({ thread, socket, address, bytes }: SocketCall): number | undefined {
    if (this.#bound.entries().every(([requested, port]) => requested === port)) return undefined
    const name = readMemory(thread, address, bytes)
    const requested = name && localPortOf(name)
    const port = requested === this.#fndPort ? undefined : this.#bound.get(requested ?? 0)
    if (name === undefined || port === undefined) return undefined
    const fd = takeSocket(thread, socket)
    if (fd < 0) return undefined
    try {
      if (socketOption(fd, SO_TYPE) !== SOCK_STREAM) return undefined
      return connectLoopback(fd, name.readUInt16LE(0), port)
    } finally {
      closeSync(fd)
    }
  }

  #has(event: number): boolean {
    const poll = Int32Array.from([this.#fd, event])
    const now = new BigUint64Array(2)
    return syscall('ppoll', poll, 1, now, 0, 0) === 1 && (poll[1] ?? 0) >> 16 === event
  }

  /** Binds the socket on the program's behalf. False if its own system call should continue. */
  #bind({ thread, socket, address, bytes }: SocketCall): boolean {
    const name = readMemory(thread, address, bytes)
    if (name === undefined) this.hasMissed = true
    const family = name?.readUInt16LE(0)
    const isNetwork = family === AF_INET || family === AF_INET6
    if (name === undefined || !isNetwork || name.readUInt16BE(2) === 0) return false
    const fd = takeSocket(thread, socket)
    this.hasMissed ||= fd < 0
    if (fd < 0) return false
    try {
      if (socketOption(fd, SO_TYPE) !== SOCK_STREAM) return false
      const requested = name.readUInt16BE(2)
      // A server that restarts, or first tests its port, gets the same one again.
      const former = this.#bound.get(requested) ?? (requested === this.#freePort ? requested : 0)
      const port = bindLoopback(fd, family, former) ?? bindLoopback(fd, family, 0)
      if (port === undefined) return false
      if (!this.#sockets.has(port)) this.onNewPort?.(port)
      if (!this.#bound.has(requested)) {
        this.#bound.set(requested, port)
        for (const listener of this.#bindListeners) listener(requested, port)
      }
      const at = requested === this.#wanted ? this.#wantedCount++ : this.#ports.length
      this.#ports.splice(at, 0, port)
      this.#boundMs = performance.now()
      this.#sockets.set(port, { thread, socket })
      this.#onNextBind?.()
      return true
    } finally {
      closeSync(fd)
    }
  }
}

function readMemory(thread: number, address: bigint, bytes: number): Buffer | undefined {
  try {
    const fd = openSync(`/proc/${thread}/mem`, 'r')
    try {
      const text = Buffer.alloc(bytes)
      return readSync(fd, text, 0, bytes, address) === bytes ? text : undefined
    } finally {
      closeSync(fd)
    }
  } catch {
    // The process exited meanwhile, or fnd may not read its memory.
    return undefined
  }
}

/** Duplicates the program's socket into fnd; negative on failure. */
function takeSocket(thread: number, socket: number): number {
  let pid = thread
  try {
    pid = Number(/^Tgid:\s*(\d+)/m.exec(readFileSync(`/proc/${thread}/status`, 'utf8'))?.[1])
  } catch {
    return -1
  }
  const process = syscall('pidfd_open', pid, 0)
  if (process < 0) return process
  const fd = syscall('pidfd_getfd', process, socket, 0)
  closeSync(process)
  return fd
}

function socketOption(fd: number, option: number): number | undefined {
  const value = new Int32Array(1)
  const size = Int32Array.from([4])
  return syscall('getsockopt', fd, SOL_SOCKET, option, value, size) === 0 ? value[0] : undefined
}

/** A loopback port that nothing uses at the moment. */
export function freePort(): number {
  const fd = mustSyscall('socket', AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)
  const port = bindLoopback(fd, AF_INET, 0)
  closeSync(fd)
  if (port === undefined) throw new FndError('init-failed', { detail: 'no port is free' })
  return port
}

/** Binds to a loopback port, or with 0 to a free one, and returns it. */
function bindLoopback(fd: number, family: number, port: number): number | undefined {
  const name = prepareLoopback(fd, family, port)
  return syscall('bind', fd, name, name.length) < 0 ? undefined : portOf(fd)
}

/**
 * Begins to connect, without waiting. For a blocking socket the program's own call must continue:
 * the kernel then ignores its address, and waits for the connection that has begun.
 */
function connectLoopback(fd: number, family: number, port: number): number | undefined {
  const name = prepareLoopback(fd, family, port)
  const flags = syscall('fcntl', fd, F_GETFL, 0)
  syscall('fcntl', fd, F_SETFL, flags | O_NONBLOCK)
  const result = syscall('connect', fd, name, name.length)
  syscall('fcntl', fd, F_SETFL, flags)
  const { EINPROGRESS, EALREADY } = constants.errno
  const isPending = result === -EINPROGRESS || result === -EALREADY
  return isPending && (flags & O_NONBLOCK) === 0 ? undefined : result
}

function prepareLoopback(fd: number, family: number, port: number): Buffer {
  // IPV6_V6ONLY would refuse the mapped address.
  if (family === AF_INET6)
    syscall('setsockopt', fd, IPPROTO_IPV6, IPV6_V6ONLY, new Int32Array(1), 4)
  return loopbackName(family, port)
}

function portOf(fd: number): number | undefined {
  const address = Buffer.alloc(28)
  const size = Int32Array.from([address.length])
  if (syscall('getsockname', fd, address, size) < 0) return undefined
  return address.readUInt16BE(2)
}
