/**
 * The sockets of published ports, made with system calls. Bun's own sockets keep accepting and
 * receiving until the kernel has nothing left, which never happens in a flood. They also cannot
 * choose the source address of a datagram.
 */
import { ptr } from 'bun:ffi'
import { constants } from 'node:os'
import type { Address } from '../../base/parse/address.ts'
import * as c from '../../linux/constants.ts'
import { SyscallError } from '../../linux/errors.ts'
import { mustSyscall, syscall } from '../../linux/syscall.ts'
import type { PublishedPort } from '../../model/setting-sections/published.ts'
import { nameBytesMax, socketNameOf } from './socket-names.ts'

const { EAFNOSUPPORT, EAGAIN } = constants.errno
const flags = c.SOCK_NONBLOCK | c.SOCK_CLOEXEC
const backlog = 4096
/** Holds the datagrams that arrive during a long turn of the event loop. */
const receiveBufferBytes = 1024 * 1024

export function closeSocket(fd: number): void {
  syscall('close', fd)
}

function setOption(fd: number, level: number, option: number, ...values: number[]): void {
  mustSyscall('setsockopt', fd, level, option, Int32Array.from(values), 4 * values.length)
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
    if (protocol === 'tcp') setOption(fd, c.SOL_SOCKET, c.SO_REUSEADDR, 1)
    else {
      setOption(fd, c.SOL_SOCKET, c.SO_RCVBUF, receiveBufferBytes)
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
  syscall('setsockopt', fd, c.SOL_SOCKET, c.SO_LINGER, Int32Array.of(1, 0), 8)
  closeSocket(fd)
}

/** Returns a UDP socket that is connected to an IPv4 address, or undefined. */
export function connectUdp(address: Address): number | undefined {
  const fd = syscall('socket', c.AF_INET, c.SOCK_DGRAM | flags, 0)
  if (fd < 0) return undefined
  const name = socketNameOf(address)
  return syscall('connect', fd, name, name.length) === 0 ? fd : void closeSocket(fd)
}

/** The offsets in one block of memory: a `msghdr`, its `iovec`, and what they point to. */
const at = { nameLength: 8, controlLength: 40, vector: 56, dataLength: 64, name: 72, data: 144 }
/** The name is padded to 32 bytes, and the control message to 40. */
const controlAt = at.name + 32
const controlHeadBytes = 16
const dataBytesMax = 65_536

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

  /** Sends along a result of `lastPath`, or else to the connected address. False if that fails. */
  send(fd: number, bytes: Buffer, path?: string): boolean {
    // `bytes` may be the result of `receive`.
    bytes.copy(this.#block, at.data)
    if (path === undefined) this.#setLengths(0, 0, bytes.length)
    else {
      this.#block.write(path, at.name, 'latin1')
      this.#setLengths(nameBytesMax, this.#block.readUInt32LE(controlAt), bytes.length)
    }
    return syscall('sendmsg', fd, this.#block, c.MSG_NOSIGNAL) >= 0
  }

  #setLengths(name: number, control: number, data: number): void {
    this.#block.writeUInt32LE(name, at.nameLength)
    this.#block.writeUInt32LE(control, at.controlLength)
    this.#block.writeUInt32LE(data, at.dataLength)
  }
}
