/** Serves handlers of `Request` and `Response` with `node:http`. Bodies stream both ways. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { isShortLength } from '../call.ts'
import type { Calls } from '../calls.ts'
import type { CallServer } from '../engine.ts'
import { deferredRequest } from './requests.ts'
import { deferTextBodies, unreadTextOf } from './text-responses.ts'

/** The function's code may replace the globals. */
const { AbortController, Headers } = globalThis

/** A request's body is read this far ahead of its handler. */
const aheadBytes = 64 * 1024

export function serveCalls(path: string, calls: Calls): CallServer {
  deferTextBodies()
  // fnd enforces the timeouts, and closes idle connections.
  const options = { requestTimeout: 0, headersTimeout: 0, keepAliveTimeout: 0 }
  const server = createServer(options, (incoming, outgoing) => {
    const callId = String(incoming.headers['fn-call-id'] ?? '')
    calls.ids.run(callId, serveCall, calls, incoming, outgoing)
  })
  server.on('connection', socket => socket.unref()).listen(path)
  return {
    ref: () => server.ref(),
    unref: () => server.unref(),
    stop: isForced =>
      new Promise(resolve => {
        server.close(resolve)
        if (isForced) server.closeAllConnections()
      }),
  }
}

async function serveCall(
  calls: Calls,
  incoming: IncomingMessage,
  outgoing: ServerResponse,
): Promise<void> {
  try {
    const length = Number(incoming.headers['content-length'])
    const whole = isShortLength(length) ? await readWhole(incoming, length) : undefined
    const request = requestOf(incoming, outgoing, whole)
    await send(await (calls.refusalOf(request) ?? calls.run(request)), outgoing)
  } catch (error) {
    const response = calls.failure(error)
    // Once the response has begun, only a broken connection shows that it is incomplete.
    if (outgoing.headersSent) outgoing.destroy()
    else await send(response, outgoing)
  }
}

/** fnd sends a short body in one write with its head, so the handler does not start later. */
function readWhole(incoming: IncomingMessage, length: number): Promise<Uint8Array> {
  return new Promise(resolve => {
    const pieces: Buffer[] = []
    let bytes = 0
    incoming.on('data', (piece: Buffer) => {
      bytes += piece.length
      pieces.push(piece)
      if (bytes === length) resolve(pieces.length === 1 ? piece : Buffer.concat(pieces))
    })
  })
}

function requestOf(
  incoming: IncomingMessage,
  outgoing: ServerResponse,
  whole: Uint8Array | undefined,
): Request {
  const { method = 'GET', url, rawHeaders, headers: fields } = incoming
  const hasBody = Number(fields['content-length']) > 0 || 'transfer-encoding' in fields
  const body = whole ?? (hasBody ? bodyOf(incoming, outgoing) : null)
  const headers = new Headers()
  for (let at = 0; at < rawHeaders.length; at += 2)
    headers.append(rawHeaders[at] ?? '', rawHeaders[at + 1] ?? '')
  let signal: AbortSignal | undefined
  const signalOf = (): AbortSignal => {
    signal ??= callerSignalOf(outgoing)
    return signal
  }
  return deferredRequest({ url: `http://${fields.host}${url}`, method, headers, body, signalOf })
}

/** It is aborted when the caller leaves before the end of the response. */
function callerSignalOf(outgoing: ServerResponse): AbortSignal {
  const caller = new AbortController()
  const check = (): void => {
    if (!outgoing.writableFinished) caller.abort()
  }
  if (outgoing.closed) check()
  else outgoing.once('close', check)
  return caller.signal
}

