/** The function's side of Fn's http-stream contract: decodes requests and encodes responses. */

import { builtins } from '#builtins'
import { strictTextOf } from '../base/text.ts'
import { connectionOptions } from '../http/headers.ts'
import { splitAtMountPath } from '../http/mount-path.ts'
import { type TraceHeaders, traceFrom } from '../http/trace-context.ts'
import { responseIn } from './responses.ts'

/** The values of the `fn-fdk-*` headers in every response of this runtime. */
export interface FdkInfo {
  readonly version: string
  readonly runtime: string
}

const prefix = 'fn-http-h-'
const textType = 'text/plain;charset=utf-8'

type Body = string | ArrayBuffer | Blob | ReadableStream | null

/** Hop-by-hop headers, which belong to the connection between fnd and the runtime. */
const connectionHeaders = new Set([
  'connection',
  'keep-alive',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
])

export function isTrigger(headers: Headers): boolean {
  return headers.get('fn-intent') === 'httprequest' && headers.has('fn-http-request-url')
}

/** The call's W3C trace context, however it was made. */
export function traceContextOf(headers: Headers): TraceHeaders | undefined {
  return traceFrom(name => headers.get(prefix + name) ?? headers.get(name))
}

/** The headers that the caller of a trigger sent, plus the call id, deadline and parameters. */
export function callerHeaders(headers: Headers): Headers {
  const result = new Headers()
  headers.forEach((value, name) => {
    if (name.startsWith(prefix) && name.length > prefix.length) {
      result.append(name.slice(prefix.length), value)
    }
  })
  for (const name of ['content-type', 'fn-call-id', 'fn-deadline']) {
    const value = headers.get(name)
    if (value !== null) result.set(name, value)
  }
  const parameters = headers.get('fnd-params')
  if (parameters === null) result.delete('fnd-params')
  else result.set('fnd-params', parameters)
  return result
}

/** Longer bodies pass piece by piece; a copy of the whole request would hold them in memory. */
const shortBodyBytesMax = 64 * 1024

/**
 * Rebuilds the caller's request. If the trigger is a path prefix or `isMounted` is set, the URL is
 * relative to the mount path; otherwise it is the caller's own.
 */
export function callerRequest(request: Request, invokeUrl: string, isMounted = false): Request {
  const prefix = request.headers.get('fnd-prefix') ?? undefined
  if (!isMounted && prefix === undefined) return requestAt(request, invokeUrl)
  const { headers } = request
  const url = (isTrigger(headers) ? headers.get('fn-http-request-url') : null) ?? invokeUrl
  const below = splitAtMountPath(url, prefix)
  const own = requestAt(request, invokeUrl, url.slice(0, url.indexOf('/', 8)) + below.target)
  if (below.prefix === '') own.headers.delete('x-forwarded-prefix')
  else own.headers.set('x-forwarded-prefix', below.prefix)
  return own
}

