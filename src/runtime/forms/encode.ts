/** Turns a handler's result into the response for fnd; see `runtime-protocol.ts`. */

import { builtins } from '#builtins'
import { connectionOptions } from '../../http/headers.ts'
import { escapePrefix, serverHeaders, statusHeader } from '../../http/runtime-protocol.ts'
import { callerPrefix } from '../../http/trigger-request.ts'
import { responseIn } from './responses.ts'

const textType = 'text/plain;charset=utf-8'

const jsonType = 'application/json'
/** Most results are JSON, and a `Response` copies these headers faster than it builds them. */
let jsonInit: ResponseInit | undefined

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

export function encodeResponse(response: Response): Response {
  // The response itself is sent where that works: a body that is not touched stays as cheap as
  // the function made it, while a new Response would turn it into a stream.
  if (response.status === 200 && escapeInPlace(response.headers)) return response
  const headers = new Headers(response.headers)
  const { body, status } = response
  // Bun sets the type of a text body only when sending it, and by then this one is a stream.
  if (body !== null && !headers.has('content-type')) headers.set('content-type', textType)
  return responseOf(body, status, headers)
}

function responseOf(body: Body, status: number, headers: Headers): Response {
  escapeInPlace(headers)
  if (status !== 200) headers.set(statusHeader, String(status))
  return new Response(body, { headers })
}

/** Most responses have no header that needs it. False when these headers cannot be changed. */
function escapeInPlace(headers: Headers): boolean {
  let special: [name: string, value: string][] | undefined
  headers.forEach((value, name) => {
    if (!serverHeaders.has(name) && !connectionHeaders.has(name) && !name.startsWith(escapePrefix))
      return
    special ??= []
    special.push([name, value])
  })
  if (special === undefined) return true
  const named = connectionOptions(headers.get('connection'))
  const isDropped = (name: string) => connectionHeaders.has(name) || named.includes(name)
  try {
    const others = [...headers.keys()].filter(name => named.includes(name) && !isFixed(name))
    for (const name of [...others, ...special.map(([one]) => one)]) headers.delete(name)
    for (const [name, value] of special) {
      if (!isDropped(name)) headers.set(callerPrefix + name, value)
    }
  } catch (cause) {
    if (cause instanceof TypeError) return false
    throw cause
  }
  return true
}

/** A `Connection` header cannot remove these. */
function isFixed(name: string): boolean {
  return name === 'content-type' || name === 'set-cookie'
}

/** The handler's own headers of a response that was encoded with this status; else undefined. */
export function headersIfStatus({ headers }: Response, status: number): Headers | undefined {
  if (headers.get(statusHeader) !== String(status)) return undefined
  const own = new Headers()
  headers.forEach((value, name) => {
    const isEscaped = name.startsWith(callerPrefix)
    if (name !== statusHeader) own.append(isEscaped ? name.slice(callerPrefix.length) : name, value)
  })
  return own
}

/** Encodes a handler's return value, which need not be a `Response`. It may change `headers`. */
export function encodeValue(value: unknown, status = 200, headers?: Headers): Response {
  const response = responseIn(value)
  if (response !== undefined) {
    headers?.forEach((text, name) => {
      if (name === 'set-cookie') response.headers.append(name, text)
      else response.headers.set(name, text)
    })
    return encodeResponse(response)
  }
  const { body, type } = bodyFrom(value)
  if (headers === undefined && status === 200 && type === jsonType && typeof body === 'string') {
    jsonInit ??= { headers: new Headers({ 'content-type': jsonType }) }
    return builtins.finalResponse(body, jsonInit)
  }
  const own = headers ?? new Headers()
  if (type !== '' && !own.has('content-type')) own.set('content-type', type)
  return responseOf(body, status, own)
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
  return { body: JSON.stringify(value), type: jsonType }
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

/** An error response in the FDK's format. Its header tells it from an app's own 502. */
export function encodeError(status: 400 | 502, message: string, detail: string): Response {
  return Response.json({ message, detail }, { status, headers: { 'fn-fdk-version': 'fnd' } })
}
