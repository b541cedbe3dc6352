/**
 * CORS as in Fn (FN_API_CORS_ORIGINS, FN_API_CORS_HEADERS), for fnd's own routes and for functions
 * that do not handle CORS themselves. It works on raw header lines, so that calls stay on the fast
 * path. It is not installed if no origin is configured.
 */
import { isPreflight } from '../gateway/browsers.ts'
import { discardBody } from '../http/relay.ts'
import { type HttpRequest, ServerRequest } from '../http/server/request.ts'
import { RequestHeaders } from '../http/server/request-head.ts'
import {
  type AnyResponse,
  type Handler,
  noBytes,
  type RawResponse,
  toRawResponse,
} from '../http/server/response.ts'
import { pathOf } from '../http/url.ts'

export interface CorsOptions {
  /** Exact origins, or `*`. */
  readonly origins: readonly string[]
  /** Request headers allowed in addition to the default ones. */
  readonly headers: readonly string[]
}

const methods = ['GET', 'POST', 'PUT', 'PATCH', 'HEAD', 'DELETE', 'OPTIONS']
const headersAlways = ['Origin', 'Content-Length', 'Content-Type']
/** Request headers that control a call. */
const ownHeader = /^(fnd-[\w-]+|fn-invoke-type|idempotency-key)$/i
const exposedLine = 'Access-Control-Expose-Headers: Location,Retry-After,Fn-Call-Id\r\n'
const preflightMaxAgeS = 43_200
const forbidden: RawResponse = { status: 403, lines: '', body: noBytes, length: 0 }

export function withCors(options: CorsOptions, handle: Handler): Handler {
  if (options.origins.length === 0) return handle
  const cors = new Cors(options, handle)
  return request => cors.handle(request)
}

class Cors {
  readonly #options: CorsOptions
  readonly #next: Handler
  readonly #isOpen: boolean

  constructor(options: CorsOptions, next: Handler) {
    this.#options = options
    this.#next = next
    this.#isOpen = options.origins.includes('*')
  }

  handle(request: ServerRequest): AnyResponse | Promise<AnyResponse> {
    const origin = crossOriginOf(request)
    if (origin === null) return this.#isOpen ? this.#next(request) : this.#serve(request, origin)
    const isListed = this.#isOpen || this.#options.origins.includes(origin)
    // OPTIONS without this header is an ordinary request, which a function may handle.
    if (isPreflight(request)) return this.#preflight(request, origin, isListed)
    if (isListed) return this.#serve(request, origin)
    return isTriggerCall(request) ? this.#serveIfFunctionAllows(request, origin) : forbidden
  }

  async #serve(request: ServerRequest, origin: string | null): Promise<RawResponse> {
    const any = await this.#next(request)
    const response = any instanceof Response ? await toRawResponse(any) : any
    return { ...response, lines: this.#addCorsHeaders(response.lines, origin) }
  }

  async #preflight(request: ServerRequest, origin: string, isListed: boolean) {
    if (isTriggerCall(request)) {
      const own = await toRawResponse(await this.#next(request))
      if (handlesPreflight(own) || (!isListed && allows(own, origin))) return own
      discard(own)
    }
    if (!isListed) return forbidden
    const wanted = request.headers.get('access-control-request-method') ?? ''
    const requested = request.headers.get('access-control-request-headers')?.split(/[\s,]+/) ?? []
    const control = requested.filter(name => ownHeader.test(name))
    const headers = [...headersAlways, ...this.#options.headers, ...control]
    const lines =
      `Access-Control-Allow-Methods: ${[...new Set([...methods, wanted])].join()}\r\n` +
      `Access-Control-Allow-Headers: ${headers.join()}\r\n` +
      `Access-Control-Max-Age: ${preflightMaxAgeS}\r\n`
    return { status: 200, lines: this.#addCorsHeaders(lines, origin), body: noBytes, length: 0 }
  }

  /** Sends a new preflight: the browser's may have reached another node, or been skipped. */
  async #serveIfFunctionAllows(request: ServerRequest, origin: string): Promise<AnyResponse> {
    const preflight = await toRawResponse(await this.#next(preflightFor(request)))
    if (preflight.status === 429) return preflight
    discard(preflight)
    return allows(preflight, origin) ? this.#next(request) : forbidden
  }

  #addCorsHeaders(lines: string, origin: string | null): string {
    // A function's own CORS headers take precedence, also for requests with cookies.
    if (/^access-control-allow-origin:/im.test(lines)) return lines
    // Caches must not hand one origin's response to another.
    const needsVary = !this.#isOpen && !/^vary:(.*,)? *(origin|\*) *(,|$)/im.test(lines)
    const varied = needsVary ? `${lines}Vary: Origin\r\n` : lines
    if (origin === null) return varied
    const exposed = /^access-control-expose-headers:/im.test(lines) ? '' : exposedLine
    return `${varied}${exposed}Access-Control-Allow-Origin: ${this.#isOpen ? '*' : origin}\r\n`
  }
}

/** The request's `Origin`, unless it is this server's. */
function crossOriginOf({ headers }: HttpRequest): string | null {
  const origin = headers.get('origin')
  if (origin === null) return null
  const host = headers.get('host')
  const isOwn = host !== null && (origin === `http://${host}` || origin === `https://${host}`)
  return isOwn ? null : origin
}

function isTriggerCall({ url }: HttpRequest): boolean {
  return /^\/[tr]\//.test(pathOf(url))
}

/** `Access-Control-Allow-Origin` alone does not count: many functions put it on every response. */
function handlesPreflight({ status, lines }: RawResponse): boolean {
  if (status === 204) return /^access-control-/im.test(lines)
  return /^access-control-(allow-methods|allow-headers|max-age):/im.test(lines)
}

function allows({ status, lines }: RawResponse, origin: string): boolean {
  const allowed = /^access-control-allow-origin: (.*)/im.exec(lines)?.[1]
  return status < 300 && (allowed === '*' || allowed === origin)
}

function discard({ body }: RawResponse): void {
  if (body instanceof ReadableStream) void discardBody(body)
}

/** The preflight that a browser would send before this request: no body and no credentials. */
function preflightFor({ method, url, headers: given, address }: ServerRequest): ServerRequest {
  const headers = new RequestHeaders()
  given.forEach((value, name) => {
    if (/^(host|origin|forwarded|x-forwarded-.*)$/.test(name)) headers.append(name, value)
  })
  headers.append('access-control-request-method', method)
  const head = { method: 'OPTIONS', url, headers, framing: 0, isHttp10: false, isKeepAlive: true }
  return new ServerRequest(head, address)
}
