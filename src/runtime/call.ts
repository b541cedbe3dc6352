/** A call as the runtime receives it, and the views of it that the forms of handlers need. */

import { builtins } from '#builtins'
import { splitAtMountPath } from '../http/mount-path.ts'
import { type CallMetadata, metadataHeader } from '../http/runtime-protocol.ts'
import { type TraceHeaders, traceFrom } from '../http/trace-context.ts'
import { callerPrefix } from '../http/trigger-request.ts'

/** Longer bodies pass piece by piece; a copy of the whole request would hold them in memory. */
const shortBodyBytesMax = 64 * 1024

/** Whether a request has a body that fnd sends in one write with its head. */
export function hasShortBody(headers: Headers): boolean {
  const length = Number(headers.get('content-length'))
  return length > 0 && length <= shortBodyBytesMax
}

/** These describe the connection to fnd. The caller's own are in `CallMetadata.escaped`. */
const connectionNames = ['host', 'content-length', 'transfer-encoding']

/** The headers that have no prefix in Fn's contract. */
const unprefixedNames = new Set([
  ...connectionNames,
  'content-type',
  'fn-call-id',
  'fn-deadline',
  'fnd-params',
])

const byId: CallMetadata = { escaped: [] }

export class Call {
  /** The request from fnd. Its body is the caller's, but its method and URL are not. */
  readonly request: Request
  readonly #metadata: CallMetadata
  #contractHeaders: Headers | undefined

  constructor(request: Request) {
    const { headers } = request
    const text = headers.get(metadataHeader)
    this.request = request
    this.#metadata = text === null ? byId : JSON.parse(text)
    if (text === null) return
    headers.delete(metadataHeader)
    if (!this.isTrigger) this.#unescape(headers)
  }

  get isTrigger(): boolean {
    return this.#metadata.url !== undefined
  }

  get hasBody(): boolean {
    return this.request.headers.get('content-length') !== '0'
  }

  /** The caller's method. */
  get method(): string {
    return this.isTrigger ? (this.#metadata.method ?? 'GET') : 'POST'
  }

  /** The URL that the caller of a trigger requested. */
  get url(): string | undefined {
    return this.#metadata.url
  }

  /** The call's W3C trace context, however it was made. */
  get traceContext(): TraceHeaders | undefined {
    return traceFrom(name => this.header(name))
  }

  /** A header of the caller's request, or else of the invocation that describes that request. */
  header(name: string): string | null {
    const { headers } = this.request
    if (!this.isTrigger) return headers.get(callerPrefix + name) ?? headers.get(name)
    const { outer = [] } = this.#metadata
    const at = outer.findIndex((one, index) => index % 2 === 0 && one === name)
    return headers.get(name) ?? (at === -1 ? null : (outer[at + 1] ?? null))
  }

  /** The headers that the caller of a trigger sent, plus the call id, deadline and parameters. */
  callerHeaders(): Headers {
    return this.#restore(new Headers(this.request.headers))
  }

  /**
   * The caller's request. If the trigger is a path prefix or `isMounted` is set, the URL is
   * relative to the mount path; otherwise it is the caller's own.
   */
  callerRequest(invokeUrl: string, isMounted = false): Request {
    const { url = invokeUrl, prefix } = this.#metadata
    if (!isMounted && prefix === undefined) return this.#requestAt(url)
    const below = splitAtMountPath(url, prefix)
    const own = this.#requestAt(url.slice(0, url.indexOf('/', 8)) + below.target)
    if (below.prefix === '') own.headers.delete('x-forwarded-prefix')
    else own.headers.set('x-forwarded-prefix', below.prefix)
    return own
  }

  /** The headers as Fn's http-stream contract names them, for `ctx.headers`. */
  get contractHeaders(): Headers {
    this.#contractHeaders ??= this.isTrigger ? this.#triggerInContract() : this.request.headers
    return this.#contractHeaders
  }

  #triggerInContract(): Headers {
    const { url = '', method, prefix, escaped, outer = [] } = this.#metadata
    const all = new Headers({ 'fn-intent': 'httprequest', 'fn-http-request-url': url })
    if (method !== undefined) all.set('fn-http-method', method)
    if (prefix !== undefined) all.set('fnd-prefix', prefix)
    const isHandshake = this.request.method === 'GET'
    this.request.headers.forEach((value, name) => {
      all.append(unprefixedNames.has(name) ? name : callerPrefix + name, value)
      if (isHandshake && /^sec-websocket-(?:key|version)$/.test(name)) all.append(name, value)
    })
    forEachField(escaped, (name, value) => all.append(callerPrefix + name, value))
    forEachField(outer, (name, value) => all.append(name, value))
    return all
  }

  #requestAt(url: string): Request {
    const { request, method } = this
    let own: Request
    if (hasShortBody(request.headers)) own = builtins.copyRequest(url, method, request)
    else {
      const { headers, signal } = request
      const body = this.hasBody ? request.body : null
      own = builtins.newRequest(url, { method, headers, signal, body })
    }
    if (!this.isTrigger) return own
    this.#restore(own.headers)
    // `Request` escapes these in a query, which would break a signature over it.
    return /['"<>]/.test(url) ? Object.defineProperty(own, 'url', { value: url }) : own
  }

  #restore(headers: Headers): Headers {
    for (const name of connectionNames) headers.delete(name)
    this.#unescape(headers)
    return headers
  }

  #unescape(headers: Headers): void {
    forEachField(this.#metadata.escaped, (name, value) => {
      if (name !== 'content-type' || !headers.has(name)) headers.append(name, value)
    })
  }
}

function forEachField(fields: readonly string[], visit: (name: string, value: string) => void) {
  for (let at = 0; at < fields.length; at += 2) visit(fields[at] ?? '', fields[at + 1] ?? '')
}
