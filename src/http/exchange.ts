/** One request to a function and its reply, whatever carries them. */
import type { ExchangeFault } from './exchange-error.ts'
import type { TriggerRequest } from './trigger-request.ts'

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
  /** A whole short body, a stream, or null for no body. */
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  /** The declared length of a streamed body; undefined for chunked. */
  readonly length?: number | undefined
  /** Absent for the contract's POST. GET and HEAD are framed differently. */
  readonly method?: string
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
  /** The same for a server that takes the caller's own request. `own` is fnd's header lines. */
  exchangeTrigger?(
    own: string,
    trigger: TriggerRequest,
    request: OutgoingBody,
    sink: ExchangeSink,
  ): Exchange
  /** Ends every exchange with the fault `closed`. No exchange may start afterwards. */
  close(): void
}
