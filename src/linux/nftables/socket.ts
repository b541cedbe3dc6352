/** A netlink socket to the kernel's packet filter. Both functions throw `SyscallError`. */
import { constants } from 'node:os'
import { AF_NETLINK, SOCK_CLOEXEC, SOCK_DGRAM, SOCK_NONBLOCK } from '../constants.ts'
import { SyscallError } from '../errors.ts'
import { mustSyscall, syscall } from '../syscall.ts'
import { NETLINK_NETFILTER } from './constants.ts'

/** Where `struct nlmsgerr` has its result. */
const resultAt = 16

/** It belongs to the calling thread's network namespace. */
export function openNetfilter(): number {
  const type = SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK
  return mustSyscall('socket', AF_NETLINK, type, NETLINK_NETFILTER)
}

/** The kernel runs the messages within `write`, so its responses are there afterwards. */
export function request(fd: number, subsystem: string, messages: Buffer): void {
  mustSyscall('write', fd, messages, messages.length)
  const results: number[] = []
  const response = Buffer.alloc(resultAt + 4)
  while (syscall('read', fd, response, response.length) > 0) {
    results.push(response.readInt32LE(resultAt))
  }
  const failure = results.length === 0 ? -constants.errno.ENOMSG : results.find(one => one < 0)
  if (failure !== undefined) throw new SyscallError(subsystem, failure)
}
