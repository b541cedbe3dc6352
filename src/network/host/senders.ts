/**
 * Finds the UDP sockets that processes use without `bind` or `connect`. The kernel gives such a
 * socket a port at its first datagram, so only that datagram tells the firewall of it.
 */
import { contain } from '../../base/faults.ts'
import { systemClock } from '../../base/time/clock.ts'
import type { OnSocket } from '../../exec/network.ts'
import { openDatagramSockets } from '../../exec/process/sockets/listeners.ts'
import type { PacketLog } from '../../linux/nftables/packet-log.ts'
import { openLogIfSupported } from './open-log.ts'

/** Each DNS query is reported too, so the kernel's tables are read at most this often. */
const searchEveryMs = 50
const unit = { operation: 'closing the UDP ports of a process to other machines' }

export class Senders implements Disposable {
  readonly #processes = new Set<{ readonly uid: number; readonly onSocket: OnSocket }>()
  readonly #log: PacketLog | undefined
  #searchedMs = Number.NEGATIVE_INFINITY
  #cancelSearch: (() => void) | undefined

  /** Throws `SyscallError` if the host is short of resources. */
  constructor() {
    this.#log = openLogIfSupported(() => this.#searchSoon())
  }

  /** Undefined if the kernel cannot log packets. */
  get logGroup(): number | undefined {
    return this.#log?.group
  }

  /** `onSocket` may get the same socket again, and also those that the process has bound. */
  watchProcess(uid: number, onSocket: OnSocket): Disposable {
    const process = { uid, onSocket }
    this.#processes.add(process)
    return { [Symbol.dispose]: () => void this.#processes.delete(process) }
  }

  [Symbol.dispose](): void {
    this.#cancelSearch?.()
    this.#log?.[Symbol.dispose]()
  }

  #searchSoon(): void {
    const waitMs = Math.max(0, this.#searchedMs + searchEveryMs - performance.now())
    this.#cancelSearch ??= systemClock.after(waitMs, () => {
      this.#cancelSearch = undefined
      this.#searchedMs = performance.now()
      contain(unit, () => this.#search())
    })
  }

  #search(): void {
    const sockets = Map.groupBy(openDatagramSockets(), one => one.uid)
    for (const { uid, onSocket } of this.#processes) {
      for (const { inode, hosts, port } of sockets.get(uid) ?? [])
        onSocket(inode, { protocol: 'udp', hosts, port })
    }
  }
}
