/**
 * A raw HTTP/1.1 client over unix sockets, kept small because each call to a function goes through
 * it: one write for a request with a short body, one parse for a short response. Long bodies stream
 * both ways at once, with backpressure in both directions, and nothing is buffered beyond
 * `readAheadBytes`.
 *
 * One exchange per connection at a time, no pipelining. A connection is used again only after both
 * bodies completed cleanly.
 */
import { assert } from '../../base/errors.ts'
import type { ParsedResponseHead } from '../wire.ts'
import { Connection, handlers } from './connection.ts'
import type { Exchange, ExchangeLimits, Exchanger, ExchangeSink, OutgoingBody } from './exchange.ts'
import { LastHead } from './last-head.ts'

/**
 * Idle connections are not used again after this time: a function's own server may drop them (Node
 * after 5 s), and a request that crosses such a close in flight would fail (fnproject/fn#1470).
 */
const keptAliveMsMax = 1000
/**
 * A unix socket appears at bind(2), and refuses connections until listen(2). It cannot be probed,
 * because simple programs do not survive a connection without a request.
 */
const listenWaitMs = 1000
const connectRetryMs = 2

export interface TcpAddress {
  readonly hostname: string
  readonly port: number
}

/** Where a function listens: a unix socket, a port on loopback, or a port of a container. */
export type ListenTarget = string | number | TcpAddress

/** Connections to one function. Idle ones are used last in, first out. */
export class Client implements Exchanger {
  readonly limits: ExchangeLimits
  /** A function usually repeats its response head, so the last one is cached. */
  readonly lastHead = new LastHead(head => this.inContract(head))
  #target: { unix: string } | TcpAddress
  readonly #idle: Connection[] = []
  readonly #all = new Set<Connection>()
  /** Connections that are closed instead of being used again. */
  #retired: ReadonlySet<Connection> | undefined
  #isClosed = false
  /** Until then a refused connection is retried. 0 once the function has accepted one. */
  #listensByMs: number

  get isClosed(): boolean {
    return this.#isClosed
  }

  constructor(target: ListenTarget, limits: ExchangeLimits) {
    if (typeof target === 'string') this.#target = { unix: target }
    else
      this.#target = typeof target === 'number' ? { hostname: '127.0.0.1', port: target } : target
    this.limits = limits
    this.#listensByMs = typeof target === 'string' ? performance.now() + listenWaitMs : 0
  }

  /** Sends later exchanges over new connections to this port. */
  retarget(port: number): void {
    this.#target = { hostname: '127.0.0.1', port }
    this.retireConnections()
  }

  retireConnections(): void {
    this.#retired = new Set(this.#all)
    for (const connection of this.#idle.splice(0)) connection.abort('closed')
  }

  exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange {
    assert(!this.#isClosed, 'no exchange starts on a closed client')
    const connection = this.#idleConnection() ?? this.#open()
    connection.exchange(head, request, sink)
    return connection
  }

  /** The head of a response as Fn's contract has it. An FDK's needs no change. */
  inContract(head: ParsedResponseHead): ParsedResponseHead {
    return head
  }

  #idleConnection(): Connection | undefined {
    for (;;) {
      const connection = this.#idle.pop()
      if (connection === undefined) return undefined
      if (performance.now() - connection.idleSinceMs < keptAliveMsMax) return connection
      connection.abort('closed')
    }
  }

  #open(): Connection {
    const connection = new Connection(this)
    this.#all.add(connection)
    void this.#connect(connection)
    return connection
  }

  async #connect(connection: Connection): Promise<void> {
    while (this.#all.has(connection)) {
      const options = { ...this.#target, data: connection, socket: handlers }
      try {
        await Bun.connect<Connection>(options as Bun.UnixSocketOptions<Connection>)
        this.#listensByMs = 0
        return
      } catch {
        // The cause is always that nothing listens.
        if (performance.now() >= this.#listensByMs) return connection.abort('refused')
        await Bun.sleep(connectRetryMs)
      }
    }
  }

  keep(connection: Connection): void {
    if (this.#isClosed || this.#retired?.has(connection)) return connection.abort('closed')
    connection.idleSinceMs = performance.now()
    this.#idle.push(connection)
  }

  drop(connection: Connection): void {
    if (!this.#all.delete(connection)) return
    const at = this.#idle.indexOf(connection)
    if (at !== -1) this.#idle.splice(at, 1)
  }

  close(): void {
    this.#isClosed = true
    for (const connection of [...this.#all]) connection.abort('closed')
  }
}
