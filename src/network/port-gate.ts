/**
 * Holds the first packet of each connection to a service with `any-port`, until fnd knows whether
 * the service listens on that port. A client thus sees a closed port as closed.
 */
import { contain } from '../base/faults.ts'
import type { Address } from '../base/parse/address.ts'
import { PacketQueue, type QueuedPacket } from '../linux/nftables/queue.ts'
import type { Table } from '../linux/nftables/table.ts'
import { isLasting, openQueueingTable } from './open-table.ts'
import { gateTable, refusedMark } from './rulesets.ts'

export class PortGate implements Disposable {
  readonly #table: Table<'gated'>
  readonly #resources: DisposableStack

  /** Creates the gate in the calling thread's network namespace. Throws `SyscallError`. */
  constructor(admits: (destination: Address) => Promise<boolean>) {
    const decide = async ({ destination, release }: QueuedPacket) => {
      let isAdmitted = false
      try {
        isAdmitted = await admits(destination)
      } finally {
        release(isAdmitted ? undefined : refusedMark)
      }
    }
    using resources = new DisposableStack()
    const unit = { operation: 'opening the port of a service' }
    const queue = resources.use(new PacketQueue(packet => contain(unit, () => decide(packet))))
    this.#table = resources.use(openQueueingTable(module => gateTable(queue.number, module)))
    this.#resources = resources.move()
  }

  /** Sets the addresses to which the gate applies. Throws `SyscallError`. */
  update(hosts: Iterable<string>): void {
    this.#table.assign(
      this,
      Array.from(hosts, host => ({ set: 'gated', key: [host] })),
    )
  }

  [Symbol.dispose](): void {
    this.#resources.dispose()
  }
}

/** Says why a gate could not be created. Throws the error again unless that reason is lasting. */
export function gateRefusalOf(cause: unknown): string {
  if (!isLasting(cause)) throw cause
  return `any-port needs the kernel modules nfnetlink_queue and nft_queue; ${cause.message}`
}

/** Undefined if the host's network allows a gate. */
export function whyNoGate(): string | undefined {
  try {
    using _gate = new PortGate(async () => false)
    return undefined
  } catch (cause) {
    return gateRefusalOf(cause)
  }
}
