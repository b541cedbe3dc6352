/** What a function of an older format answered, as a reply of the http-stream contract. */
import { headerOf, isHopByHop } from '../../http/headers.ts'
import type { FormatCall } from './format-call.ts'

export interface FnAnswer {
  readonly status: number
  /** Name and value alternate; values are bytes as latin1 characters. */
  readonly headers: readonly string[]
}

/**
 * The headers of a reply. Callers of triggers get the function's status and headers, so these are
 * named for them; callers of `/invoke` get them as they are, with the status beside. `answer` is
 * null where the function cannot say either. `type` is used when the function gave none.
 */
export function replyHeaders(call: FormatCall, answer: FnAnswer | null, type: string): string[] {
  const headers: string[] = []
  const ownType = answer === null ? '' : headerOf(answer.headers, 'content-type')
  const anyType = ownType === '' ? type : ownType
  if (anyType !== '') headers.push('content-type', anyType)
  if (answer !== null) {
    headers.push('fn-http-status', String(answer.status))
    const prefix = call.isTrigger ? 'Fn-Http-H-' : ''
    for (let i = 0; i < answer.headers.length; i += 2) {
      const name = answer.headers[i] ?? ''
      const lower = name.toLowerCase()
      if (isHopByHop(lower) || lower === 'content-type' || lower === 'content-length') continue
      if (lower === 'fn-http-status') continue
      headers.push(prefix + name, answer.headers[i + 1] ?? '')
    }
  }
  return headers
}
