/** One HTTP/1.x connection of a client. Pipelined requests are served one after the other. */

import { Claim, type Holder } from '../../base/buffers.ts'
import { free, isExpected } from '../relay.ts'
import { headEnd } from '../wire.ts'
import { writeNow, writeSoon } from '../write-batch.ts'
import {
  type Connection,
  dispatch,
  guard,
  headMsMax,
  type ServerContext,
  stallMsMaxOf,
  sweepMs,
} from './connections.ts'
import { ServerRequest } from './request.ts'
import { type InterimSender, RequestBody } from './request-body.ts'
import {
  isInvalidPrefix,
  parseRequestHead,
  type RequestErrorKind,
  type Scheme,
} from './request-head.ts'
import {
  cancel,
  hasNoBody,
  ownBytesOf,
  pump,
  type RawResponse,
  requestErrorResponse,
} from './response.ts'
import { statusAndDate } from './status-line.ts'
import type { Receiver, Transport } from './transport.ts'

const nothing: Buffer = Buffer.alloc(0)
/** Every response begins with these bytes, whatever its status. */
const probe = 'HTTP/1.1 '
/** The rest of a body after an early response gets as much time as a head. */
const leftoverMsMax = headMsMax
/** How long a response may pause if its client has half-closed and cannot be probed. */
const halfClosedMsMax = 1000

const proxyHeaders = ['x-forwarded-for', 'x-forwarded-proto', 'x-real-ip', 'forwarded', 'via']

/** The progress of the response to the current request. */
type Phase = 'idle' | 'awaited' | 'probed' | 'chunked' | 'unframed' | 'sent' | 'over'

export class Http1Connection implements Connection, Receiver, InterimSender, Holder {
  readonly #server: ServerContext
  readonly #transport: Transport
  readonly #address: string
  readonly #scheme: Scheme
  #phase: Phase = 'idle'
  /** Received and not yet parsed; its first `#scanned` bytes hold no end of a head. */
  #input = nothing
  #scanned = 0
  #request: ServerRequest | undefined
  /** Set until the last byte of the request's body has arrived. */
  #body: RequestBody | undefined
  /** A whole response that waits for the end of the turn. */
  #pending: RawResponse | undefined
  /** For a whole response that the client has not taken. */
  #claim: Claim | undefined
  #upgraded: Receiver | undefined
  #isUsed = false
  #isHttp10 = false
  #isKeepAlive = false
  #hasClientEnded = false
  #mayBeDisconnected = false
  #progress = -1
  #inactiveMs = 0
  #leftoverMs = 0

  constructor(server: ServerContext, transport: Transport, address: string, scheme: Scheme) {
    this.#server = server
    this.#transport = transport
    this.#address = address
    this.#scheme = scheme
    transport.receiver = this
    server.connections.add(this)
    server.onConnection?.()
  }

  get isBusy(): boolean {
    return this.#request !== undefined
  }

  get isNew(): boolean {
    return !this.#isUsed && this.#inactiveMs < 2 * sweepMs
  }

  get peerPort(): number | undefined {
    return this.#transport.peerPort
  }

  sending(): ServerRequest[] {
    return this.#request !== undefined && !this.#isUnanswered ? [this.#request] : []
  }

  unanswered(): ServerRequest[] {
    return this.#request !== undefined && this.#isUnanswered ? [this.#request] : []
  }

