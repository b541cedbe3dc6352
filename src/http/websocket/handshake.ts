/**
 * A WebSocket is a call whose two bodies are frames, so it is placed, forwarded between nodes and
 * counted like any other. This file recognises such a call, and the response that accepts it.
 */
import type { FnResponse, OutgoingBody } from '../client/exchange.ts'

/** Begins the header lines of a handshake. No caller can forge it: both are hop-by-hop. */
export const upgradeLines = 'upgrade: websocket\r\nconnection: Upgrade\r\n'

export function isHandshake(
  call: OutgoingBody & { readonly headers: string },
): call is typeof call & { readonly body: ReadableStream<Uint8Array> } {
  return call.body instanceof ReadableStream && call.headers.startsWith(upgradeLines)
}

export function isAccepted({ headers }: FnResponse): boolean {
  return headers[0] === 'fn-http-status' && headers[1] === '101'
}
