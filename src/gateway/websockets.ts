/**
 * WebSockets on triggers. A handshake is routed like any other request, and the caller's connection
 * is upgraded only after the function has accepted it.
 */

import { FndError } from '../base/errors.ts'
import type { Caller, CallRequest } from '../exec/calls/active-call.ts'
import { errorResponse } from '../http/error-response.ts'
import type { HeaderReader, ServerRequest } from '../http/server/request.ts'
import { type AnyResponse, type Handler, noBytes, toRawResponse } from '../http/server/response.ts'
import type { Transport } from '../http/server/transport.ts'
import { isAccepted, upgradeLines } from '../http/websocket/handshake.ts'
import { Tunnel } from '../http/websocket/tunnel.ts'
import type { Invoker } from './call-handler.ts'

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

  /** Wraps a handler so that it also accepts WebSockets. */
  around(handle: Handler): Handler {
    return request =>
      isWebSocketHandshake(request) ? this.#upgrade(handle, request) : handle(request)
  }

  call(route: Route, callRequest: CallRequest): void {
    const handshake =
      this.#handshakes.size === 0 ? undefined : this.#handshakes.get(callRequest.caller)
    this.#invoker.call(
      route,
      handshake === undefined ? callRequest : withFrames(callRequest, handshake),
    )
  }

  /** Tells clients to reconnect, because the node is stopping. */
  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    for (const tunnel of this.#open) tunnel.restart()
  }

  async #upgrade(handle: Handler, request: ServerRequest): Promise<AnyResponse> {
    const refusal = checkHandshake(request.headers)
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
      void tunnel.run(caller, frames, request.appId).finally(() => this.#open.delete(tunnel))
      if (this.#isClosed) tunnel.restart()
      return tunnel
    }
    return { ...accepted, lines: upgradeLines + accepted.lines, upgrade }
  }
}

function isWebSocketHandshake(request: ServerRequest): boolean {
  return request.headers.get('upgrade')?.toLowerCase() === 'websocket' && request.method === 'GET'
}

/** RFC 6455 §4.2.1 and §4.4. */
function checkHandshake(headers: HeaderReader): Response | undefined {
  const refuse = (detail: string) =>
    errorResponse(new FndError('invalid-field', { detail }), {
      headers: [['Sec-WebSocket-Version', '13']],
    })
  if (headers.get('sec-websocket-version') !== '13') {
    return refuse('Sec-WebSocket-Version must be 13')
  }
  const hasKey = /^[A-Za-z0-9+/]{22}==$/.test(headers.get('sec-websocket-key') ?? '')
  return hasKey ? undefined : refuse('Sec-WebSocket-Key must be 16 bytes in base64')
}

/** Builds the call for a handshake. Its body is the frames that the caller will send. */
function withFrames(callRequest: CallRequest, handshake: Handshake): CallRequest {
  return {
    headers: upgradeLines + callRequest.headers,
    body: handshake.tunnel.outgoing,
    length: undefined,
    caller: callRequest.caller,
    pin: callRequest.pin,
    onFailure: (call, error) => callRequest.onFailure(call, error),
    onResponse(call, fnResponse) {
      const { body } = fnResponse
      if (!isAccepted(fnResponse) || body instanceof Uint8Array)
        return callRequest.onResponse(call, fnResponse)
      handshake.frames = body
      callRequest.onResponse(call, { ...fnResponse, status: 101, body: noBytes })
    },
  }
}
