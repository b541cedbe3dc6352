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
import type { ExchangeFault } from './exchange-error.ts'
import { LastHead } from './reply-bytes.ts'

export interface Reply {
  readonly status: number
  /** Name and value alternate, as sent. */
  readonly headers: readonly string[]
  /** Known length of the body, or undefined when it is framed otherwise. */
  readonly length: number | undefined
  /** The whole body when it came with the head, else a stream. */
  readonly body: Uint8Array | ReadableStream<Uint8Array>
}

export interface ExchangeLimits {
  readonly headBytesMax: number
  /** 0 = no limit. */
  readonly bodyBytesMax: number
}

export interface OutgoingBody {
  /** A whole short body, a stream, or null for no body (sent as length 0). */
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  /** The declared length of a streamed body; undefined for chunked. */
  readonly length?: number | undefined
  /** The reply has no body, whatever its head says: the request was HEAD. */
  readonly isBodiless?: boolean
  /** Makes it a WebSocket handshake: these follow a reply of 101, whose body is frames too. */
  readonly frames?: ReadableStream<Uint8Array> | undefined
}

/** Hears of an exchange: of its reply at most once, of its end exactly once. */
export interface ExchangeSink {
  /** The head of the reply is here, and with it a short body, or the stream of a longer one. */
  replied(reply: Reply): void
  /**
   * `status` is that of the reply, or 0 when it broke before the head; `fault` is null when the
   * last byte of the body came. With a fault and no reply before it, there will be none. Runs
   * before the reader of a streamed body sees the end.
   */
  exchangeEnded(status: number, fault: ExchangeFault | null): void
}

/** An exchange under way. */
export interface Exchange {
  /** Breaks it off. Not to be called once it has ended: the connection may carry another. */
  abort(fault: ExchangeFault): void
}

/** Carries calls to one instance, as requests and replies of Fn's http-stream contract. */
export interface Exchanger {
  readonly isClosed: boolean
  /** Whether a request may have `frames`. */
  readonly takesWebSockets?: boolean
  /**
   * Sends a request; `sink` hears what comes of it, never within this call. `head` is the request
   * line and headers, each line ended by `\r\n`, without the framing of the body.
   */
  exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange
  /** Ends every exchange with the fault `closed`. No exchange may start afterwards. */
  close(): void
}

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
