/** Turns a reply's body into a response, framed as the method and the status require. */
import type { Reply } from '../http/exchange.ts'
import { relay, skim } from '../http/relay.ts'

export interface AnswerStart {
  readonly status: number
  /** These headers are borrowed: they are neither retained nor left changed. */
  readonly headers: Headers
  /** Length that GET would have, where the function says so in its answer to HEAD. */
  readonly lengthSaid?: number | undefined
}

export function responseFrom(reply: Reply, method: string, start: AnswerStart): Response {
  const { status, headers } = start
  const { body } = reply
  if (method === 'HEAD') return headResponse(reply, start)
  if (status === 204 || status === 205 || status === 304) {
    if (body instanceof ReadableStream) void skim(body)
    return new Response(null, { status, headers })
  }
  const passed = body instanceof ReadableStream ? relay(body) : (body as Uint8Array<ArrayBuffer>)
  return new Response(passed, { status, headers })
}

/** The length of the body that is left out, or none: a 0 would say that there is nothing to get. */
function headResponse({ body, length }: Reply, start: AnswerStart): Response {
  const { status, headers, lengthSaid } = start
  if (body instanceof ReadableStream) void skim(body)
  const whole = body instanceof ReadableStream ? length : body.length
  const known = whole === 0 ? lengthSaid : whole
  if (known === undefined) {
    return new Response(new ReadableStream({ start: sink => sink.close() }), { status, headers })
  }
  headers.set('content-length', String(known))
  const response = new Response(null, { status, headers })
  headers.delete('content-length')
  return response
}
