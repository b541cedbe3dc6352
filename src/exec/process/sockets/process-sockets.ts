/**
 * Tells the firewall of each socket at which a process can be reached, before anybody can reach it.
 * The firewall cannot find the owner of the socket that a packet is for, so it needs the address.
 */
import { closeSync, fstatSync } from 'node:fs'
import { contain } from '../../../base/faults.ts'
import { systemClock } from '../../../base/time/clock.ts'
import {
  AF_INET6,
  IPPROTO_IPV6,
  IPV6_V6ONLY,
  SO_TYPE,
  SOCK_DGRAM,
  SOCK_STREAM,
} from '../../../linux/constants.ts'
import { readOrEmpty } from '../../../linux/own-cgroups.ts'
import { syscall } from '../../../linux/syscall.ts'
import type { BoundSocket, NetworkedProcess } from '../../network.ts'
import type { ProcessSpec } from '../specs/process-spec.ts'
import { BindWatch } from './binds.ts'
import { receivingSockets } from './listeners.ts'
import { hostOf, isNetworkName } from './names.ts'
import { localNameOf, readMemory, socketOption, takeSocket } from './program-sockets.ts'
import { type Outcome, type SocketCall, SocketCalls } from './socket-calls.ts'

/** The kernel reports no close, so fnd looks for closed sockets this long after a new one. */
const sweepMs = 2000
const unit = { operation: 'removing the closed sockets of a process from the firewall' }

export class ProcessSockets {
  /** Undefined if the ports of the process are not remapped. */
  readonly binds: BindWatch | undefined
  readonly #calls: SocketCalls
  /** What the firewall has for each socket, by its inode. */
  readonly #added = new Map<string, Disposable>()
  #network: NetworkedProcess | undefined
  #cancelSweep: (() => void) | undefined

  /** Takes over `fd`, which is the result of `receiveWatch`. */
  constructor(fd: number, { mayListen, env, freePort }: ProcessSpec) {
    this.#calls = new SocketCalls(fd, call => this.binds?.handle(call) ?? this.#handle(call))
    this.binds = mayListen ? new BindWatch(this.#calls, env, freePort) : undefined
  }

  connect(network: NetworkedProcess): void {
    this.#network = network
    if (this.binds !== undefined) this.binds.onNewPort = network.addPort
    network.watchSenders((inode, socket) => this.#addOnce(inode, socket))
  }

  close(): void {
    this.#network = undefined
    this.#calls.close()
    this.#cancelSweep?.()
    for (const added of this.#added.values()) added[Symbol.dispose]()
  }

  #handle(call: SocketCall): Outcome {
    if (this.#network === undefined || call.name === 'connect') return undefined
    const fd = takeSocket(call.thread, call.socket)
    if (fd < 0) return undefined
    try {
      return call.name === 'listen' ? this.#listen(fd) : this.#bind(fd, call)
    } finally {
      closeSync(fd)
    }
  }

  /** TCP sockets count from `listen`, because clients bind theirs too. */
  #listen(fd: number): Outcome {
    const name = localNameOf(fd)
    if (!isNetworkName(name) || socketOption(fd, SO_TYPE) !== SOCK_STREAM) return undefined
    const port = name.readUInt16BE(2)
    if (this.binds?.isRemapped(port) && hostOf(name) === '127.0.0.1') return undefined
    // `listen` would choose a port too, but only once connections can arrive.
    const result = port === 0 ? syscall('bind', fd, name, name.length) : 0
    if (result < 0) return result
    this.#add(fd, 'tcp')
    return undefined
  }

  /** fnd binds a UDP socket itself, since it must know the port before the program goes on. */
  #bind(fd: number, { thread, address, bytes }: SocketCall): Outcome {
    if (socketOption(fd, SO_TYPE) !== SOCK_DGRAM) return undefined
    const name = readMemory(thread, address, bytes)
    if (!isNetworkName(name) || isPrivileged(name.readUInt16BE(2))) return undefined
    const [requested, present] = [name.readUInt16BE(2), localNameOf(fd)?.readUInt16BE(2)]
    const isRepeat = Boolean(present) && (requested === 0 || requested === present)
    const result = isRepeat ? 0 : syscall('bind', fd, name, name.length)
    if (result === 0) this.#add(fd, 'udp')
    return result
  }

  #add(fd: number, protocol: BoundSocket['protocol']): void {
    const name = localNameOf(fd)
    if (name === undefined) return
    const socket = { protocol, hosts: hostsOf(fd, name), port: name.readUInt16BE(2) }
    this.#addOnce(String(fstatSync(fd).ino), socket)
  }

  #addOnce(inode: string, socket: BoundSocket): void {
    if (this.#network === undefined || this.#added.has(inode)) return
    this.#added.set(inode, this.#network.addSocket(socket))
    if (this.#cancelSweep === undefined) this.#planSweep()
  }

  /** A sweep leaves later sockets to the next one, because their `listen` may not have run yet. */
  #planSweep(): void {
    const known = new Set(this.#added.keys())
    this.#cancelSweep = systemClock.after(sweepMs, () => {
      this.#cancelSweep = undefined
      const hasLater = this.#added.size > known.size
      contain(unit, () => this.#removeClosed(known))
      if (hasLater) this.#planSweep()
    })
  }

  #removeClosed(inodes: ReadonlySet<string>): void {
    const open = new Set(receivingSockets().map(({ inode }) => inode))
    for (const inode of inodes.difference(open)) {
      this.#added.get(inode)?.[Symbol.dispose]()
      this.#added.delete(inode)
    }
  }
}

/** fnd is root, and must not give the program a port that the kernel would refuse it. */
function isPrivileged(port: number): boolean {
  if (port === 0) return false
  return port < Number(readOrEmpty('/proc/sys/net/ipv4/ip_unprivileged_port_start') || 1024)
}

function hostsOf(fd: number, name: Buffer): string[] {
  const isIpv6Wildcard = name.readUInt16LE(0) === AF_INET6 && !name.subarray(8, 24).some(Boolean)
  if (!isIpv6Wildcard) return [hostOf(name)]
  return socketOption(fd, IPV6_V6ONLY, IPPROTO_IPV6) === 1 ? ['::'] : ['::', '0.0.0.0']
}
