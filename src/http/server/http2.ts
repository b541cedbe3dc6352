/** HTTP/2 through `node:http2`. Heads pass the same parser as those of HTTP/1.1. */
import {
  constants,
  createServer,
  type IncomingHttpHeaders,
  type ServerHttp2Session,
  type ServerHttp2Stream,
} from 'node:http2'
import { finished } from 'node:stream/promises'
import type { TLSSocket } from 'node:tls'
import { isHopByHop } from '../headers.ts'
import { isExpected } from '../relay.ts'
import { type Connection, dispatch, type ServerContext, sweepMs } from './connections.ts'
import { ServerRequest } from './request.ts'
import { type InterimSender, RequestBody } from './request-body.ts'
import { parseRequestHead, type RequestErrorKind, type RequestHead } from './request-head.ts'
import {
  cancel,
  hasNoBody,
  pairsOf,
  pump,
  type RawResponse,
  requestErrorResponse,
} from './response.ts'
import { lingerMs } from './transport.ts'

const windowBytes = 256 * 1024
const options = {
  settings: { maxConcurrentStreams: 128, initialWindowSize: windowBytes },
  maxHeaderListPairs: 256,
  // In MB. Unsent responses count, and all streams may have a piece waiting.
  maxSessionMemory: 128,
}

export function serveHttp2(server: ServerContext, socket: TLSSocket, address: string): void {
  createServer(options)
    .on('session', session => new Http2Connection(server, session, address))
    .emit('connection', socket)
}

class Http2Connection implements Connection {
  readonly #server: ServerContext
  readonly #session: ServerHttp2Session
  readonly #address: string
  readonly #requests = new Set<ServerRequest>()
  #inactiveMs = 0
  #unusedMs = 0

  constructor(server: ServerContext, session: ServerHttp2Session, address: string) {
    this.#server = server
    this.#session = session
    this.#address = address
    server.connections.add(this)
    // With a larger window than a stream's, Bun stops sending window updates for streams.
    session.setLocalWindowSize(windowBytes)
    session.on('close', () => server.connections.delete(this))
    session.on('error', () => session.destroy())
    session.on('stream', (stream, fields, flags) => {
      this.#accept(stream, fields, (flags & constants.NGHTTP2_FLAG_END_STREAM) === 0)
    })
  }

  get isBusy(): boolean {
    return this.#requests.size > 0
  }

