/** Finds out whether the direct path between two containers works, by taking it once. */
import { closeSync } from 'node:fs'
import type { Address } from '../../base/parse/address.ts'
import * as kernel from '../../linux/constants.ts'
import { mustSyscall, syscall } from '../../linux/syscall.ts'
import { abortTcpSocket } from '../../linux/tcp-sockets.ts'
import { encodeSocketAddress, localAddressOf } from '../host-routes.ts'
import type { PathEnd } from './path-end.ts'

/** No name and no private port has an address with 255 in it. */
const trialAddress: Address = { host: '127.255.255.1', port: 1 }

/**
 * The listener is fnd's own, because servers log a trial connection. The trial is synchronous, so
 * that nothing takes that listener for a port of the service. Throws `SyscallError`.
 */
export function tryPath(client: PathEnd, server: PathEnd, waitMs: number): boolean {
  using resources = new DisposableStack()
  const listener = resources.adopt(server.network.enter(openSocket), closeSync)
  const name = encodeSocketAddress({ host: server.address, port: 0 })
  mustSyscall('bind', listener, name, name.length)
  mustSyscall('listen', listener, 1)
  const { port } = localAddressOf(listener)
  const entry = server.openEntry(port)
  resources.defer(() => server.closeEntry(port))
  client.route(trialAddress.host)
  client.redirect(resources, [{ from: trialAddress, to: entry }])
  resources.defer(() => client.redirect(resources, []))
  const socket = resources.adopt(client.network.enter(openSocket), closeSync)
  const destination = encodeSocketAddress(trialAddress)
  syscall('connect', socket, destination, destination.length)
  // A `struct pollfd`: the descriptor, then the wanted and the returned events in 16 bits each.
  const polled = Int32Array.of(listener, kernel.POLLIN)
  const timeout = BigInt64Array.of(0n, BigInt(waitMs * 1e6))
  if (syscall('ppoll', polled, 1, timeout, 0, 0) !== 1) return false
  // A kernel that cannot abort a socket would leave clients waiting for a server that has gone.
  const local = localAddressOf(socket)
  client.network.enter(() => abortTcpSocket({ local, remote: trialAddress }))
  return true
}

function openSocket(): number {
  const type = kernel.SOCK_STREAM | kernel.SOCK_CLOEXEC | kernel.SOCK_NONBLOCK
  return mustSyscall('socket', kernel.AF_INET, type, 0)
}
