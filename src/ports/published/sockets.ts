/**
 * The sockets of published ports, made with system calls. Bun's own sockets keep accepting and
 * receiving until the kernel has nothing left, which never happens in a flood. They also cannot
 * choose the source address of a datagram.
 */
import { ptr } from 'bun:ffi'
import { constants } from 'node:os'
import * as c from '../../linux/constants.ts'
import { SyscallError } from '../../linux/errors.ts'
import { mustSyscall, syscall } from '../../linux/syscall.ts'
import type { PublishedPort } from '../../model/settings/sections/published.ts'
import { setResetOnClose } from '../tcp-state.ts'
import { nameBytesMax, socketNameOf } from './socket-names.ts'

const { EAFNOSUPPORT, EAGAIN } = constants.errno
const flags = c.SOCK_NONBLOCK | c.SOCK_CLOEXEC
const backlog = 4096
/** Holds the datagrams that arrive during a long turn of the event loop. */
const receiveBufferBytes = 1024 * 1024

/** A client counts as vanished once it has sent no packet for this long, in spite of probes. */
export const silenceMsMax = 150_000
const firstProbeS = 90
const probeEveryS = 10

export function closeSocket(fd: number): void {
  syscall('close', fd)
}

function setOption(fd: number, level: number, option: number, ...values: number[]): void {
  mustSyscall('setsockopt', fd, level, option, Int32Array.from(values), 4 * values.length)
}

/**
 * Makes the kernel probe silent clients, whose sockets inherit these options from the listener.
 * `TCP_USER_TIMEOUT` is not used, because it also ends a live client that does not read.
 */
function probeClients(listener: number): void {
  setOption(listener, c.SOL_SOCKET, c.SO_KEEPALIVE, 1)
  setOption(listener, c.IPPROTO_TCP, c.TCP_KEEPIDLE, firstProbeS)
  setOption(listener, c.IPPROTO_TCP, c.TCP_KEEPINTVL, probeEveryS)
  const count = (silenceMsMax / 1000 - firstProbeS) / probeEveryS
  setOption(listener, c.IPPROTO_TCP, c.TCP_KEEPCNT, count)
}

/**
 * Returns the descriptor, or throws `SyscallError`. Unless `needsAddress` is set, the node need not
 * have the address now, as is the case with the virtual IP.
 */
export function bindPort(published: PublishedPort, needsAddress = false): number {
  const { host = '::', port, protocol } = published
  const isIpv6 = host.includes(':')
  const type = protocol === 'tcp' ? c.SOCK_STREAM : c.SOCK_DGRAM
  const fd = syscall('socket', isIpv6 ? c.AF_INET6 : c.AF_INET, type | flags, 0)
  if (fd === -EAFNOSUPPORT && host === '::') return bindPort({ ...published, host: '0.0.0.0' })
  if (fd < 0) throw new SyscallError('socket', fd)
  try {
    if (isIpv6) setOption(fd, c.IPPROTO_IPV6, c.IPV6_V6ONLY, 0)
    if (!needsAddress) setOption(fd, c.IPPROTO_IP, c.IP_FREEBIND, 1)
    if (protocol === 'tcp') {
      setOption(fd, c.SOL_SOCKET, c.SO_REUSEADDR, 1)
      probeClients(fd)
    } else {
      setOption(fd, c.SOL_SOCKET, c.SO_RCVBUF, receiveBufferBytes)
      // This is the default only for a socket of IPv4.
      setOption(fd, c.IPPROTO_IP, c.IP_MULTICAST_ALL, 1)
      if (isIpv6) setOption(fd, c.IPPROTO_IPV6, c.IPV6_RECVPKTINFO, 1)
      else setOption(fd, c.IPPROTO_IP, c.IP_PKTINFO, 1)
    }
    const name = socketNameOf({ host, port })
    mustSyscall('bind', fd, name, name.length)
    if (protocol === 'tcp') mustSyscall('listen', fd, backlog)
    return fd
  } catch (cause) {
    closeSocket(fd)
    throw cause
  }
}

