/** Turns a reply's body into a response, as the method and the status require. */
import type { Reply } from '../http/exchange.ts'
import { skim } from '../http/relay.ts'
import { noBytes, type RawResponse } from '../http/server/response.ts'

export interface AnswerStart {
  readonly status: number
  readonly lines: string
  /** Length that GET would have, where the function says so in its answer to HEAD. */
  readonly lengthSaid?: number | undefined
}

export function responseFrom(reply: Reply, method: string, start: AnswerStart): RawResponse {
  const { status, lines, lengthSaid } = start
  const { body } = reply
  const length = body instanceof Uint8Array ? body.length : reply.length
  if (method !== 'HEAD' && status !== 204 && status !== 205 && status !== 304) {
    return { status, lines, body, length, ownsPieces: true }
  }
  if (body instanceof ReadableStream) void skim(body)
  // A 0 in an answer to HEAD would say that there is nothing to get.
  return { status, lines, body: noBytes, length: method === 'HEAD' ? length || lengthSaid : 0 }
}
