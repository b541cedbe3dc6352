/** Attaches a function's body to the response, or omits it if the method or status requires. */
import type { FnResponse } from '../http/client/exchange.ts'
import { discardBody } from '../http/relay.ts'
import { noBytes, type RawResponse } from '../http/server/response.ts'

export interface CallResponseHead {
  readonly status: number
  readonly lines: string
  /** The length that GET would return, if the function declares it in its response to HEAD. */
  readonly declaredLength?: number | undefined
}

export function responseFrom(
  fnResponse: FnResponse,
  method: string,
  head: CallResponseHead,
): RawResponse {
  const { status, lines, declaredLength } = head
  const { body, memory, isCharged } = fnResponse
  const length = body instanceof Uint8Array ? body.length : fnResponse.length
  if (method !== 'HEAD' && status !== 204 && status !== 205 && status !== 304) {
    return { status, lines, body, length, ownsPieces: true, memory, isCharged }
  }
  if (body instanceof ReadableStream) void discardBody(body)
  // A length of 0 in a response to HEAD would claim that GET has no body.
  return { status, lines, body: noBytes, length: method === 'HEAD' ? length || declaredLength : 0 }
}