function requestAt(request: Request, invokeUrl: string, ownUrl?: string): Request {
  const headers = request.headers
  if (!isTrigger(headers)) {
    const length = headers.get('content-length')
    if (length !== null && Number(length) <= shortBodyBytesMax) {
      return builtins.newRequest(ownUrl ?? invokeUrl, request)
    }
    const { body, signal } = request
    return builtins.newRequest(ownUrl ?? invokeUrl, { method: 'POST', headers, body, signal })
  }
  const method = headers.get('fn-http-method') ?? 'GET'
  const init: RequestInit = { method, headers: callerHeaders(headers), signal: request.signal }
  const isBodiless =
    (method === 'GET' || method === 'HEAD') && headers.get('content-length') === '0'
  if (!isBodiless) init.body = request.body
  const url = ownUrl ?? headers.get('fn-http-request-url') ?? invokeUrl
  const own = builtins.newRequest(url, init)
  // `Request` escapes these in a query, which would break a signature over it.
  return /['"<>]/.test(url) ? Object.defineProperty(own, 'url', { value: url }) : own
}

/** Encodes a function's `Response` in the http-stream contract. */
export function encodeResponse(response: Response, fdk: FdkInfo): Response {
  // Headers are renamed in place where that works: a body that is not touched stays as cheap as
  // the function made it, while a new Response would turn it into a stream.
  if (response.status === 200 && renameInPlace(response.headers)) {
    return addFdkHeaders(response, 200, fdk)
  }
  const headers = new Headers(response.headers)
  renameInPlace(headers)
  const body = response.body
  // Bun sets the type of a text body only when sending it, and by then this one is a stream.
  if (body !== null && !headers.has('content-type')) headers.set('content-type', textType)
  return addFdkHeaders(new Response(body, { status: 200, headers }), response.status, fdk)
}

function addFdkHeaders(response: Response, status: number, fdk: FdkInfo): Response {
  const headers = response.headers
  headers.set('fn-http-status', String(status))
  headers.set('fn-fdk-version', fdk.version)
  headers.set('fn-fdk-runtime', fdk.runtime)
  return response
}

/** False when these headers cannot be changed. */
function renameInPlace(headers: Headers): boolean {
  const names: string[] = []
  headers.forEach((_, name) => {
    if (name !== 'content-type' && name !== 'set-cookie') names.push(name)
  })
  const cookies = headers.getSetCookie()
  const named = connectionOptions(names.includes('connection') ? headers.get('connection') : null)
  try {
    for (const name of names) {
      const value = headers.get(name) ?? ''
      headers.delete(name)
      if (!connectionHeaders.has(name) && !named.includes(name)) headers.set(prefix + name, value)
    }
    // A `Headers` joins equal names with a comma, which would spoil cookies; only Set-Cookie itself
    // is kept apart. So one cookie goes by the contract's name, several by their own.
    const [only] = cookies
    if (cookies.length === 1 && only !== undefined) {
      headers.delete('set-cookie')
      headers.set(`${prefix}set-cookie`, only)
    }
  } catch (cause) {
    if (cause instanceof TypeError) return false
    throw cause
  }
  return true
}

/** Encodes a handler's return value, which need not be a `Response`. */
export function encodeValue(value: unknown, status: number, headers: Headers, fdk: FdkInfo) {
  const response = responseIn(value)
  if (response !== undefined) {
    headers.forEach((text, name) => {
      if (name === 'set-cookie') response.headers.append(name, text)
      else response.headers.set(name, text)
    })
    return encodeResponse(response, fdk)
  }
  const { body, type } = bodyFrom(value)
  if (type !== '' && !headers.has('content-type')) headers.set('content-type', type)
  renameInPlace(headers)
  return addFdkHeaders(new Response(body, { status: 200, headers }), status, fdk)
}

function bodyFrom(value: unknown): { body: Body; type: string } {
  if (value === undefined || value === null) return { body: null, type: '' }
  if (typeof value === 'string') return { body: value, type: textType }
  const bytes = 'application/octet-stream'
  if (value instanceof ArrayBuffer) return { body: value, type: bytes }
  // `Response` takes a view of bytes; the type of `body` need not say so twice.
  if (value instanceof Uint8Array) return { body: value as unknown as ArrayBuffer, type: bytes }
  if (value instanceof Blob) return { body: value, type: value.type || bytes }
  if (value instanceof ReadableStream) return { body: value, type: bytes }
  if (typeof value === 'object' && Symbol.asyncIterator in value) {
    return { body: streamFrom(value as AsyncIterable<unknown>), type: bytes }
  }
  return { body: JSON.stringify(value), type: 'application/json' }
}

function streamFrom(chunks: AsyncIterable<unknown>): ReadableStream {
  const iterator = chunks[Symbol.asyncIterator]()
  return new ReadableStream({
    async pull(controller) {
      let next: IteratorResult<unknown>
      try {
        next = await iterator.next()
      } catch (error) {
        // Once the response has begun, Bun breaks the connection and prints nothing.
        console.error('Error in function:', error)
        throw error
      }
      if (next.done === true) return controller.close()
      const chunk = next.value
      const isBytes = chunk instanceof Uint8Array || typeof chunk === 'string'
      const piece = isBytes ? chunk : `${JSON.stringify(chunk)}\n`
      controller.enqueue(typeof piece === 'string' ? Buffer.from(piece) : piece)
    },
    async cancel() {
      await iterator.return?.()
    },
  })
}

/** An error response in the FDK's format. */
export function encodeError(status: 400 | 502, message: string, detail: string, fdk: FdkInfo) {
  return new Response(JSON.stringify({ message, detail }), {
    status,
    headers: {
      'content-type': 'application/json',
      'fn-fdk-version': fdk.version,
      'fn-fdk-runtime': fdk.runtime,
    },
  })
}

/** JSON as a value, text as a string, all else as bytes; no type means "JSON if it is". */
export async function inputFrom(request: Request): Promise<unknown> {
  const type = (request.headers.get('content-type') ?? '').toLowerCase()
  const isJson = type === '' || type.startsWith('application/json') || type.includes('+json')
  const bytes = new Uint8Array(await request.arrayBuffer())
  const content = isJson || isText(type) ? textOrBytesOf(bytes, type) : bytes
  if (!isJson || typeof content !== 'string') return content
  if (content === '') return undefined
  try {
    return JSON.parse(content)
  } catch (cause) {
    // Fn's FDK hands over the text as it is.
    if (cause instanceof SyntaxError) return content
    throw cause
  }
}

function isText(type: string): boolean {
  return type.startsWith('text/') || type.startsWith('application/x-www-form-urlencoded')
}

/** Types are often wrong: `curl --data-binary` labels every file as a form. */
export function textOrBytesOf<T extends Uint8Array>(bytes: T, type: string): string | T {
  return strictTextOf(bytes, type)?.replace(/^\ufeff/, '') ?? bytes
}
