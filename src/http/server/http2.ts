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
import { RequestBody } from './request-body.ts'
import { parseRequestHead, type RequestFault, type RequestHead } from './request-head.ts'
import { cancel, hasNoBody, pairsOf, pump, type RawResponse, refusalOf } from './response.ts'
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
  #silentMs = 0

  constructor(server: ServerContext, session: ServerHttp2Session, address: string) {
    this.#server = server
    this.#session = session
    this.#address = address
    server.connections.add(this)
    // No more than the window of a stream: Bun stops renewing that of streams otherwise.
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
    const { idleMs } = this.#server
    if (idleMs === 0 || this.#requests.values().some(request => request.isHeld)) return
    if (this.#silentMs >= idleMs) this.destroy()
    this.#silentMs += sweepMs
  }

  goAway(): void {
    this.#session.close()
  }

  destroy(): void {
    this.#session.destroy()
  }

  #accept(stream: ServerHttp2Stream, fields: IncomingHttpHeaders, hasBody: boolean): void {
    this.#silentMs = 0
    // A reset shows as `close`.
    stream.on('error', () => undefined)
    const head = headOf(fields, hasBody, this.#server.headBytesMax)
    if (typeof head === 'string') {
      const refusal = refusalOf(head)
      stream.resume().respond(fieldsOf(refusal, refusal.length))
      return void stream.end(refusal.body)
    }
    const body = head.framing === 0 ? undefined : this.#receive(stream, head.framing)
    if (body === undefined) stream.resume()
    else if (fields.expect?.toLowerCase() === '100-continue') {
      stream.additionalHeaders({ ':status': 100 })
    }
    const request = new ServerRequest(head, this.#address, body)
    this.#requests.add(request)
    let isAnswered = false
    stream.on('close', () => {
      this.#requests.delete(request)
      body?.drop()
      if (!isAnswered) request.abort()
    })
    const send = async (response: RawResponse) => {
      const isEarly = body !== undefined && head.framing !== 'chunked' && !stream.readableEnded
      if (isEarly && response.status < 300 && response.body instanceof Uint8Array) {
        await skipUpload(stream, body)
      }
      try {
        isAnswered =
          !stream.destroyed && !stream.closed && (await this.#send(stream, request, response))
      } catch (error) {
        if (!isExpected(error)) this.#server.onError(error)
      }
      body?.drop()
      cancel(response.body)
      if (!isAnswered) stream.destroy(new Error('the response broke off'))
    }
    dispatch(this.#server, request, response => void send(response))
  }

  #receive(stream: ServerHttp2Stream, framing: RequestHead['framing']): RequestBody {
    const isUnsized = framing === 'chunked'
    const body = new RequestBody(isUnsized ? Number.POSITIVE_INFINITY : framing, stream)
    stream.on('data', (bytes: Buffer) => {
      this.#silentMs = 0
      body.feed(Buffer.from(bytes))
    })
    stream.on('end', () => (isUnsized && !stream.aborted ? body.complete() : body.drop()))
    return body
  }

  /** False when the body broke off. */
  async #send(stream: ServerHttp2Stream, request: ServerRequest, response: RawResponse) {
    const { status, body, length } = response
    this.#silentMs = 0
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
        this.#silentMs = 0
        return new Promise<void>(resolve => stream.write(piece, () => resolve()))
      }
      if (!(await pump(body, response, request.signal, write))) return false
      stream.end()
    }
    return true
  }
}

/** curl 7 hangs when a success comes before its upload has ended, and fails at a reset. */
async function skipUpload(stream: ServerHttp2Stream, body: RequestBody): Promise<void> {
  body.drop()
  const signal = AbortSignal.timeout(lingerMs)
  await finished(stream, { writable: false, signal }).catch(() => undefined)
}

function headOf(
  fields: IncomingHttpHeaders,
  hasBody: boolean,
  bytesMax: number,
): RequestHead | RequestFault {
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

function fieldsOf({ status, lines }: RawResponse, length: number | undefined) {
  // `Headers` joins repeated fields, some of which `node:http2` would throw at.
  const fields = new Headers(pairsOf(lines))
  fields.delete('http2-settings')
  if (length !== undefined) fields.set('content-length', String(length))
  return { ':status': status, ...fields.toJSON() }
}
