/** What a container's network needs to be the client or the server of direct connections. */
import { randomInt } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import type { Address } from '../../base/parse/address.ts'
import type { ContainerNetwork } from '../../exec/network.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { Element } from '../../linux/nftables/messages.ts'
import { PacketQueue, type QueuedPacket } from '../../linux/nftables/queue.ts'
import { enqueue } from '../../linux/nftables/rules.ts'
import { Table } from '../../linux/nftables/table.ts'
import { setLocalRoute } from '../../linux/routes.ts'
import { sourceAddressFor } from '../host-routes.ts'
import { isLasting, openQueueingTable } from '../open-table.ts'
import { type DirectSet, directTable, lastingTable, releasedMark } from './rules.ts'

export interface Redirection {
  /** The address that the client connects to. */
  readonly from: Address
  /** The address that the server's `openEntry` has returned. */
  readonly to: Address
}

/** Linux gives no port of this range to a socket that asks for a free port. */
const entryPorts = { min: 61_000, end: 65_536 }
const liberalTracking = '/proc/sys/net/netfilter/nf_conntrack_tcp_be_liberal'

/** The constructor and all methods throw `SyscallError`. */
export class PathEnd implements Disposable {
  readonly address: string
  readonly network: ContainerNetwork
  /** False on a kernel without packet queues, where `hold` has no effect. */
  readonly canHold: boolean
  readonly #table: Table<DirectSet>
  readonly #resources: DisposableStack
  /** By the port on which the server listens. */
  readonly #entries = new Map<number, Address>()
  readonly #routed = new Set<string>()

  /** `onHeld` is called while a new connection waits, to which the rules that it leaves apply. */
  constructor(network: ContainerNetwork, address: string, onHeld: () => void) {
    this.network = network
    this.address = address
    const host = sourceAddressFor(address)
    using resources = new DisposableStack()
    resources.use(network.enter(() => new Table(lastingTable)))
    const holding = network.enter(() => openHoldingTable(address, host, onHeld, resources))
    this.canHold = holding !== undefined
    this.#table =
      holding ?? resources.use(network.enter(() => new Table(directTable(address, host))))
    network.enter(trackLiberally)
    this.#resources = resources.move()
  }

  /**
   * Returns where clients reach a port of this container. The entry's port is random and exists
   * only here, so a container that gets the same address later refuses the connection.
   */
  openEntry(port: number): Address {
    const known = this.#entries.get(port)
    if (known !== undefined) return known
    const entry = { host: this.address, port: randomInt(entryPorts.min, entryPorts.end) }
    if (this.#entries.values().some(one => one.port === entry.port)) return this.openEntry(port)
    this.#table.assign(entry, [{ set: 'from_entry', key: [entry.host, entry.port], value: port }])
    this.#entries.set(port, entry)
    return entry
  }

  closeEntry(port: number): void {
    const entry = this.#entries.get(port)
    if (entry !== undefined) this.#table.assign(entry, [])
    this.#entries.delete(port)
  }

  /** Makes the container connect to the address of a name from its own address, from now on. */
  route(host: string): void {
    if (this.#routed.has(host)) return
    this.network.enter(() => setLocalRoute({ address: host, prefixLength: 32 }, this.address))
    this.#routed.add(host)
  }

  /** Replaces the redirections of `holder`. Open connections keep their destination. */
  redirect(holder: object, redirections: readonly Redirection[]): void {
    const elements = redirections.map(
      ({ from, to }): Element<DirectSet> => ({
        set: 'to_server',
        key: [from.host, from.port],
        value: [to.host, to.port],
      }),
    )
    this.#table.assign(holder, elements)
  }

  /** Replaces the addresses to which new connections wait for `onHeld`. */
  hold(hosts: readonly string[]): void {
    this.#table.assign(
      this,
      hosts.map(host => ({ set: 'held', key: [host] })),
    )
  }

  [Symbol.dispose](): void {
    this.#resources.dispose()
  }
}

/** Returns undefined if the kernel refuses the queue or the table. */
function openHoldingTable(
  address: string,
  host: string | undefined,
  onHeld: () => void,
  resources: DisposableStack,
): Table<DirectSet> | undefined {
  const onPacket = ({ release }: QueuedPacket): void => {
    try {
      onHeld()
    } finally {
      release(releasedMark)
    }
  }
  try {
    using opened = new DisposableStack()
    const { number } = opened.use(new PacketQueue(onPacket))
    const table = opened.use(
      openQueueingTable(module => directTable(address, host, enqueue(number, module))),
    )
    resources.use(opened.move())
    return table
  } catch (cause) {
    if (!isLasting(cause)) throw cause
    return undefined
  }
}

/** Older kernels do not translate a packet outside the TCP window, which then causes a reset. */
function trackLiberally(): void {
  try {
    writeFileSync(liberalTracking, '1')
  } catch (cause) {
    // With a read-only /proc/sys, the path is as reliable as a port that Docker publishes.
    if (!isSystemError(cause)) throw cause
  }
}