  sweep(): void {
    const { idleMs, keepAliveMs = 0 } = this.#server
    this.#unusedMs = this.isBusy ? 0 : this.#unusedMs + sweepMs
    if (keepAliveMs > 0 && this.#unusedMs > keepAliveMs) {
      if (this.#unusedMs > keepAliveMs + lingerMs) this.destroy()
      else this.goAway()
    }
    if (idleMs === 0 || this.#requests.values().some(request => request.isHeld)) return
    if (this.#inactiveMs >= idleMs) this.destroy()
    this.#inactiveMs += sweepMs
  }

  goAway(): void {
    this.#session.close()
  }

  destroy(): void {
    this.#session.destroy()
  }

  #accept(stream: ServerHttp2Stream, fields: IncomingHttpHeaders, hasBody: boolean): void {
    this.#inactiveMs = 0
    this.#unusedMs = 0
    // A reset shows as `close`.
    stream.on('error', () => undefined)
    const head = headOf(fields, hasBody, this.#server.headBytesMax)
    if (typeof head === 'string') {
      const refusal = requestErrorResponse(head)
      stream.resume().respond(fieldsOf(refusal, refusal.length))
      return void stream.end(refusal.body)
    }
    const body = head.framing === 0 ? undefined : this.#receive(stream, head.framing)
    const interim = new StreamInterim(stream)
    if (body === undefined) stream.resume()
    else if (fields.expect?.toLowerCase() === '100-continue') body.deferContinue(interim)
    const request = new ServerRequest(head, this.#address, body, interim)
    this.#requests.add(request)
    let hasResponded = false
    stream.on('close', () => {
      this.#requests.delete(request)
      body?.drop()
      if (!hasResponded) request.abort()
    })
    const send = async (response: RawResponse) => {
      if (response.status < 300) body?.sendContinue()
      const isEarly = body !== undefined && head.framing !== 'chunked' && !stream.readableEnded
      if (isEarly && response.status < 300 && response.body instanceof Uint8Array) {
        await skipUpload(stream, body)
      }
      try {
        hasResponded =
          !stream.destroyed && !stream.closed && (await this.#send(stream, request, response))
      } catch (error) {
        if (!isExpected(error)) this.#server.onError(error)
      }
      body?.drop()
      cancel(response.body)
      if (this.#server.isShedding?.()) this.goAway()
      if (!hasResponded) stream.destroy(new Error('the response was aborted'))
    }
    dispatch(this.#server, request, response => void send(response), stream)
  }

  #receive(stream: ServerHttp2Stream, framing: RequestHead['framing']): RequestBody {
    const isUnsized = framing === 'chunked'
    const body = new RequestBody(isUnsized ? Number.POSITIVE_INFINITY : framing, stream)
    stream.on('data', (bytes: Buffer) => {
      this.#inactiveMs = 0
      body.feed(Buffer.from(bytes))
    })
    stream.on('end', () => (isUnsized && !stream.aborted ? body.complete() : body.drop()))
    return body
  }

  /** False if the body was truncated. */
  async #send(stream: ServerHttp2Stream, request: ServerRequest, response: RawResponse) {
    const { status, body, length } = response
    this.#inactiveMs = 0
    if (hasNoBody(status) || status === 205 || request.method === 'HEAD') {
      stream.respond(fieldsOf(response, hasNoBody(status) ? undefined : length), {
        endStream: true,
      })
    } else if (body instanceof Uint8Array) {
      stream.respond(fieldsOf(response, body.length))
      stream.end(body)
    } else {
      stream.respond(fieldsOf(response, length))
      const write = (piece: Uint8Array) => {
        this.#inactiveMs = 0
        return new Promise<void>(resolve => stream.write(piece, () => resolve()))
      }
      if (!(await pump(body, response, request.signal, write))) return false
      stream.end()
    }
    return true
  }
}

class StreamInterim implements InterimSender {
  readonly #stream: ServerHttp2Stream

  constructor(stream: ServerHttp2Stream) {
    this.#stream = stream
  }

  get peerPort(): number | undefined {
    return this.#stream.session?.socket?.remotePort
  }

  sendInterim(status: 100 | 103, lines: string): void {
    const stream = this.#stream
    if (stream.destroyed || stream.closed || stream.headersSent) return
    stream.additionalHeaders(fieldsOf({ status, lines }, undefined))
  }
}

/** curl 7 hangs if a success arrives before its upload has finished, and fails on a reset. */
async function skipUpload(stream: ServerHttp2Stream, body: RequestBody): Promise<void> {
  body.drop()
  const signal = AbortSignal.timeout(lingerMs)
  await finished(stream, { writable: false, signal }).catch(() => undefined)
}

function headOf(
  fields: IncomingHttpHeaders,
  hasBody: boolean,
  bytesMax: number,
): RequestHead | RequestErrorKind {
  const host = fields[':authority'] ?? fields.host ?? ''
  const lines = [`${fields[':method']} ${fields[':path']} HTTP/1.1`, `host: ${host}`]
  for (const [name, values = []] of Object.entries(fields)) {
    if (name[0] === ':' || name === 'host' || (isHopByHop(name) && name !== 'te')) continue
    for (const value of [values].flat()) lines.push(`${name}: ${value}`)
  }
  if (hasBody && fields['content-length'] === undefined) lines.push('transfer-encoding: chunked')
  if (lines.some(line => line.includes('\n'))) return 'header'
  const text = `${lines.join('\r\n')}\r\n`
  return text.length > bytesMax ? 'size' : parseRequestHead(text, 'https')
}

function fieldsOf(
  { status, lines }: Pick<RawResponse, 'status' | 'lines'>,
  length: number | undefined,
) {
  // `Headers` joins repeated fields, some of which `node:http2` would throw at.
  const fields = new Headers(pairsOf(lines))
  fields.delete('http2-settings')
  if (length !== undefined) fields.set('content-length', String(length))
  return { ':status': status, ...fields.toJSON() }
}
