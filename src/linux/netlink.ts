/** Netlink sockets, through which fnd configures networks. All functions throw `SyscallError`. */
import { randomInt } from 'node:crypto'
import { constants } from 'node:os'
import {
  AF_NETLINK,
  NLM_F_REQUEST,
  NLMSG_DONE,
  NLMSG_ERROR,
  SOCK_CLOEXEC,
  SOCK_DGRAM,
  SOCK_NONBLOCK,
} from './constants.ts'
import { SyscallError } from './errors.ts'
import { mustSyscall, syscall } from './syscall.ts'

/** The size of `struct nlmsghdr`. In a response without data, the result follows it. */
const headerBytes = 16
/** The kernel makes no part of a dump larger than this. */
const partBytesMax = 32 * 1024
/** The size of `struct sockaddr_nl`, whose port id follows the family and its padding. */
const addressBytes = 12
/** The port ids that the kernel chooses are process ids, which are lower, or negative numbers. */
const freePortIds = { min: 2 ** 22 + 1, end: 2 ** 31 }

/** The socket belongs to the calling thread's network namespace. */
export function openNetlink(protocol: number): number {
  return mustSyscall('socket', AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, protocol)
}

/** Gives a new socket a random port id. Otherwise it may get that of one which is being closed. */
export function bindToRandomPortId(fd: number): void {
  const address = Buffer.alloc(addressBytes)
  address.writeUInt16LE(AF_NETLINK, 0)
  address.writeUInt32LE(randomInt(freePortIds.min, freePortIds.end), 4)
  mustSyscall('bind', fd, address, address.length)
}

export function encodeRequest(type: number, flags: number, body: Uint8Array): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(headerBytes), body])
  bytes.writeUInt32LE(bytes.length, 0)
  bytes.writeUInt16LE(type, 4)
  bytes.writeUInt16LE(NLM_F_REQUEST | flags, 6)
  return bytes
}

/** The kernel runs the messages within `write`, so its responses are there afterwards. */
export function request(fd: number, subsystem: string, messages: Buffer): void {
  mustSyscall('write', fd, messages, messages.length)
  const results: number[] = []
  const response = Buffer.alloc(headerBytes + 4)
  while (syscall('read', fd, response, response.length) > 0) {
    results.push(response.readInt32LE(headerBytes))
  }
  const failure = results.length === 0 ? -constants.errno.ENOMSG : results.find(one => one < 0)
  if (failure !== undefined) throw new SyscallError(subsystem, failure)
}

/** Sends a request with `NLM_F_DUMP`, and returns the body of each response. */
export function dump(fd: number, subsystem: string, message: Buffer): Buffer[] {
  mustSyscall('write', fd, message, message.length)
  const bodies: Buffer[] = []
  for (;;) {
    const part = Buffer.allocUnsafe(partBytesMax)
    const partBytes = mustSyscall('read', fd, part, part.length)
    for (let at = 0; at < partBytes; at += Math.ceil(part.readUInt32LE(at) / 4) * 4) {
      const body = part.subarray(at + headerBytes, at + part.readUInt32LE(at))
      const type = part.readUInt16LE(at + 4)
      if (type !== NLMSG_DONE && type !== NLMSG_ERROR) bodies.push(body)
      else if (body.readInt32LE(0) < 0) throw new SyscallError(subsystem, body.readInt32LE(0))
      else return bodies
    }
  }
}
