/** An exchange is one request to a function and its response, over any transport. */

import type { TriggerRequest } from '../trigger-request.ts'
import type { ExchangeFailure } from './exchange-error.ts'

export interface FnResponse {
  readonly status: number
  /** Name and value alternate, as sent. */
  readonly headers: readonly string[]
  /** Known length of the body, or undefined when it is framed otherwise. */
  readonly length: number | undefined
  /** The whole body when it came with the head, else a stream. */
  readonly body: Uint8Array | ReadableStream<Uint8Array>
  /** The stream charges its pieces to the budget of buffers itself. */
  readonly isCharged?: boolean
  /** The buffer that a whole body is in, if it may be freed once that has been sent. */
  readonly memory?: Uint8Array | undefined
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
  /** Unless this is set, the response's headers may lack its `Content-Length`. */
  readonly needsLengthHeader?: boolean
  /** Set for a WebSocket handshake: the frames to send after a 101, whose body is frames too. */
  readonly frames?: ReadableStream<Uint8Array> | undefined
}

/** Receives the events of an exchange: its response at most once, its completion exactly once. */
export interface ExchangeSink {
  /** The function sent `103 Early Hints` with these headers. */
  earlyHints?(headers: readonly string[]): void
  /** The response head arrived, with a short body or the stream of a longer one. */
  onResponse(response: FnResponse): void
  /**
   * `status` is that of the response, or 0 if it failed before the head; `failure` is null if the
   * body is complete. No response follows this event. It runs before the reader of a streamed body
   * sees the end of the stream.
   */
  onExchangeFinished(status: number, failure: ExchangeFailure | null): void
}

/** An exchange under way. */
export interface Exchange {
  /** Must not be called once the exchange has finished: the connection may carry another. */
  abort(failure: ExchangeFailure): void
  /** Whether bytes have moved since this was last called, or the response waits for its reader. */
  takeProgress?(): boolean
}

/** Carries calls to one instance, as requests and responses of Fn's http-stream contract. */
export interface Exchanger {
  readonly isClosed: boolean
  /** Whether a request may have `frames`. */
  readonly takesWebSockets?: boolean
  /**
   * Sends a request; `sink` is notified of the outcome, never synchronously. `head` is the request
   * line and headers, each with its `\r\n`, without the framing headers.
   */
  exchange(head: string, request: OutgoingBody, sink: ExchangeSink): Exchange
  /** Like `exchange`, for a server that takes the caller's own request. */
  exchangeTrigger?(
    fndHeaders: string,
    trigger: TriggerRequest,
    request: OutgoingBody,
    sink: ExchangeSink,
  ): Exchange
  /** Fails every exchange with `closed`. No exchange may start afterwards. */
  close(): void
  /** Closes the idle connections now, and the others when their exchanges end. */
  retireConnections?(): void
}
