/** Serves handlers of `Request` and `Response` with `node:http`. Bodies stream both ways. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { builtins } from '#builtins'
import type { Calls } from '../calls.ts'
import type { CallServer } from '../engine.ts'

/** A request's body is read this far ahead of its handler. */
const aheadBytes = 64 * 1024

export function serveCalls(path: string, calls: Calls): CallServer {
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
    const request = requestOf(incoming, outgoing)
    await send(await (calls.refusalOf(request) ?? calls.run(request)), outgoing)
  } catch (error) {
    const response = calls.failure(error)
    // Once the response has begun, only a broken connection shows that it is incomplete.
    if (outgoing.headersSent) outgoing.destroy()
    else await send(response, outgoing)
  }
}

function requestOf(incoming: IncomingMessage, outgoing: ServerResponse): Request {
  const { method = 'GET', url, rawHeaders } = incoming
  const headers = new Headers()
  for (let at = 0; at < rawHeaders.length; at += 2)
    headers.append(rawHeaders[at] ?? '', rawHeaders[at + 1] ?? '')
  const caller = new AbortController()
  outgoing.once('close', () => {
    if (!outgoing.writableFinished) caller.abort()
  })
  const hasBody = Number(headers.get('content-length')) > 0 || headers.has('transfer-encoding')
  const body = hasBody ? bodyOf(incoming, outgoing) : null
  const init = { method, headers, body, signal: caller.signal }
  return builtins.newRequest(`http://${headers.get('host')}${url}`, init)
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

type Reader = ReadableStreamDefaultReader<Uint8Array | string>

async function send({ status, headers, body }: Response, outgoing: ServerResponse): Promise<void> {
  // Node frames the body itself, and a forwarded response describes another connection.
  const passed = [...headers].filter(([name]) => !/^(?:transfer-encoding|trailer)$/.test(name))
  const sendWhole = (content: Uint8Array | string = '') => {
    const isOmitted = outgoing.req.method === 'HEAD' && headers.has('content-length')
    // With a wrong length of the handler's, fnd would wait for bytes that never come.
    const fields =
      isOmitted || status === 204 || status === 304
        ? passed
        : [...passed.filter(isNotLength), ['content-length', String(Buffer.byteLength(content))]]
    outgoing.writeHead(status, fields.flat()).end(content)
  }
  if (body === null) return sendWhole()
  const reader = body.getReader() as Reader
  const cancel = () => void reader.cancel().catch(() => undefined)
  if (outgoing.destroyed) return cancel()
  outgoing.once('close', cancel)
  // A string or a buffer is a stream too. It has ended by the next turn, and then gets a length.
  const nextTurn = new Promise<undefined>(resolve => setImmediate(resolve, undefined))
  let reading = reader.read()
  const first = await Promise.race([reading, nextTurn])
  if (first !== undefined) {
    reading = reader.read()
    if (first.done || (await Promise.race([reading, nextTurn]))?.done) return sendWhole(first.value)
  }
  outgoing.writeHead(status, passed.flat()).flushHeaders()
  if (outgoing.req.method === 'HEAD') return void outgoing.end()
  if (first?.value !== undefined) outgoing.write(first.value)
  for (let next = await reading; !next.done; next = await reader.read()) {
    if (!outgoing.write(next.value)) await drained(outgoing)
  }
  outgoing.end()
}

function isNotLength([name]: readonly string[]): boolean {
  return name !== 'content-length'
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
