/** A response as the server sends it, and its conversion from and to the web's `Response`. */
import { Claim, type Holder } from '../../base/buffers.ts'
import { isEventStream } from '../content.ts'
import { isHopByHop } from '../headers.ts'
import { readAheadOf } from '../read-ahead.ts'
import { free } from '../relay.ts'
import type { ServerRequest } from './request.ts'
import { type RequestErrorKind, requestErrors } from './request-head.ts'
import type { Receiver, Transport } from './transport.ts'

export interface RawResponse {
  readonly status: number
  /** Valid header lines in Latin-1, each with its `\r\n`; no framing headers, and no `Date`. */
  readonly lines: string
  readonly body: Uint8Array | ReadableStream<Uint8Array>
  /** The length of a stream, if known; for HEAD, of the body that is left out. */
  readonly length: number | undefined
  /** The pieces of the stream own their memory, which is freed when they are sent. */
  readonly ownsPieces?: boolean
  /** The stream charges its pieces to the budget of buffers itself. */
  readonly isCharged?: boolean | undefined
  /** Is freed once a whole body has been sent. */
  readonly memory?: Uint8Array | undefined
  /** Takes over the connection after a 101. */
  readonly upgrade?: (transport: Transport) => Receiver
}

export type AnyResponse = RawResponse | Response
export type Handler = (request: ServerRequest) => AnyResponse | Promise<AnyResponse>

export const noBytes = new Uint8Array()

export function hasNoBody(status: number): boolean {
  return status < 200 || status === 204 || status === 304
}

export function pairsOf(lines: string): [string, string][] {
  return Array.from(lines.matchAll(/([^:]+): (.*)\r\n/g), ([, name = '', text = '']) => [
    name,
    text,
  ])
}

export function requestErrorResponse(kind: RequestErrorKind): RawResponse {
  const [status, message] = requestErrors[kind]
  const body = Buffer.from(JSON.stringify({ message }))
  return { status, lines: 'content-type: application/json\r\n', body, length: body.length }
}

/** Links a `Response` to its raw source, so that its body need not be read as a stream. */
const source = Symbol('source')
type Marked = Response & { [source]?: RawResponse }

export function textResponse(text: string, init: { status: number; headers: Headers }): Response {
  const response: Marked = new Response(text, init)
  const body = Buffer.from(text)
  response[source] = { status: init.status, lines: '', body, length: body.length }
  return response
}

export function toWebResponse(raw: AnyResponse): Response {
  if (raw instanceof Response) return raw
  const { status, lines, body } = raw
  const init = { status, headers: pairsOf(lines) }
  const response: Marked = new Response(body === noBytes ? null : (body as Bun.BodyInit), init)
  response[source] = raw
  return response
}

export async function toRawResponse(response: AnyResponse): Promise<RawResponse> {
  if (!(response instanceof Response)) return response
  const { status, headers } = response
  const original = (response as Marked)[source]
  const spelled = spellingOf(original?.lines ?? '')
  let lines = ''
  headers.forEach((value, name) => {
    if (name === 'content-length' || name === 'date' || isHopByHop(name)) return
    lines += `${spelled(name)}: ${value}\r\n`
  })
  if (original !== undefined) return { ...original, lines }
  const body = response.body === null ? noBytes : await wholeIfReady(response.body)
  const known = headers.get('content-length') ?? ('length' in body ? body.length : undefined)
  return { status, lines, body, length: known === undefined ? undefined : Number(known) }
}

/** `Headers` loses the case of names, which scripts rely on. Uses that in `lines`, or else Fn's. */
function spellingOf(lines: string): (name: string) => string {
  const lower = `\n${lines.toLowerCase()}`
  return name => {
    const at = lower.indexOf(`\n${name}:`)
    if (at !== -1) return lines.slice(at, at + name.length)
    return capitalise(name)
  }
}

const capitals = new Map<string, string>()
const capitalsMax = 256

function capitalise(name: string): string {
  let known = capitals.get(name)
  if (known === undefined) {
    known = name.replace(/\b[a-z]/g, letter => letter.toUpperCase())
    if (capitals.size < capitalsMax) capitals.set(name, known)
  }
  return known
}

const readyBytesMax = 16 * 1024 * 1024

/** A `Response` hides whether it holds text or a stream; text can be read without waiting. */
async function wholeIfReady(body: ReadableStream<Uint8Array>): Promise<RawResponse['body']> {
  const reader = body.getReader()
  const nextTurn = new Promise<undefined>(resolve => setImmediate(resolve, undefined))
  const ready: Uint8Array[] = []
  let next = reader.read()
  for (let bytes = 0; bytes < readyBytesMax; next = reader.read()) {
    const part = await Promise.race([next, nextTurn])
    if (part === undefined) break
    if (part.done) return Buffer.concat(ready)
    ready.push(part.value)
    bytes += part.value.length
  }
  // A failure shows when this read is awaited, not as an unhandled rejection.
  next.catch(() => undefined)
  const pendingReads = [next]
  return new ReadableStream<Uint8Array>({
    start: sink => sink.enqueue(Buffer.concat(ready.splice(0))),
    pull: async sink => {
      const part = await (pendingReads.pop() ?? reader.read())
      if (part.done) sink.close()
      else sink.enqueue(part.value)
    },
    cancel: reason => reader.cancel(reason),
  })
}

/** Cancels a body that will not be sent, and ignores its errors. */
export function cancel(body: Uint8Array | { cancel(): Promise<void> }): void {
  if ('cancel' in body) body.cancel().catch(() => undefined)
}

/** Shorter bodies without memory of their own are the cached files of static sites. */
const sharedBytesMax = 256 * 1024

/** The memory that a whole body takes for this response alone. */
export function ownBytesOf({ body, memory }: RawResponse): number {
  const bytes = body instanceof Uint8Array ? body.length : 0
  return memory !== undefined || bytes > sharedBytesMax ? bytes : 0
}

/** Sends a streamed body at the pace of `send`. False if it was aborted or had the wrong length. */
export async function pump(
  body: ReadableStream<Uint8Array>,
  { lines, length, ownsPieces, isCharged }: RawResponse,
  request: ServerRequest,
  holder: Holder,
  send: (piece: Uint8Array) => Promise<void> | undefined,
): Promise<boolean> {
  const reader = body.getReader()
  const { signal, method } = request
  const readAhead = readAheadOf(body)
  if (!isCharged) readAhead.chargeTo(new Claim(holder, request.appId))
  const end = () => {
    readAhead.setSending(0)
    cancel(reader)
  }
  signal.addEventListener('abort', end)
  if (length === undefined && isEventStream(method, /^content-type: (.*)/im.exec(lines)?.[1])) {
    request.isEndless = true
    request.endEventStream = end
  }
  let bytes = 0
  while (!signal.aborted) {
    const { done, value } = await reader.read()
    if (done) return !signal.aborted && (length === undefined || bytes === length)
    bytes += value.length
    if (length !== undefined && bytes > length) break
    const sending = value.length > 0 ? send(value) : undefined
    if (sending !== undefined && !signal.aborted) readAhead.setSending(value.length)
    await sending
    readAhead.setSending(0)
    if (ownsPieces === true && !signal.aborted) free(value)
  }
  cancel(reader)
  return false
}
