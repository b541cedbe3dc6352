/** Asks the kernel what the host's packets to a container look like. */
import { closeSync } from 'node:fs'
import { AF_INET, SOCK_CLOEXEC, SOCK_DGRAM } from '../linux/constants.ts'
import { addressBytes } from '../linux/nftables/messages.ts'
import { readOrEmpty } from '../linux/own-cgroups.ts'
import { mustSyscall, syscall } from '../linux/syscall.ts'

export function defaultTtl(): number {
  return Number(readOrEmpty('/proc/sys/net/ipv4/ip_default_ttl')) || 64
}

/** Undefined if there is no route. Connecting a UDP socket sends nothing. */
export function sourceAddressFor(destination: string): string | undefined {
  const name = Buffer.alloc(16)
  name.writeUInt16LE(AF_INET, 0)
  name.set(addressBytes(destination), 4)
  const fd = mustSyscall('socket', AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0)
  try {
    if (syscall('connect', fd, name, name.length) < 0) return undefined
    mustSyscall('getsockname', fd, name, Int32Array.of(name.length))
    return name.subarray(4, 8).join('.')
  } finally {
    closeSync(fd)
  }
}
