/**
 * Remaps the ports that programs listen on, which would otherwise collide between instances,
 * functions and versions. A seccomp filter suspends each `bind` to an IP address while fnd binds
 * the socket itself, to a free loopback port. The program continues as if it had the port that it
 * requested, and a service's `connect` to that port on loopback is redirected in the same way.
 * Needs Linux 5.6; on older kernels the program's own `bind` takes effect.
 */

import { closeSync } from 'node:fs'
import { constants } from 'node:os'
import { FndError } from '../../../base/errors.ts'
import { systemClock } from '../../../base/time/clock.ts'
import {
  AF_INET,
  AF_INET6,
  F_GETFL,
  F_SETFL,
  IPPROTO_IPV6,
  IPV6_V6ONLY,
  O_NONBLOCK,
  SO_ACCEPTCONN,
  SO_TYPE,
  SOCK_CLOEXEC,
  SOCK_STREAM,
} from '../../../linux/constants.ts'
import { mustSyscall, syscall } from '../../../linux/syscall.ts'
import { isListening } from './listeners.ts'
import { isNetworkName, localPortOf, loopbackName } from './names.ts'
import { localNameOf, readMemory, socketOption, takeSocket } from './program-sockets.ts'
import type { Outcome, SocketCall, SocketCalls } from './socket-calls.ts'

const otherPortAfterMs = 30

export class BindWatch {
  /** The ports that were bound, beginning with those that replace `$PORT`. */
  readonly #ports: number[] = []
  /** The port that the program got for each port that it requested. */
  readonly #bound = new Map<number, number>()
  readonly #bindListeners: ((requested: number, actual: number) => void)[] = []
  /** A program that listens on 8080 must still reach the fnd that does so too. */
  readonly #fndPort: number | undefined
  readonly #wanted: number
  readonly #freePort: number | undefined
  #wantedCount = 0
  #boundMs = 0
  /** A bind was not remapped, because the host denies fnd access to the program's sockets. */
  hasMissed = false
  /** Gets each port that is bound, while the program still waits for the result. */
  onNewPort: ((port: number) => void) | undefined
  readonly #calls: SocketCalls
  /** The thread and descriptor of the socket that was last bound, by its actual port. */
  readonly #sockets = new Map<number, { readonly thread: number; readonly socket: number }>()
  #onNextBind: (() => void) | undefined

  /** `freePort` is not remapped, so that the program can call itself there. */
  constructor(calls: SocketCalls, env: Readonly<Record<string, string>>, freePort?: number) {
    this.#freePort = freePort
    this.#wanted = Number(env.PORT)
    const fndUrl = URL.parse(env.FND_URL ?? '')
    this.#fndPort = fndUrl?.protocol === 'http:' ? Number(fndUrl.port || 80) : undefined
    this.#calls = calls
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
    this.#calls.poll()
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

  isRemapped(actual: number): boolean {
    return this.#sockets.has(actual)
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

  handle(call: SocketCall): Outcome {
    if (call.name === 'connect') return this.#connect(call)
    return call.name === 'bind' && this.#bind(call) ? 0 : undefined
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

  /** Binds the socket on the program's behalf. False if its own system call should continue. */
  #bind({ thread, socket, address, bytes }: SocketCall): boolean {
    const name = readMemory(thread, address, bytes)
    if (name === undefined) this.hasMissed = true
    if (!isNetworkName(name) || name.readUInt16BE(2) === 0) return false
    const family = name.readUInt16LE(0)
    const fd = takeSocket(thread, socket)
    this.hasMissed ||= fd < 0
    if (fd < 0) return false
    try {
      if (socketOption(fd, SO_TYPE) !== SOCK_STREAM) return false
      if (this.#sockets.has(portOf(fd) ?? 0)) return true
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
  return localNameOf(fd)?.readUInt16BE(2)
}