  get #isUnanswered(): boolean {
    return this.#phase === 'awaited' || this.#phase === 'probed'
  }

  data(bytes: Buffer): void {
    if (this.#upgraded !== undefined) return this.#upgraded.data(bytes)
    if (this.#body !== undefined) this.#feed(this.#body, bytes)
    else this.#input = this.#input.length === 0 ? bytes : Buffer.concat([this.#input, bytes])
    if (this.#phase === 'idle') this.#readHead()
    else this.#holdPipeline()
  }

  /**
   * A client that half-closes and one that has disconnected both send FIN, but only the second
   * resets the connection when it gets data. So bytes that any response needs are sent early.
   */
  ended(): void {
    writeNow(this)
    if (this.#upgraded !== undefined) return this.#upgraded.ended()
    this.#hasClientEnded = true
    if (this.#body !== undefined) this.#close()
    // Pipelined requests may still be waiting.
    else if (this.#phase === 'idle') this.#readHead()
    else if (this.#phase === 'awaited') {
      this.#phase = 'probed'
      this.#transport.write(probe)
    } else if (this.#phase === 'unframed') this.#mayBeDisconnected = true
    // The size of the next chunk gets a leading zero.
    else if (this.#phase === 'chunked') this.#transport.write('0')
  }

  closed(): void {
    this.#server.connections.delete(this)
    this.#abort()
    this.#upgraded?.closed()
  }

  destroy(): void {
    writeNow(this)
    // A reset would discard what the kernel has not delivered yet.
    if (this.isBusy || this.#transport.drained() !== undefined) this.#transport.destroy()
    else this.#close()
  }

  shed(): void {
    this.#request?.release(true)
    if (this.#phase === 'awaited') return this.#refuse('memory')
    this.#abort()
    this.#transport.destroy()
  }

  sweep(): void {
    if (this.#upgraded !== undefined) return
    const { progress } = this.#transport
    this.#inactiveMs = progress === this.#progress ? this.#inactiveMs + sweepMs : 0
    this.#progress = progress
    const hasLeftover = !this.isBusy && (this.#input.length > 0 || this.#body !== undefined)
    if (hasLeftover) this.#leftoverMs += sweepMs
    const { keepAliveMs = 0 } = this.#server
    const hasUnsent = this.#transport.drained() !== undefined
    const idleMs = this.#server.idleMs || (hasUnsent ? stallMsMaxOf(this.#server) : 0)
    const isUnused = keepAliveMs > 0 && this.#inactiveMs >= keepAliveMs && !this.isBusy
    const isIdle = idleMs > 0 && this.#inactiveMs >= idleMs && this.#request?.isHeld !== true
    const isGone = this.#mayBeDisconnected && this.#inactiveMs >= halfClosedMsMax && !hasUnsent
    if (!isIdle && !isUnused && !isGone && this.#leftoverMs <= leftoverMsMax) return
    if (this.#phase === 'idle' && this.#input.length > 0) this.#refuse('slow')
    else this.destroy()
  }

  sendInterim(status: 100 | 103, lines: string): void {
    if (this.#phase !== 'awaited' || this.#isHttp10) return
    if (status === 100) return this.#transport.write('HTTP/1.1 100 Continue\r\n\r\n')
    // Some proxies, such as nginx before 1.29, take a 103 for the final response.
    const isProxied = proxyHeaders.some(name => this.#request?.headers.has(name))
    if (!isProxied) this.#transport.write(`HTTP/1.1 103 Early Hints\r\n${lines}\r\n`)
  }

  #readHead(): void {
    let blank = 0
    // Old clients send a line end after a body (RFC 9112 §2.2).
    while (this.#input[blank] === 13 && this.#input[blank + 1] === 10) blank += 2
    if (blank > 0) this.#input = this.#input.subarray(blank)
    const input = this.#input
    const end = headEnd(input, this.#scanned)
    const { headBytesMax } = this.#server
    if ((end === -1 ? input.length : end) > headBytesMax) {
      return this.#refuse(input.subarray(0, headBytesMax).includes('\n') ? 'size' : 'long')
    }
    if (end === -1) return this.#awaitHead()
    this.#scanned = 0
    this.#leftoverMs = 0
    const head = parseRequestHead(input.toString('latin1', 0, end - 2), this.#scheme)
    if (typeof head === 'string') return this.#refuse(head)
    this.#isHttp10 = head.isHttp10
    this.#isKeepAlive = head.isKeepAlive
    const body =
      head.framing === 0 ? undefined : new RequestBody(head.framing, this.#transport, this)
    const request = new ServerRequest(head, this.#address, body, this)
    this.#request = request
    this.#isUsed = true
    this.#phase = 'awaited'
    this.#input = end === input.length ? nothing : input.subarray(end)
    if (body !== undefined) {
      const waits = !head.isHttp10 && head.headers.get('expect')?.toLowerCase() === '100-continue'
      if (waits) body.deferContinue(this)
      this.#feed(body, this.#input)
    }
    this.#holdPipeline()
    if (this.#hasClientEnded) this.ended()
    if (this.#request === request) dispatch(this.#server, request, this)
  }

  #holdPipeline(): void {
    if (this.#input.length > this.#server.headBytesMax) this.#transport.pause()
  }

  #awaitHead(): void {
    const input = this.#input
    if (input.length > 0 && isInvalidPrefix(input.toString('latin1', this.#scanned))) {
      return this.#refuse('syntax')
    }
    this.#scanned = Math.max(0, input.length - 3)
    if (this.#hasClientEnded) this.#close()
    else this.#transport.resume()
  }

  #feed(body: RequestBody, bytes: Buffer): void {
    const rest = body.feed(bytes)
    this.#body = typeof rest === 'string' ? body : undefined
    this.#input = typeof rest === 'string' ? nothing : rest
    if (rest !== 'more') this.#leftoverMs = 0
    if (rest !== 'bad') return
    if (this.#phase === 'awaited') this.#refuse('chunk')
    else this.#close()
  }

  /** The start of the next request is unknown, so the connection is closed. */
  #refuse(kind: RequestErrorKind): void {
    const response = requestErrorResponse(kind)
    this.#isKeepAlive = false
    const head = this.#headOf(response, `Content-Length: ${response.length}\r\n`)
    const method = this.#request?.method ?? this.#input.toString('latin1', 0, 5).trimEnd()
    this.#transport.write(head, method === 'HEAD' ? nothing : (response.body as Uint8Array))
    this.#close()
  }

  send(response: RawResponse): void {
    if (response.upgrade !== undefined || !(response.body instanceof Uint8Array)) {
      return this.#respond(response)
    }
    this.#pending = response
    writeSoon(this)
  }

  writePending(): void {
    const response = this.#pending
    this.#pending = undefined
    if (response !== undefined) this.#respond(response)
  }

  writeFailed(error: unknown): void {
    this.#failed(error)
  }

  #respond(response: RawResponse): void {
    const request = this.#request
    const { status, body, length, upgrade } = response
    if (upgrade !== undefined) return this.#upgrade(response, upgrade)
    if (request === undefined) return cancel(body)
    if (this.#body?.awaitsContinue === true) {
      if (status < 300) this.#body.sendContinue()
      // The client may or may not send the refused body, so the next request cannot be found.
      else this.#isKeepAlive = false
    }
    if (hasNoBody(status) || request.method === 'HEAD') {
      cancel(body)
      const hasLength = length !== undefined && !hasNoBody(status)
      this.#transport.write(
        this.#headOf(response, hasLength ? `Content-Length: ${length}\r\n` : ''),
      )
    } else if (body instanceof Uint8Array) {
      this.#transport.write(this.#headOf(response, `Content-Length: ${body.length}\r\n`), body)
      if (this.#transport.drained() !== undefined) {
        this.#claim = new Claim(this, request.appId)
        this.#claim.resize(ownBytesOf(response))
      } else if (response.memory) free(response.memory)
    } else return void this.#stream(response, body, request).catch(this.#failed)
    this.#finishResponse()
  }

  readonly #failed = (error: unknown): void => {
    this.#server.onError(error)
    this.#transport.destroy()
  }

  #headOf({ status, lines }: RawResponse, framing: string): string {
    if (this.#server.isStopping || this.#server.isShedding?.()) this.#isKeepAlive = false
    const kept = this.#isHttp10 ? 'Connection: keep-alive\r\n\r\n' : '\r\n'
    const last = this.#isKeepAlive ? kept : 'Connection: close\r\n\r\n'
    const head = statusAndDate(status, Date.now()) + lines + framing + last
    return this.#phase === 'probed' ? head.slice(probe.length) : head
  }

  async #stream(response: RawResponse, body: ReadableStream<Uint8Array>, request: ServerRequest) {
    const transport = this.#transport
    const { length } = response
    const isChunked = length === undefined && !this.#isHttp10
    const isUntilClose = length === undefined && this.#isHttp10
    if (isUntilClose) this.#isKeepAlive = false
    const framing = isChunked ? 'Transfer-Encoding: chunked\r\n' : `Content-Length: ${length}\r\n`
    const head = this.#headOf(response, isUntilClose ? '' : framing)
    this.#phase = isChunked ? 'chunked' : 'unframed'
    transport.write(head)
    const isWhole = await pump(body, response, request, this, piece => {
      if (isChunked) transport.write(`${piece.length.toString(16)}\r\n`, piece, '\r\n')
      else transport.write('', piece)
      return transport.drained()
    }).catch(error => {
      if (!isExpected(error)) this.#server.onError(error)
    })
    // Without framing, only a reset shows the client that the body is truncated.
    if (isWhole !== true) return isUntilClose ? transport.destroy() : this.#close()
    if (isChunked) transport.write('0\r\n\r\n')
    this.#finishResponse()
  }

  #finishResponse(): void {
    if (this.#request === undefined) return
    this.#phase = 'sent'
    this.#mayBeDisconnected = false
    this.#body?.drop()
    const drained = this.#transport.drained()
    if (drained !== undefined)
      return void drained.then(() => this.#finishResponse()).catch(this.#failed)
    this.#request.release()
    this.#claim?.resize(0)
    this.#request = undefined
    this.#phase = 'idle'
    if (!this.#isKeepAlive) this.#close()
    else if (this.#input.length === 0) this.#awaitHead()
    // A long pipeline of quick requests must not keep other connections waiting.
    else setImmediate(guard, this.#server, this, () => this.#phase === 'idle' && this.#readHead())
  }

  #upgrade(response: RawResponse, upgrade: NonNullable<RawResponse['upgrade']>): void {
    if (this.#phase !== 'awaited' || this.#body !== undefined) {
      this.#close()
      return upgrade(this.#transport).closed()
    }
    this.#request?.release()
    this.#request = undefined
    this.#phase = 'over'
    this.#transport.write(`${statusAndDate(101, Date.now())}${response.lines}\r\n`)
    this.#transport.resume()
    this.#upgraded = upgrade(this.#transport)
    if (this.#input.length > 0) this.#upgraded.data(this.#input)
    this.#input = nothing
  }

  #close(): void {
    this.#abort()
    this.#transport.end()
  }

  #abort(): void {
    const request = this.#request
    this.#phase = 'over'
    this.#request = undefined
    this.#input = nothing
    this.#body?.drop()
    this.#body = undefined
    this.#claim?.resize(0)
    request?.release()
    request?.abort()
  }
}
