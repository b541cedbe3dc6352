/**
 * Holds the virtual IP on a network interface. The address has a short lifetime in the kernel, so
 * that it disappears by itself when this process is killed or frozen.
 */

import { closeSync, readSync } from 'node:fs'
import { constants, networkInterfaces } from 'node:os'
import { getSystemErrorName } from 'node:util'
import { StartError } from '../../base/errors.ts'
import { backoffMs } from '../../base/time/backoff.ts'
import { systemClock } from '../../base/time/clock.ts'
import { pollUntil } from '../../base/time/wait.ts'
import { addressBytes, type VirtualAddress, type VirtualIpConfig } from '../../config/virtual-ip.ts'
import {
  AF_NETLINK,
  AF_PACKET,
  ARPHRD_ETHER,
  IFF_RUNNING,
  IFF_UP,
  MSG_DONTWAIT,
  SIOCGIFFLAGS,
  SIOCGIFHWADDR,
  SIOCGIFINDEX,
  SOCK_CLOEXEC,
  SOCK_DGRAM,
} from '../../linux/constants.ts'
import type { Syscall } from '../../linux/syscall.ts'
import type { Warning } from '../../model/warnings/health.ts'
import { isAddressInUse } from './conflict.ts'
import { Connections } from './connections.ts'
import type { AddressDriver, AwaitingPorts } from './driver.ts'
import { addressRequest, announcement } from './packets.ts'

interface Binding {
  readonly address: VirtualAddress
  readonly name: string
  readonly hasRoute: boolean
}

const families = { netlink: AF_NETLINK, packet: AF_PACKET } as const
const upAndRunning = IFF_UP | IFF_RUNNING
const { EACCES, EPERM } = constants.errno
/** The kernel checks for expired addresses about once a second. */
const expirySlackMs = 2000
/** Announcements repeat at doubling intervals, for neighbours that missed one or were misled. */
const announceMs = { first: 100, max: 5000 } as const

const capabilityHint =
  'Run fnd as root, or grant it CAP_NET_ADMIN and CAP_NET_RAW and the address families ' +
  'AF_NETLINK and AF_PACKET; `fnd service install --virtual-ip` does that. In a container, use ' +
  '--network host --cap-add NET_ADMIN --cap-add NET_RAW.'

export class InterfaceDriver implements AddressDriver {
  readonly acquireMsMax = 0
  readonly #syscall: Syscall
  readonly #bindings: readonly Binding[]
  readonly #lifetimeS: number
  readonly #connections: Connections
  readonly #netlink: number
  readonly #packets: number
  /** Counts releases, each of which cancels an `acquire` in progress. */
  #releases = 0
  #renewAtMs = 0
  #announceAtMs = 0
  #announcements = 0

