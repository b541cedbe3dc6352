/**
 * A raw HTTP/1.1 client over unix sockets, kept small because each call to a function goes through
 * it: one write for a request with a short body, one parse for a short reply. Longer bodies stream
 * both ways at once, with backpressure in both directions, and nothing is buffered beyond
 * `streamWindowBytes`.
 *
 * One exchange per connection at a time, no pipelining. A connection is used again only after both
 * bodies ended cleanly.
 */
import { assert } from '../errors.ts'
import { Connection, handlers } from './connection.ts'
import type { Exchange, ExchangeLimits, Exchanger, ExchangeSink, OutgoingBody } from './exchange.ts'
import { LastHead } from './reply-bytes.ts'

/**
 * Idle connections are not used again after this time: a function's own server may drop them (Node
 * after 5 s), and a request that crosses such a close in flight would fail (fnproject/fn#1470).
 */
const keptAliveMsMax = 1000

/** Where a function listens: the path of a unix socket, or a port of this machine. */
export type Place = string | number

/** Connections to one function. Idle ones are used last in, first out. */
export class Client implements Exchanger {
  readonly limits: ExchangeLimits
  /** A function repeats its head from reply to reply, so the last one is not read again. */
  readonly lastHead = new LastHead()
  readonly #target: { unix: string } | { hostname: string; port: number }
  readonly #idle: Connection[] = []
  readonly #all = new Set<Connection>()
  #isClosed = false

  get isClosed(): boolean {
    return this.#isClosed
  }

  constructor(place: Place, limits: ExchangeLimits) {
    this.#target =
      typeof place === 'string' ? { unix: place } : { hostname: '127.0.0.1', port: place }
    this.limits = limits
  }

  exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange {
    assert(!this.#isClosed, 'no exchange starts on a closed client')
    const connection = this.#idleConnection() ?? this.#open()
    connection.exchange(head, request, sink)
    return connection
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
    const options = { ...this.#target, data: connection, socket: handlers }
    const opening = Bun.connect<Connection>(options as Bun.UnixSocketOptions<Connection>)
    // The reason is always the same, nobody listens, and `connectError` does not always come.
    opening.catch(() => connection.abort('refused'))
    return connection
  }

  keep(connection: Connection): void {
    if (this.#isClosed) return connection.abort('closed')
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
