/** The line that the access log has for a request. Pure. */
import { type Callers, forwardedNames } from '../gateway/forwarded.ts'
import type { ServerRequest } from '../http/server/request.ts'
import { hasNoBody, type RawResponse } from '../http/server/response.ts'
import { pathOf } from '../http/url.ts'

export interface Exchange {
  readonly request: ServerRequest
  readonly response: RawResponse
  readonly startedMs: number
  readonly durationMs: number
}

const versionTag = /(@v\d+)-[^/]*/g
const callSignature = /(\/calls\/\w{26})\.[^/]*/g

/** Removes the parts that give access to whoever reads them, also if they are percent-encoded. */
export function withoutSignatures(path: string): string {
  const plain = path.replace(/%[2-7][\da-f]/gi, code => {
    const char = String.fromCharCode(Number.parseInt(code.slice(1), 16))
    return /[\w.@-]/.test(char) ? char : code
  })
  const cleaned = plain.replace(versionTag, '$1').replace(callSignature, '$1')
  return cleaned === plain ? path : cleaned
}

export function entryOf(exchange: Exchange, callers: Pick<Callers, 'of' | 'addressOf'>): string {
  const { request, response, startedMs, durationMs } = exchange
  const { method, url, headers, callee } = request
  const { status, body, lines, length } = response
  const forwarded = forwardedNames.map(name => [name, headers.get(name) ?? undefined])
  const host = url.split('/', 3)[2] ?? ''
  const caller = callers.of(request, host, Object.fromEntries(forwarded))
  const bodyBytes = body instanceof Uint8Array ? body.length : length
  const entry = {
    time: new Date(startedMs).toISOString(),
    client: caller.address ?? callers.addressOf(request),
    method,
    host: caller.host,
    path: withoutSignatures(pathOf(url)),
    status,
    duration_ms: Math.round(durationMs * 100) / 100,
    bytes: method === 'HEAD' || hasNoBody(status) ? 0 : bodyBytes,
    call_id: /^fn-call-id: (\w+)\r$/im.exec(lines)?.[1],
    app: callee?.app.name,
    fn: callee?.fn.name,
  }
  return `${JSON.stringify(entry)}\n`
}
