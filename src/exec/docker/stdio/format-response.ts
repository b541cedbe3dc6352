/** Converts a response in an older format to the http-stream contract. */
import { headerOf, isHopByHop } from '../../../http/headers.ts'
import type { FormatCall } from './format-call.ts'

export interface FormatResponse {
  readonly status: number
  /** Name and value alternate; values are bytes as latin1 characters. */
  readonly headers: readonly string[]
}

/**
 * Builds the response headers. For a trigger, the function's headers get the prefix that passes
 * them on to the client; for `/invoke` they are unchanged, with the status in a header. `response`
 * is null for formats without status and headers. `type` is the default content type.
 */
export function formatResponseHeaders(
  call: FormatCall,
  response: FormatResponse | null,
  type: string,
): string[] {
  const headers: string[] = []
  const ownType = response === null ? '' : headerOf(response.headers, 'content-type')
  const anyType = ownType === '' ? type : ownType
  if (anyType !== '') headers.push('content-type', anyType)
  if (response !== null) {
    headers.push('fn-http-status', String(response.status))
    const prefix = call.isTrigger ? 'Fn-Http-H-' : ''
    for (let i = 0; i < response.headers.length; i += 2) {
      const name = response.headers[i] ?? ''
      const lower = name.toLowerCase()
      if (isHopByHop(lower) || lower === 'content-type' || lower === 'content-length') continue
      if (lower === 'fn-http-status') continue
      headers.push(prefix + name, response.headers[i + 1] ?? '')
    }
  }
  return headers
}
