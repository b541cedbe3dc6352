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
  /** Called when a handler or the body of its response fails. */
  readonly onError: (error: unknown) => void
  readonly headBytesMax: number
  /** How long a connection may transfer nothing; 0 = no limit. */
  readonly idleMs: number
  /** How long a connection may stay open without a request; absent or 0 = no limit. */
  readonly keepAliveMs?: number
  /** While this returns true, each response asks its client to close the connection. */
  readonly isShedding?: (() => boolean) | undefined
}

export interface Connection {
  readonly isBusy: boolean
  /** The connection was opened a moment ago, so its first request is probably on its way. */
  readonly isNew?: boolean
  /** The requests whose responses have begun, and are not sent completely. */
  sending(): ServerRequest[]
  /** The requests that have no response yet. */
  unanswered(): ServerRequest[]
  /** Called every `sweepMs`, so that no request needs a timer. */
  sweep(): void
  /** Signals the client to send no further requests, if the protocol can. */
  goAway?(): void
  /** Like `goAway`, but accepts the requests in transit. Resolves when those have arrived. */
  announceStop?(): Promise<void> | undefined
  destroy(): void
}

export interface ServerContext extends ServeOptions {
  readonly connections: Set<Connection>
  isStopping: boolean
  /** Call it after adding to `connections`, so that they are swept. */
  readonly onConnection?: () => void
}

export const sweepMs = 500
/** The timeout for a request head, once it has begun. */
export const headMsMax = 60_000

/** How long a client may take nothing of a response that waits for it. */
export function stallMsMaxOf({ idleMs }: ServeOptions): number {
  return Math.max(idleMs, 60_000)
}

function emptyResponse(status: number): RawResponse {
  return { status, lines: '', body: noBytes, length: 0 }
}

/** Runs a step of a connection, and closes the connection if that throws. */
export function guard(
  { onError }: ServeOptions,
  connection: Pick<Connection, 'destroy'>,
  step: () => void,
): void {
  try {
    step()
  } catch (error) {
    onError(error)
    connection.destroy()
  }
}

/** What a response is sent on: a connection, or a stream of one. */
export interface Responder {
  send(response: RawResponse): void
  destroy(): void
}

/** Runs the handler, and calls `to.send` once, never synchronously. */
export function dispatch(server: ServeOptions, request: ServerRequest, to: Responder): void {
  const { handle, onError } = server
  const fail = (error: unknown) => {
    if (!request.signal.aborted) onError(error)
    respond(emptyResponse(500))
  }
  const respond = (response: AnyResponse): void => {
    try {
      if (response instanceof Response) toRawResponse(response).then(respond, fail)
      else to.send(response)
    } catch (error) {
      onError(error)
      to.destroy()
    }
  }
  // `OPTIONS *` addresses the server, not a resource; health checks of proxies send it.
  const isPing = request.method === 'OPTIONS' && !request.url.includes('/', 'https://'.length)
  try {
    Promise.resolve(isPing ? emptyResponse(200) : handle(request)).then(respond, fail)
  } catch (error) {
    queueMicrotask(() => fail(error))
  }
}
