/**
 * WebSockets at triggers. A handshake takes the way of any request, and the caller's connection is
 * upgraded only when the function has accepted it.
 */
import { FndError } from '../errors.ts'
import type { CallAsker, Caller } from '../exec/active-call.ts'
import type { ServerOptions } from '../http/server.ts'
import { isAccepted, upgradeLines } from '../http/websocket/handshake.ts'
import { Tunnel, tunnelHandler } from '../http/websocket/tunnel.ts'
import { failure, type Invoker } from './answer.ts'

type Fetch = ServerOptions['fetch']

interface Handshake {
  readonly tunnel: Tunnel
  /** The function's frames, once it has accepted. */
  frames?: ReadableStream<Uint8Array>
}

export class WebSockets<Route> implements Invoker<Route> {
  readonly #invoker: Invoker<Route>
  readonly #handshakes = new Map<Caller, Handshake>()
  readonly #open = new Set<Tunnel>()
  #isClosed = false

  constructor(invoker: Invoker<Route>) {
    this.#invoker = invoker
  }

  /** The options of a server that takes WebSockets too. */
  addTo({ fetch, ...options }: ServerOptions): ServerOptions {
    return {
      ...options,
      websocket: tunnelHandler,
      fetch: (request, server) =>
        asksForWebSocket(request) ? this.#upgrade(fetch, request, server) : fetch(request, server),
    }
  }

  call(route: Route, asker: CallAsker): void {
    const handshake = this.#handshakes.size === 0 ? undefined : this.#handshakes.get(asker.caller)
    this.#invoker.call(route, handshake === undefined ? asker : withFrames(asker, handshake))
  }

  /** The node stops: callers are told to connect again. */
  close(): void {
    this.#isClosed = true
    for (const tunnel of this.#open) tunnel.restart()
  }

  async #upgrade(fetch: Fetch, ...[request, server]: Parameters<Fetch>): Promise<Response> {
    const refusal = refusalOf(request.headers)
    if (refusal !== undefined) return refusal
    // Extensions change the frames, which fnd has to read.
    request.headers.delete('sec-websocket-extensions')
    const handshake: Handshake = { tunnel: new Tunnel() }
    this.#handshakes.set(request, handshake)
    const response = await Promise.try(fetch, request, server).finally(() =>
      this.#handshakes.delete(request),
    )
    const { tunnel, frames } = handshake
    if (frames === undefined) return response
    const { headers } = response
    headers.delete('sec-websocket-accept')
    // Bun would pick the first subprotocol on offer where the function has picked none.
    request.headers.delete('sec-websocket-protocol')
    if (!server.upgrade(request, { headers, data: tunnel })) {
      // A stream that has failed meanwhile needs no cancelling.
      frames.cancel().catch(() => undefined)
      return failure(new FndError('client-gone'))
    }
    this.#open.add(tunnel)
    void tunnel.run(frames).finally(() => this.#open.delete(tunnel))
    if (this.#isClosed) tunnel.restart()
    return response
  }
}

function asksForWebSocket(request: Request): boolean {
  return request.headers.get('upgrade')?.toLowerCase() === 'websocket' && request.method === 'GET'
}

/** RFC 6455 §4.2.1 and §4.4. */
function refusalOf(headers: Headers): Response | undefined {
  const refuse = (detail: string) =>
    failure(new FndError('invalid-field', { detail }), [['Sec-WebSocket-Version', '13']])
  if (headers.get('sec-websocket-version') !== '13') {
    return refuse('Sec-WebSocket-Version must be 13')
  }
  const hasKey = /^[A-Za-z0-9+/]{22}==$/.test(headers.get('sec-websocket-key') ?? '')
  return hasKey ? undefined : refuse('Sec-WebSocket-Key must be 16 bytes in base64')
}

/** The call of a handshake: its body is the frames that the caller will send. */
function withFrames(asker: CallAsker, handshake: Handshake): CallAsker {
  // The request's own signal also fires at a clean close, before the close frame is passed on.
  const leaving = new AbortController()
  const leave = () => leaving.abort()
  asker.caller.signal.addEventListener('abort', leave)
  return {
    headers: upgradeLines + asker.headers,
    body: handshake.tunnel.outgoing,
    length: undefined,
    caller: leaving,
    failed: (call, error) => asker.failed(call, error),
    answered(call, reply) {
      const { body } = reply
      if (!isAccepted(reply) || body instanceof Uint8Array) return asker.answered(call, reply)
      asker.caller.signal.removeEventListener('abort', leave)
      handshake.frames = body
      asker.answered(call, { ...reply, status: 101, body: new Uint8Array(0) })
    },
  }
}