function bodyOf(incoming: IncomingMessage, outgoing: ServerResponse): ReadableStream<Uint8Array> {
  let isOpen = true
  // The connection takes its next call only after this body, so the rest is read and dropped.
  const discardRest = () => {
    isOpen = false
    incoming.resume()
  }
  const source: Bun.UnderlyingSource<Uint8Array> = {
    start(controller) {
      const fail = (error: Error) => {
        if (isOpen) controller.error(error)
        discardRest()
      }
      incoming.on('data', (chunk: Buffer) => {
        if (isOpen) controller.enqueue(chunk)
        if (isOpen && (controller.desiredSize ?? 0) <= 0) incoming.pause()
      })
      incoming.once('end', () => isOpen && controller.close())
      incoming.once('error', fail)
      outgoing.once('close', () => {
        if (!incoming.complete) fail(new Error('The call ended before its body was read'))
      })
    },
    pull: () => void incoming.resume(),
    cancel: discardRest,
  }
  return new ReadableStream(source, new ByteLengthQueuingStrategy({ highWaterMark: aheadBytes }))
}

type Piece = Uint8Array | string
type Reader = ReadableStreamDefaultReader<Piece>

async function send(response: Response, outgoing: ServerResponse): Promise<void> {
  const text = unreadTextOf(response)
  if (text !== undefined || response.body === null) return sendWhole(response, outgoing, text)
  const { status, headers, body } = response
  const reader = body.getReader() as Reader
  const cancel = () => void reader.cancel().catch(() => undefined)
  if (outgoing.destroyed) return cancel()
  const { first, reading } = await readStart(reader)
  if (reading === undefined) return sendWhole(response, outgoing, first)
  outgoing.once('close', cancel)
  if (outgoing.destroyed) return cancel()
  outgoing.writeHead(status, fieldsOf(headers, true)).flushHeaders()
  if (outgoing.req.method === 'HEAD') return void outgoing.end()
  if (first !== undefined) outgoing.write(first)
  for (let next = await reading; !next.done; next = await reader.read()) {
    if (!outgoing.write(next.value)) await drained(outgoing)
  }
  outgoing.end()
}

interface Start {
  readonly first: Piece | undefined
  /** The next read. Undefined if `first` is the whole body. */
  readonly reading?: ReturnType<Reader['read']>
}

/** A string or a buffer is a stream too. It has ended by the next turn, and then gets a length. */
function readStart(reader: Reader): Promise<Start> {
  return new Promise((resolve, reject) => {
    let first: Piece | undefined
    let reading = reader.read()
    let isLate = false
    const nextTurn = setImmediate(() => {
      isLate = true
      resolve({ first, reading })
    })
    const take = ({ done, value }: Awaited<typeof reading>): void => {
      if (isLate) return
      if (done) {
        clearImmediate(nextTurn)
        resolve({ first })
      } else if (first === undefined) {
        first = value
        reading = reader.read()
        reading.then(take, reject)
      } else resolve({ first, reading })
    }
    reading.then(take, reject)
  })
}

function sendWhole(
  { status, headers }: Response,
  outgoing: ServerResponse,
  content: Piece = '',
): void {
  const isOmitted = outgoing.req.method === 'HEAD' && headers.has('content-length')
  // With a wrong length of the handler's, fnd would wait for bytes that never come.
  const keepsLength = isOmitted || status === 204 || status === 304
  const fields = fieldsOf(headers, keepsLength)
  if (!keepsLength) fields.push('content-length', String(Buffer.byteLength(content)))
  outgoing.writeHead(status, fields).end(content)
}

/** Node frames the body itself, and a forwarded response describes another connection. */
function fieldsOf(headers: Headers, keepsLength: boolean): string[] {
  const fields: string[] = []
  for (const [name, value] of headers) {
    if (name === 'transfer-encoding' || name === 'trailer') continue
    if (keepsLength || name !== 'content-length') fields.push(name, value)
  }
  return fields
}

function drained(outgoing: ServerResponse): Promise<void> {
  return new Promise(resolve => {
    if (outgoing.destroyed) return resolve()
    const done = () => {
      outgoing.off('drain', done).off('close', done)
      resolve()
    }
    outgoing.on('drain', done).on('close', done)
  })
}
