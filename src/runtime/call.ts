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
  return isShortLength(Number(headers.get('content-length')))
}

export function isShortLength(length: number): boolean {
  return length > 0 && length <= shortBodyBytesMax
}

/** Where `CallMetadata.escaped` is set, these describe the connection to fnd. */
const connectionNames = ['host', 'content-length', 'transfer-encoding']

/** The headers that have no prefix in Fn's contract. */
const unprefixedNames = new Set(['content-type', 'fn-call-id', 'fn-deadline', 'fnd-params'])

export class Call {
  /** The request from fnd. Its body is the caller's, but its URL may not be. */
  readonly request: Request
  readonly #metadata: CallMetadata
  readonly #isOwnUrl: boolean
  #contractHeaders: Headers | undefined

  constructor(request: Request) {
    const { headers } = request
    const text = headers.get(metadataHeader)
    this.request = request
    this.#isOwnUrl = text === null
    this.#metadata = text === null ? { url: request.url } : JSON.parse(text)
    if (text === null) return
    headers.delete(metadataHeader)
    if (!this.isTrigger) this.#unescape(headers)
  }

  get isTrigger(): boolean {
    return this.#metadata.url !== undefined
  }

  /** Whether `request` has the method and the headers that the handler is to see. */
  get #isAsSent(): boolean {
    return !this.isTrigger || this.#metadata.escaped === undefined
  }

  get hasBody(): boolean {
    return this.request.method !== 'GET' && this.request.headers.get('content-length') !== '0'
  }

  /** Whether the body is known to be valid UTF-8. */
  get isUtf8(): boolean {
    return this.#metadata.mayBeBinary !== true
  }

  /** The caller's method. */
  get method(): string {
    return this.#isAsSent ? this.request.method : (this.#metadata.method ?? 'GET')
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
    let found = headers.get(name)
    forEachField(this.#metadata.outer, (other, value) => {
      if (other === name) found ??= value
    })
    return found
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
    if (!isMounted && this.#isOwnUrl) return this.request
    if (!isMounted && prefix === undefined) return this.#requestAt(url)
    return this.#mountedRequest(url, true)
  }

  /** Like `callerRequest` for a mounted handler, but without the body. */
  callerHead(invokeUrl: string): Request {
    return this.#mountedRequest(this.url ?? invokeUrl, false)
  }

  #mountedRequest(url: string, withBody: boolean): Request {
    const below = splitAtMountPath(url, this.#metadata.prefix)
    const own = this.#requestAt(url.slice(0, url.indexOf('/', 8)) + below.target, withBody)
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
    const { url = '', prefix, escaped, outer } = this.#metadata
    const { headers } = this.request
    const all = new Headers({ host: 'localhost', 'fn-intent': 'httprequest' })
    const method = this.#isAsSent ? this.method : this.#metadata.method
    all.set('fn-http-request-url', url)
    if (method !== undefined) all.set('fn-http-method', method)
    if (prefix !== undefined) all.set('fnd-prefix', prefix)
    const isHandshake = headers.has('upgrade')
    if (headers.has('transfer-encoding')) all.set('transfer-encoding', 'chunked')
    else if (!isHandshake) all.set('content-length', headers.get('content-length') ?? '0')
    headers.forEach((value, name) => {
      if (!this.#isAsSent && connectionNames.includes(name)) return
      all.append(unprefixedNames.has(name) ? name : callerPrefix + name, value)
      if (isHandshake && /^sec-websocket-(?:key|version)$/.test(name)) all.append(name, value)
    })
    forEachField(escaped, (name, value) => all.append(callerPrefix + name, value))
    forEachField(outer, (name, value) => all.append(name, value))
    return all
  }

  #requestAt(url: string, withBody = true): Request {
    const { request } = this
    let own: Request
    if (this.#isAsSent && (!this.hasBody || (withBody && hasShortBody(request.headers)))) {
      // Bun copies a whole request fastest, but then does not normalise the URL.
      own = builtins.newRequest(new URL(url).href, request)
    } else {
      const { headers, signal } = request
      const body = withBody ? request.body : null
      own = builtins.newRequest(url, { method: this.method, headers, body, signal })
      this.#restore(own.headers)
    }
    // `Request` escapes these in a query, which would break a signature over it.
    const isEscaped = this.isTrigger && /['"<>]/.test(url)
    return isEscaped ? Object.defineProperty(own, 'url', { value: url }) : own
  }

  #restore(headers: Headers): Headers {
    if (this.#isAsSent) return headers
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

type Visit = (name: string, value: string) => void

function forEachField(fields: readonly string[] | undefined, visit: Visit): void {
  if (fields === undefined) return
  for (let at = 0; at < fields.length; at += 2) visit(fields[at] ?? '', fields[at + 1] ?? '')
}
