/** The instances' sides of the UDP flows of one service, on the node that runs it. */
import { constants } from 'node:os'
import type { TimerClock } from '../../base/time/clock.ts'
import type { TcpPorts } from '../../exec/driver.ts'
import { isSystemError } from '../../linux/errors.ts'
import type { Side } from '../side.ts'
import type { Poller } from './poller.ts'
import { startConnection } from './server-sockets.ts'
import { closeSocket, type Datagrams } from './sockets.ts'

export interface UdpServersDeps {
  readonly clock: TimerClock
  readonly poller: Poller
  readonly datagrams: Datagrams
  /** Returns the address to send from, or undefined if the server may get no clients. */
  readonly sourceFor: (host: string, port: number) => string | undefined
  /** Called with the instance's port for each datagram that is dropped at a limit. */
  readonly onDropped: (port: number) => void
}

/**
 * Limits the sends in one turn of the event loop, because one read from another node can bring tens
 * of thousands of small datagrams.
 */
const sendsPerTurnMax = 1024
const { ECONNREFUSED } = constants.errno

export class UdpServers {
  readonly #deps: UdpServersDeps
  readonly #byInstance = new WeakMap<TcpPorts, Set<Side>>()
  #sends = 0

  constructor(deps: UdpServersDeps) {
    this.#deps = deps
  }

  /** Each flow has a socket of its own, so that the server can tell the clients apart. */
  connect(instance: TcpPorts, port: number): Side | undefined {
    const address = instance.stopping.aborted ? undefined : instance.boundAddressOf(port)
    const source = address && this.#deps.sourceFor(address.host, port)
    const fd = address && source ? startConnection('udp', source, address) : undefined
    if (fd === undefined) return undefined
    try {
      return this.#sideOf(fd, port, this.#flowsOf(instance))
    } catch (cause) {
      closeSocket(fd)
      if (isSystemError(cause)) return undefined
      throw cause
    }
  }

  #flowsOf(instance: TcpPorts): Set<Side> {
    const known = this.#byInstance.get(instance)
    if (known !== undefined) return known
    const flows = new Set<Side>()
    this.#byInstance.set(instance, flows)
    // Closing the flows makes each client's next datagram begin a flow to the next instance.
    instance.stopping.addEventListener('abort', () => {
      for (const flow of flows) flow.close()
    })
    return flows
  }

  #sideOf(fd: number, port: number, flows: Set<Side>): Side {
    const { poller, datagrams, onDropped } = this.#deps
    let client: Side | undefined
    let isPaused = false
    let isRefused = false
    const closeClient = (): void => (isRefused ? client?.abort('refused') : client?.close())
    const close = (): void => {
      if (!flows.delete(side)) return
      poller.remove(fd)
      closeSocket(fd)
      closeClient()
    }
    const refuse = (): void => {
      isRefused = true
      close()
    }
    const side: Side = {
      attach: other => {
        client = other
        if (!flows.has(side)) closeClient()
      },
      write: bytes => {
        if (!flows.has(side)) return
        if (!this.#maySend()) return onDropped(port)
        // The refusal of an earlier datagram goes to whichever call comes next.
        const sent = datagrams.send(fd, bytes)
        if (sent === -ECONNREFUSED) refuse()
        else if (sent < 0) onDropped(port)
      },
      end: close,
      close,
      abort: close,
      pause: () => {
        isPaused = true
      },
      resume: () => {
        isPaused = false
      },
    }
    poller.add(fd, budget => {
      for (let left = budget; left > 0 && flows.has(side); left--) {
        const bytes = datagrams.receive(fd)
        if (bytes === undefined) return
        if (bytes === 'failed') refuse()
        else if (isPaused || client?.isCongested) onDropped(port)
        else client?.write(bytes)
      }
    })
    flows.add(side)
    return side
  }

  #maySend(): boolean {
    if (this.#sends === 0) {
      this.#deps.clock.soon(() => {
        this.#sends = 0
      })
    }
    return ++this.#sends <= sendsPerTurnMax
  }
}