/** The name of the client that was accepted last. New buffers would cost more than the call. */
export const lastClientName = Buffer.alloc(nameBytesMax)
const lastClientNameLength = new Int32Array(1)

/** Returns the descriptor, or `-errno`. */
export function acceptClient(listener: number): number {
  lastClientNameLength[0] = nameBytesMax
  return syscall('accept4', listener, lastClientName, lastClientNameLength, flags)
}

export function localNameOf(fd: number): Buffer {
  const name = Buffer.alloc(nameBytesMax)
  syscall('getsockname', fd, name, Int32Array.of(name.length))
  return name
}

/**
 * Closes with a reset, which the client notices at once, and which leaves no socket in TIME_WAIT.
 */
export function refuseClient(fd: number): void {
  setResetOnClose(fd, true)
  closeSocket(fd)
}

/** The offsets in one block of memory: a `msghdr`, its `iovec`, and what they point to. */
const at = { nameLength: 8, controlLength: 40, vector: 56, dataLength: 64, name: 72, data: 144 }
/** The name is padded to 32 bytes, and the control message to 40. */
const controlAt = at.name + 32
const controlHeadBytes = 16
const dataBytesMax = 65_536

/** Makes the routing table choose the source address of what is sent along a path. */
export function withoutSource(path: string): string {
  return path.slice(0, controlAt - at.name).padEnd(path.length, '\0')
}

/** Whether the datagram of a path went to a multicast address of IPv6. */
export function isToIpv6Group(path: string): boolean {
  const destinationAt = controlAt - at.name + controlHeadBytes
  return path.charCodeAt(0) === c.AF_INET6 && path.charCodeAt(destinationAt) === 0xff
}

/** Receives and sends one datagram at a time, without allocating. */
export class Datagrams {
  readonly #block = Buffer.from(new ArrayBuffer(at.data + dataBytesMax))

  constructor() {
    const base = BigInt(ptr(this.#block))
    const pointers = { 0: at.name, 16: at.vector, 32: controlAt, [at.vector]: at.data }
    for (const [field, offset] of Object.entries(pointers))
      this.#block.writeBigUInt64LE(base + BigInt(offset), Number(field))
    this.#block.writeUInt32LE(1, 24)
  }

  /**
   * The result is valid until the next call. Undefined if nothing is waiting, and `failed` after an
   * error, such as a closed port at the other end.
   */
  receive(fd: number): Buffer | 'failed' | undefined {
    this.#block.fill(0, at.name, at.data)
    this.#setLengths(nameBytesMax, at.data - controlAt, dataBytesMax)
    const length = syscall('recvmsg', fd, this.#block, 0)
    if (length >= 0) return this.#block.subarray(at.data, at.data + length)
    return length === -EAGAIN ? undefined : 'failed'
  }

  /** Identifies the sender of the last datagram and the local address that it went to. */
  lastPath(): string {
    // Clears the interface index, so that the routing table chooses the interface for a response.
    const isIpv6 = this.#block.readUInt16LE(at.name) === c.AF_INET6
    this.#block.writeUInt32LE(0, controlAt + controlHeadBytes + (isIpv6 ? 16 : 0))
    return this.#block.toString('latin1', at.name, at.data)
  }

  /** Sends along a result of `lastPath`, or else to the connected address. May return `-errno`. */
  send(fd: number, bytes: Buffer, path?: string): number {
    // `bytes` may be the result of `receive`.
    bytes.copy(this.#block, at.data)
    if (path === undefined) this.#setLengths(0, 0, bytes.length)
    else {
      this.#block.write(path, at.name, 'latin1')
      this.#setLengths(nameBytesMax, this.#block.readUInt32LE(controlAt), bytes.length)
    }
    return syscall('sendmsg', fd, this.#block, c.MSG_NOSIGNAL)
  }

  #setLengths(name: number, control: number, data: number): void {
    this.#block.writeUInt32LE(name, at.nameLength)
    this.#block.writeUInt32LE(control, at.controlLength)
    this.#block.writeUInt32LE(data, at.dataLength)
  }
}
