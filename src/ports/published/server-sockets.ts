/** Connects to the server behind a published port, from an address that fnd chooses. */
import { constants } from 'node:os'
import type { Address } from '../../base/parse/address.ts'
import * as c from '../../linux/constants.ts'
import { whenReadable } from '../../linux/readable.ts'
import { syscall } from '../../linux/syscall.ts'
import { socketNameOf } from './socket-names.ts'
import { closeSocket } from './sockets.ts'

const { EINPROGRESS } = constants.errno
const on = Int32Array.of(1)
const noWait = new BigUint64Array(2)

/** Returns a socket that is connected, or for TCP may still be connecting. Takes IPv4 addresses. */
export function startConnection(
  protocol: 'tcp' | 'udp',
  source: string,
  server: Address,
): number | undefined {
  const type = protocol === 'tcp' ? c.SOCK_STREAM : c.SOCK_DGRAM
  const fd = syscall('socket', c.AF_INET, type | c.SOCK_NONBLOCK | c.SOCK_CLOEXEC, 0)
  if (fd < 0) return undefined
  // A port that `bind` chooses is lost to all other connections, until its TIME_WAIT has ended.
  syscall('setsockopt', fd, c.IPPROTO_IP, c.IP_BIND_ADDRESS_NO_PORT, on, on.byteLength)
  const [from, to] = [socketNameOf({ host: source, port: 0 }), socketNameOf(server)]
  const result = syscall('bind', fd, from, from.length) || syscall('connect', fd, to, to.length)
  return result === 0 || result === -EINPROGRESS ? fd : void closeSocket(fd)
}

/** Returns a connected TCP socket, or undefined. */
export async function connectFrom(source: string, server: Address): Promise<number | undefined> {
  const fd = startConnection('tcp', source, server)
  if (fd === undefined) return undefined
  // A server on this machine has usually responded within the system call.
  while (!isWritable(fd)) if (!(await waitUntilWritable(fd))) return void closeSocket(fd)
  const error = new Int32Array(1)
  syscall('getsockopt', fd, c.SOL_SOCKET, c.SO_ERROR, error, Int32Array.of(error.byteLength))
  return error[0] === 0 ? fd : void closeSocket(fd)
}

/** This also holds for a socket whose connection has failed. */
function isWritable(fd: number): boolean {
  return syscall('ppoll', Int32Array.of(fd, c.POLLOUT), 1, noWait, 0, 0) === 1
}

/** May resolve early. False if the node is short of descriptors. */
async function waitUntilWritable(fd: number): Promise<boolean> {
  const epoll = syscall('epoll_create1', c.O_CLOEXEC)
  if (epoll < 0) return false
  try {
    const event = Int32Array.of(c.EPOLLOUT, 0, 0, 0)
    if (syscall('epoll_ctl', epoll, c.EPOLL_CTL_ADD, fd, event) < 0) return false
    await new Promise<void>(resolve => whenReadable(epoll, resolve))
    return true
  } finally {
    syscall('close', epoll)
  }
}
