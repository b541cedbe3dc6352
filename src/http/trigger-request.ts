/** A caller's request to a trigger, and its header lines in Fn's http-stream contract. */

export const callerPrefix = 'fn-http-h-'
/** Marks a queued call that a caller without a credential has chosen to queue. */
export const visitorHeader = 'fnd-visitor'

export interface TriggerRequest {
  readonly method: string
  /** The URL as the caller requested it. */
  readonly url: string
  /** The mount path, for a trigger whose path ends in `*`. */
  readonly prefix: string | undefined
  /** `id=7&name=a%20b`, `''` for none. */
  readonly parameters: string
  /** The caller's headers: lower-case name and value alternate. */
  readonly fields: readonly string[]
}

export function contractLines({ method, url, prefix, parameters, fields }: TriggerRequest): string {
  let lines = `fn-intent: httprequest\r\nfn-http-method: ${method}\r\n`
  lines += `fn-http-request-url: ${url}\r\n`
  if (prefix !== undefined) lines += `fnd-prefix: ${prefix}\r\n`
  if (parameters !== '') lines += `fnd-params: ${parameters}\r\n`
  for (let at = 0; at < fields.length; at += 2) {
    const name = fields[at]
    lines += `${name === 'content-type' ? '' : callerPrefix}${name}: ${fields[at + 1]}\r\n`
  }
  return lines
}

/**
 * Parses `contractLines`, for a call from a peer or the queue. `own` is all other lines. A call
 * by id reads as a POST without a URL.
 */
export function parseContractLines(lines: string): { own: string; trigger: TriggerRequest } {
  const fields: string[] = []
  let method = 'POST'
  let url = ''
  let prefix: string | undefined
  let parameters = ''
  let own = ''
  for (let at = 0, next = 0; at < lines.length; at = next) {
    next = lines.indexOf('\n', at) + 1 || lines.length
    const colon = lines.indexOf(':', at)
    const value = lines.slice(colon + 2, next - 2)
    if (lines.startsWith(callerPrefix, at)) {
      const name = lines.slice(at + callerPrefix.length, colon)
      if (name !== 'content-type') fields.push(name, value)
    } else if (lines.startsWith('content-type:', at)) fields.push('content-type', value)
    else if (lines.startsWith('fn-http-method:', at)) method = value
    else if (lines.startsWith('fn-http-request-url:', at)) url = value
    else if (lines.startsWith('fnd-prefix:', at)) prefix = value
    else if (lines.startsWith('fnd-params:', at)) parameters = value
    else if (!lines.startsWith('host:', at) && !lines.startsWith('fn-intent:', at)) {
      own += lines.slice(at, next)
    }
  }
  return { own, trigger: { method, url, prefix, parameters, fields } }
}
