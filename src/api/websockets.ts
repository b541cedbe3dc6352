/**
 * WebSockets at triggers. A handshake takes the way of any request, and the caller's connection is
 * upgraded only when the function has accepted it.
 */

import { FndError } from '../errors.ts'
import type { CallAsker, Caller } from '../exec/active-call.ts'
import type { HeaderReader, ServerRequest } from '../http/server/request.ts'
import { type AnyResponse, type Handler, noBytes, toRawResponse } from '../http/server/response.ts'
import type { Transport } from '../http/server/transport.ts'
import { isAccepted, upgradeLines } from '../http/websocket/handshake.ts'
import { Tunnel } from '../http/websocket/tunnel.ts'
import { failure, type Invoker } from './answer.ts'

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

  /** A handler that takes WebSockets too. */
  around(handle: Handler): Handler {
    return request => (asksForWebSocket(request) ? this.#upgrade(handle, request) : handle(request))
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

  async #upgrade(handle: Handler, request: ServerRequest): Promise<AnyResponse> {
    const refusal = refusalOf(request.headers)
    if (refusal !== undefined) return refusal
    // Extensions change the frames, which fnd has to read.
    request.headers.delete('sec-websocket-extensions')
    const handshake: Handshake = { tunnel: new Tunnel() }
    this.#handshakes.set(request, handshake)
    const response = await Promise.try(handle, request).finally(() =>
      this.#handshakes.delete(request),
    )
    const { tunnel, frames } = handshake
    if (frames === undefined) return response
    const accepted = await toRawResponse(response)
    const upgrade = (caller: Transport) => {
      this.#open.add(tunnel)
      void tunnel.run(caller, frames).finally(() => this.#open.delete(tunnel))
      if (this.#isClosed) tunnel.restart()
      return tunnel
    }
    return { ...accepted, lines: upgradeLines + accepted.lines, upgrade }
  }
}

function asksForWebSocket(request: ServerRequest): boolean {
  return request.headers.get('upgrade')?.toLowerCase() === 'websocket' && request.method === 'GET'
}

/** RFC 6455 §4.2.1 and §4.4. */
function refusalOf(headers: HeaderReader): Response | undefined {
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
  return {
    headers: upgradeLines + asker.headers,
    body: handshake.tunnel.outgoing,
    length: undefined,
    caller: asker.caller,
    failed: (call, error) => asker.failed(call, error),
    answered(call, reply) {
      const { body } = reply
      if (!isAccepted(reply) || body instanceof Uint8Array) return asker.answered(call, reply)
      handshake.frames = body
      asker.answered(call, { ...reply, status: 101, body: noBytes })
    },
  }
}
