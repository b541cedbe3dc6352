/**
 * Lists and aborts the TCP sockets of the calling thread's network namespace, as `ss` does with
 * sock_diag(7). All functions throw `SyscallError`.
 */
import { closeSync } from 'node:fs'
import { constants } from 'node:os'
import type { Address } from '../base/parse/address.ts'
import * as kernel from './constants.ts'
import { SyscallError } from './errors.ts'
import { dump, encodeRequest, openNetlink, request } from './netlink.ts'
import { addressBytes } from './nftables/messages.ts'

/** The hosts are IPv4 addresses, also for an IPv6 socket. A listener's may mean nothing. */
export interface TcpSocket {
  readonly local: Address
  readonly remote: Address
  readonly state: number
  /** 0 until a process has accepted the socket, and after it has closed it. */
  readonly inode: number
}

/** The size of `struct inet_diag_sockid`, and where it has its fields. */
const id = { bytes: 48, localPort: 0, remotePort: 2, localHost: 4, remoteHost: 20, cookie: 40 }
/** Where `struct inet_diag_msg` has its fields. */
const response = { state: 1, id: 4, uid: 64, inode: 68 }
const mappedPrefix = Buffer.from('00000000000000000000ffff', 'hex')

/** Returns the listeners and the IPv4 connections, apart from those in TIME_WAIT. */
export function listTcpSockets(): TcpSocket[] {
  using resources = new DisposableStack()
  const fd = resources.adopt(openNetlink(kernel.NETLINK_SOCK_DIAG), closeSync)
  return [kernel.AF_INET, kernel.AF_INET6].flatMap(family => {
    const query = queryOf(family, Buffer.alloc(id.bytes))
    const message = encodeRequest(kernel.SOCK_DIAG_BY_FAMILY, kernel.NLM_F_DUMP, query)
    return dump(fd, 'sock_diag', message).flatMap(body => decodeSocket(family, body) ?? [])
  })
}

/** Returns the uids that have made connections from `localPort` to `remotePort`. */
export function ownersOfTcpSockets(localPort: number, remotePort: number): number[] {
  using resources = new DisposableStack()
  const fd = resources.adopt(openNetlink(kernel.NETLINK_SOCK_DIAG), closeSync)
  const socket = Buffer.alloc(id.bytes)
  socket.writeUInt16BE(localPort, id.localPort)
  socket.writeUInt16BE(remotePort, id.remotePort)
  return [kernel.AF_INET, kernel.AF_INET6].flatMap(family => {
    const query = queryOf(family, socket)
    const message = encodeRequest(kernel.SOCK_DIAG_BY_FAMILY, kernel.NLM_F_DUMP, query)
    return dump(fd, 'sock_diag', message).map(body => body.readUInt32LE(response.uid))
  })
}

/** The owner of the socket gets ECONNABORTED, and its peer a reset. One that is gone is skipped. */
export function abortTcpSocket({ local, remote }: Pick<TcpSocket, 'local' | 'remote'>): void {
  // The cookie of all ones matches any socket, and AF_INET finds IPv6 sockets with IPv4 peers too.
  const socket = Buffer.alloc(id.bytes).fill(0xff, id.cookie)
  socket.writeUInt16BE(local.port, id.localPort)
  socket.writeUInt16BE(remote.port, id.remotePort)
  socket.set(addressBytes(local.host), id.localHost)
  socket.set(addressBytes(remote.host), id.remoteHost)
  using resources = new DisposableStack()
  const fd = resources.adopt(openNetlink(kernel.NETLINK_SOCK_DIAG), closeSync)
  try {
    const query = queryOf(kernel.AF_INET, socket)
    request(fd, 'sock_destroy', encodeRequest(kernel.SOCK_DESTROY, kernel.NLM_F_ACK, query))
  } catch (cause) {
    if (!(cause instanceof SyscallError && cause.errno === constants.errno.ENOENT)) throw cause
  }
}

/** Encodes a `struct inet_diag_req_v2`. */
function queryOf(family: number, socket: Buffer): Buffer {
  const head = Buffer.from([family, kernel.IPPROTO_TCP, 0, 0, 0, 0, 0, 0])
  head.writeUInt32LE(0xfff & ~(1 << kernel.TCP_TIME_WAIT), 4)
  return Buffer.concat([head, socket])
}

function decodeSocket(family: number, body: Buffer): TcpSocket | undefined {
  const socket = body.subarray(response.id)
  const state = body.readUInt8(response.state)
  const skipped = family === kernel.AF_INET6 ? mappedPrefix.length : 0
  const prefix = socket.subarray(id.remoteHost, id.remoteHost + skipped)
  if (skipped > 0 && state !== kernel.TCP_LISTEN && !prefix.equals(mappedPrefix)) return undefined
  const addressAt = (hostAt: number, portAt: number): Address => ({
    host: socket.subarray(hostAt + skipped, hostAt + skipped + 4).join('.'),
    port: socket.readUInt16BE(portAt),
  })
  return {
    local: addressAt(id.localHost, id.localPort),
    remote: addressAt(id.remoteHost, id.remotePort),
    state,
    inode: body.readUInt32LE(response.inode),
  }
}
