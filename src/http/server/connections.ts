/** What the connections of one server share, whatever their protocol. */
import type { ServerRequest } from './request.ts'
import {
  type AnyResponse,
  type Handler,
  noBytes,
  type RawResponse,
  toRawResponse,
} from './response.ts'

export interface ServeOptions {
  readonly handle: Handler
  /** Told when a handler or the body of its response fails. */
  readonly onError: (error: unknown) => void
  readonly headBytesMax: number
  /** How long a connection may be silent; 0 = no limit. */
  readonly idleMs: number
}

export interface Connection {
  readonly isBusy: boolean
  /** Called every `sweepMs`, so that no request needs a timer. */
  sweep(): void
  /** Tells the client to send no further requests, where the protocol can. */
  goAway?(): void
  destroy(): void
}

export interface ServerContext extends ServeOptions {
  readonly connections: Set<Connection>
  isStopping: boolean
}

export const sweepMs = 500

function bare(status: number): RawResponse {
  return { status, lines: '', body: noBytes, length: 0 }
}

/** Runs the handler, and calls `send` once, never within this call. */
export function dispatch(
  { handle, onError }: ServeOptions,
  request: ServerRequest,
  send: (response: RawResponse) => void,
): void {
  const fail = (error: unknown) => {
    if (!request.signal.aborted) onError(error)
    send(bare(500))
  }
  const answer = (response: AnyResponse) => {
    if (response instanceof Response) toRawResponse(response).then(send, fail)
    else send(response)
  }
  // `OPTIONS *` asks about the server and no resource; health checks of proxies send it.
  const isPing = request.method === 'OPTIONS' && !request.url.includes('/', 'https://'.length)
  try {
    Promise.resolve(isPing ? bare(200) : handle(request)).then(answer, fail)
  } catch (error) {
    queueMicrotask(() => fail(error))
  }
}
