/**
 * Prepares the TCP connections at the virtual IP for its move to another node. A client that only
 * listens would not notice the move. It works on the sockets of this process, so that it covers
 * every port, with or without TLS.
 */
import { ptr } from 'bun:ffi'
import { readdirSync } from 'node:fs'
import {
  AF_INET,
  AF_INET6,
  FIONREAD,
  IP_TRANSPARENT,
  IPPROTO_IP,
  IPPROTO_TCP,
  SHUT_WR,
  SO_ACCEPTCONN,
  SO_ATTACH_FILTER,
  SO_DETACH_FILTER,
  SOL_SOCKET,
  TCP_ESTABLISHED,
  TCP_INFO,
} from '../../linux/constants.ts'
import type { Syscall } from '../../linux/syscall.ts'
import type { AwaitingPorts } from './driver.ts'
import { synFilter } from './packets.ts'

/** Clients repeat a dropped SYN after a second; the next node must have the address by then. */
const drainMsMax = 600
const pollMs = 20
/** A client that has been idle for this long after a response is unlikely to be sending. */
const idleMsMin = 200

interface Socket {
  readonly fd: number
  readonly localAddress: Buffer
}

export class Connections {
  readonly #syscall: Syscall
  readonly #addresses: readonly Uint8Array[]

  constructor(syscall: Syscall, addresses: readonly Uint8Array[]) {
    this.#syscall = syscall
    this.#addresses = addresses
  }

  /** Holds new connections back, closes idle ones, and waits briefly for the others. */
  async drain(awaitingPorts: AwaitingPorts): Promise<void> {
    const program = synFilter(this.#addresses)
    for (const fd of this.#listeners()) {
      const filter = BigUint64Array.of(BigInt(program.length / 8), BigInt(ptr(program)))
      this.#syscall('setsockopt', fd, SOL_SOCKET, SO_ATTACH_FILTER, filter, filter.byteLength)
    }
    const endMs = performance.now() + drainMsMax
    do {
      // The first pause lets handshakes that have begun finish.
      await Bun.sleep(pollMs)
      // Responses are written after the timers of a turn, and until then look like silence.
      await new Promise(resolve => setImmediate(resolve))
    } while (this.#closeIdle(awaitingPorts()) > 0 && performance.now() < endMs)
    // A transparent socket may send from an address that the machine no longer has. So the response
    // of a slow call still arrives, as far as it needs no acknowledgement.
    const ports = awaitingPorts()
    for (const fd of this.#open()) {
      if (this.#isEstablished(fd) && !this.#awaitsResponse(fd, ports)) continue
      this.#syscall('setsockopt', fd, IPPROTO_IP, IP_TRANSPARENT, Int32Array.of(1), 4)
    }
  }

  /** Resets the connections that `drain` has not spared, while the machine has the address. */
  reset(): void {
    for (const fd of this.#open()) {
      if (!this.#isEstablished(fd) || this.#option(fd, IPPROTO_IP, IP_TRANSPARENT, 4)[0] === 1)
        continue
      // Connecting to AF_UNSPEC resets a connection, and leaves the descriptor to its owner.
      this.#syscall('connect', fd, Buffer.alloc(16), 16)
    }
  }

  #isEstablished(fd: number): boolean {
    return this.#option(fd, IPPROTO_TCP, TCP_INFO, 1)[0] === TCP_ESTABLISHED
  }

  /** After this process has stalled, a request may be old and yet unknown to the HTTP server. */
  #awaitsResponse(fd: number, awaitingPorts: ReadonlySet<number>): boolean {
    const unreadBytes = Int32Array.of(0)
    this.#syscall('ioctl', fd, FIONREAD, unreadBytes)
    return unreadBytes[0] !== 0 || awaitingPorts.has(this.#peerPortOf(fd))
  }

  #peerPortOf(fd: number): number {
    const found = Buffer.alloc(28)
    this.#syscall('getpeername', fd, found, Int32Array.of(found.length))
    return found.readUInt16BE(2)
  }

  /** Accepts new connections again. A socket that systemd keeps may have an older filter. */
  admit(): void {
    for (const fd of this.#listeners()) {
      this.#syscall('setsockopt', fd, SOL_SOCKET, SO_DETACH_FILTER, Int32Array.of(0), 4)
    }
  }

  /** Returns the number of connections that remain established. */
  #closeIdle(awaitingPorts: ReadonlySet<number>): number {
    return this.#open().filter(fd => {
      const info = this.#option(fd, IPPROTO_TCP, TCP_INFO, 56)
      if (info[0] !== TCP_ESTABLISHED) return false
      const [sentAgoMs, receivedAgoMs] = [info.readUInt32LE(44), info.readUInt32LE(52)]
      const hasResponded = !this.#awaitsResponse(fd, awaitingPorts)
      const isIdle = hasResponded && Math.min(sentAgoMs, receivedAgoMs) >= idleMsMin
      return !isIdle || this.#syscall('shutdown', fd, SHUT_WR) < 0
    }).length
  }

  #listeners(): number[] {
    const all = this.#sockets().map(({ fd }) => fd)
    return all.filter(fd => this.#option(fd, SOL_SOCKET, SO_ACCEPTCONN, 4)[0] === 1)
  }

  #open(): number[] {
    return this.#sockets()
      .filter(({ localAddress }) => this.#addresses.some(address => localAddress.equals(address)))
      .map(({ fd }) => fd)
  }

  /** The descriptors are valid only in this turn of the event loop. */
  #sockets(): Socket[] {
    return readdirSync('/proc/self/fd').flatMap(name => {
      const fd = Number(name)
      const found = Buffer.alloc(28)
      this.#syscall('getsockname', fd, found, Int32Array.of(found.length))
      const family = found.readUInt16LE(0)
      if (family === AF_INET) return { fd, localAddress: found.subarray(4, 8) }
      if (family !== AF_INET6) return []
      const isMappedV4 = found.toString('hex', 8, 20) === '00000000000000000000ffff'
      return { fd, localAddress: found.subarray(isMappedV4 ? 20 : 8, 24) }
    })
  }

  #option(fd: number, level: number, name: number, bytes: number): Buffer {
    const value = Buffer.alloc(bytes)
    this.#syscall('getsockopt', fd, level, name, value, Int32Array.of(bytes))
    return value
  }
}