  private constructor(config: VirtualIpConfig, leaseMs: number, syscall: Syscall) {
    this.#syscall = syscall
    this.#lifetimeS = Math.ceil(leaseMs / 1000)
    this.#bindings = config.addresses.map(address => bind(address, config.interface))
    this.#connections = new Connections(
      syscall,
      config.addresses.map(({ bytes }) => bytes),
    )
    this.#netlink = this.#socket('netlink')
    this.#packets = this.#socket('packet')
  }

  /** Rejects with `StartError` if this machine could never hold the addresses. */
  static async open(config: VirtualIpConfig, leaseMs: number, syscall: Syscall) {
    const driver = new InterfaceDriver(config, leaseMs, syscall)
    for (const binding of driver.#bindings) await driver.#verify(binding)
    return driver
  }

  unavailableReason(): Warning | undefined {
    const down = this.#bindings.find(({ name }) => {
      const flags = this.#query(name, SIOCGIFFLAGS)?.readUInt16LE(0) ?? 0
      return (flags & upAndRunning) !== upAndRunning
    })
    return down && failure(down, 'the interface is down')
  }

  async acquire(isAlone: boolean): Promise<Warning | undefined> {
    // In a cluster the lease decides: a frozen holder still responds to probes for a moment.
    if (isAlone) {
      const releases = this.#releases
      const conflicts = await Promise.all(this.#bindings.map(binding => this.#conflict(binding)))
      const conflict = conflicts.find(warning => warning !== undefined)
      if (conflict !== undefined || releases !== this.#releases) return conflict
    }
    this.#connections.admit()
    this.#renewAtMs = 0
    this.#announceAtMs = 0
    this.#announcements = 0
    return this.renew()
  }

  renew(): Warning | undefined {
    const nowMs = performance.now()
    const [mustRenew, mustAnnounce] = [nowMs >= this.#renewAtMs, nowMs >= this.#announceAtMs]
    if (mustRenew) this.#renewAtMs = nowMs + (this.#lifetimeS * 1000) / 4
    if (mustAnnounce) {
      this.#announcements += 1
      this.#announceAtMs = nowMs + backoffMs(this.#announcements, announceMs.first, announceMs.max)
    }
    for (const binding of this.#bindings) {
      const result = mustRenew ? this.#change(binding, this.#lifetimeS) : 0
      if (result < 0) return failure(binding, `the kernel returned ${getSystemErrorName(result)}`)
      if (mustAnnounce) this.#announce(binding)
    }
    return undefined
  }

  drain(awaitingPorts: AwaitingPorts): Promise<void> {
    return this.#connections.drain(awaitingPorts)
  }

  release(): void {
    this.#releases += 1
    this.#connections.reset()
    // An address that cannot be removed is gone already, or expires.
    for (const binding of this.#bindings) this.#change(binding, 0)
  }

  [Symbol.dispose](): void {
    closeSync(this.#netlink)
    closeSync(this.#packets)
  }

  async #verify(binding: Binding): Promise<void> {
    const { address, name } = binding
    const hardware = this.#query(name, SIOCGIFHWADDR)
    if (hardware === undefined) {
      throw new StartError(`--virtual-ip-interface: this machine has no interface ${name}.`)
    }
    if (hardware.readUInt16LE(0) !== ARPHRD_ETHER) {
      throw new StartError(
        `--virtual-ip: ${name} is not an Ethernet interface, so ${address.host} cannot be ` +
          'announced on it. Name another with --virtual-ip-interface, or use --virtual-ip-command.',
      )
    }
    // After a crash the address is still there for a moment, and must not be taken for the node's.
    const timeoutMs = this.#lifetimeS * 1000 + expirySlackMs
    const isGone = () => !ownAddresses().some(({ bytes }) => bytes.equals(address.bytes))
    if (!(await pollUntil(systemClock, isGone, { pollMs: 50, timeoutMs }))) {
      throw new StartError(
        `--virtual-ip: this machine already has the address ${address.host}. Choose an unused ` +
          'address, or remove this one from the network configuration: fnd adds it by itself.',
      )
    }
    // Removing an address that is not there shows whether changes are permitted.
    const result = this.#change(binding, 0)
    if (result === -EPERM || result === -EACCES) {
      throw new StartError(`--virtual-ip: fnd may not change addresses. ${capabilityHint}`)
    }
  }

  async #conflict(binding: Binding): Promise<Warning | undefined> {
    const result = await isAddressInUse(this.#syscall, {
      address: binding.address.bytes,
      mac: this.#macOf(binding.name) ?? new Uint8Array(6),
      interfaceIndex: this.#indexOf(binding.name),
    })
    if (result === false) return undefined
    if (result !== true) return failure(binding, `probing failed (${getSystemErrorName(result)})`)
    return {
      ...failure(binding, 'another machine already uses that address'),
      hint:
        'if this node lost its data, rejoin its cluster with --join; otherwise choose an unused ' +
        'address for --virtual-ip',
    }
  }

  #macOf(name: string): Buffer | undefined {
    return this.#query(name, SIOCGIFHWADDR)?.subarray(2, 8)
  }

  #socket(family: 'netlink' | 'packet'): number {
    const fd = this.#syscall('socket', families[family], SOCK_DGRAM | SOCK_CLOEXEC, 0)
    if (fd >= 0) return fd
    const reason = getSystemErrorName(fd)
    throw new StartError(
      `--virtual-ip: fnd cannot open a ${family} socket (${reason}). ${capabilityHint}`,
    )
  }

  /** One field of an interface, by netdevice(7). Undefined if there is no such interface. */
  #query(name: string, request: number): Buffer | undefined {
    const fields = Buffer.alloc(40)
    fields.write(name, 0, 15)
    const result = this.#syscall('ioctl', this.#packets, request, fields)
    return result < 0 ? undefined : fields.subarray(16)
  }

  /** Looked up each time, since an interface that is created again gets a new index. */
  #indexOf(name: string): number {
    return this.#query(name, SIOCGIFINDEX)?.readInt32LE(0) ?? 0
  }

  /** Returns 0, or a negative errno. */
  #change({ address, name, hasRoute }: Binding, lifetimeS: number): number {
    const interfaceIndex = this.#indexOf(name)
    const request = addressRequest({ address, interfaceIndex, lifetimeS, hasRoute })
    const sent = this.#syscall('write', this.#netlink, request, request.length)
    if (sent < 0) return sent
    // The kernel has queued its response by the time the write returns.
    const response = Buffer.alloc(256)
    readSync(this.#netlink, response)
    return response.readInt32LE(16)
  }

  /** A failure is like a lost packet: the next announcement makes up for it. */
  #announce({ address, name }: Binding): void {
    const mac = this.#macOf(name)
    if (mac === undefined) return
    const { payload, destination } = announcement(address.bytes, mac, this.#indexOf(name))
    const to = [destination, destination.length]
    this.#syscall('sendto', this.#packets, payload, payload.length, MSG_DONTWAIT, ...to)
  }
}

function failure({ address, name }: Binding, reason: string): Warning {
  return {
    code: 'virtual-ip-failed',
    message: `it cannot hold the virtual IP ${address.host} on ${name}: ${reason}`,
    hint: `check the interface on that node with: ip address show ${name}`,
  }
}

function ownAddresses() {
  return Object.entries(networkInterfaces()).flatMap(([label, list = []]) =>
    list.map(({ address, netmask }) => ({
      // An address may have a label such as eth0:1.
      name: label.replace(/:.*/, ''),
      bytes: addressBytes(address),
      mask: addressBytes(netmask),
    })),
  )
}

/** Chooses the interface: the one that is named, or the one whose network contains the address. */
function bind(address: VirtualAddress, named: string): Binding {
  const wanted = address.bytes
  const neighbors = ownAddresses().filter(
    ({ bytes, mask }) =>
      bytes.length === wanted.length &&
      !bytes.equals(wanted) &&
      mask.every((bits, at) => ((bytes[at] ?? 0) & bits) === ((wanted[at] ?? 0) & bits)),
  )
  const [mostSpecific] = neighbors.toSorted((a, b) => b.mask.compare(a.mask))
  const own = ownAddresses().find(({ bytes }) => bytes.equals(wanted))
  const name = named || (mostSpecific ?? own)?.name
  if (name === undefined) {
    throw new StartError(
      `--virtual-ip: no interface of this machine is in the network of ${address.host}. Check ` +
        'the address, or name the interface with --virtual-ip-interface.',
    )
  }
  return { address, name, hasRoute: neighbors.some(neighbor => neighbor.name === name) }
}
