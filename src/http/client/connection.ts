/** One connection of a `Client`: writes a request, and reads its response. */

import type { Socket } from 'bun'
import { assert } from '../../base/errors.ts'
import { reportFault } from '../../base/faults.ts'
import { free } from '../relay.ts'
import { type Shortcut, shortcutOf } from '../shortcut.ts'
import {
  ChunkedDecoder,
  chunkFrom,
  headEnd,
  lineEnd,
  type ParsedResponseHead,
  parseHead,
} from '../wire.ts'
import { writeNow, writeSoon } from '../write-batch.ts'
import type { ExchangeLimits, ExchangeSink, FnResponse, OutgoingBody } from './exchange.ts'
import { ExchangeError, type ExchangeFailure } from './exchange-error.ts'
import type { LastHead } from './last-head.ts'
import { sliceBody } from './response-bytes.ts'
import { ResponseFlow } from './response-flow.ts'

/** Chunks of a request below this are copied into one piece with their framing. */
const smallChunkBytesMax = 16 * 1024
const noBytes = new Uint8Array(0)
/** Short requests are assembled here, to avoid allocating a buffer for each. */
const scratch = Buffer.alloc(16 * 1024)

interface ConnectionPool {
  readonly limits: ExchangeLimits
  readonly lastHead: LastHead
  inContract(head: ParsedResponseHead): ParsedResponseHead
  keep(connection: Connection): void
  drop(connection: Connection): void
}

export class Connection {
  readonly #client: ConnectionPool
  socket: Socket<Connection> | null = null
  /** Set while an exchange is under way. */
  #sink: ExchangeSink | null = null
  #head: Buffer | null = null
  #response: ResponseFlow | null = null
  /** A streamed response that has not been passed to the sink yet. */
  #held: FnResponse | null = null
  #status = 0
  #left = 0
  #decoder: ChunkedDecoder | null = null
  #isUntilClose = false
  #bodyBytes = 0
  #interimBytes = 0
  #isBodiless = false
  #needsLengthHeader = false
  /** Set during a WebSocket handshake. */
  #frames: ReadableStream<Uint8Array> | undefined
  /** The connection is never used again after this. */
  #isUpgraded = false
  /** To the reader of the function's frames. */
  #shortcut: Shortcut | undefined
  #isKeepAlive = false
  #hasProgress = false
  /** A request that waits for the end of the turn. */
  #pendingHead = ''
  #pendingBody: Uint8Array = noBytes
  /** The unsent tail of what was written, and the callback for when it has drained. */
  #unsent: Uint8Array | null = null
  #drained: (() => void) | null = null
  #upload: { cancel(): Promise<void> } | null = null
  /** When the last exchange finished, on the monotonic clock. */
  idleSinceMs = 0

  constructor(client: ConnectionPool) {
    this.#client = client
  }

  exchange(head: string, request: OutgoingBody, sink: ExchangeSink): void {
    assert(this.#sink === null, 'a connection carries one exchange at a time')
    this.#sink = sink
    this.#hasProgress = false
    this.#bodyBytes = 0
    this.#interimBytes = 0
    this.#status = 0
    const { body, method } = request
    this.#isBodiless = method === 'HEAD'
    this.#needsLengthHeader = request.needsLengthHeader === true
    // Body parsers take a length of 0 for a body (RFC 9110 §8.6).
    const hasNoContent = body === null && (method === 'GET' || method === 'HEAD')
    this.#frames = request.frames
    if (this.#frames !== undefined || hasNoContent) {
      this.#writeSoon(`${head}\r\n`)
    } else if (body === null) {
      this.#writeSoon(`${head}content-length: 0\r\n\r\n`)
    } else if (body instanceof Uint8Array) {
      this.#writeSoon(`${head}content-length: ${body.length}\r\n\r\n`, body)
    } else {
      const framing =
        request.length === undefined
          ? 'transfer-encoding: chunked\r\n\r\n'
          : `content-length: ${request.length}\r\n\r\n`
      this.#write(Buffer.from(head + framing, 'latin1'))
      void this.#sendStream(body, request.length)
    }
  }

  /** Streams a request body; one that is shorter or longer than `length` aborts the exchange. */
  async #sendStream(body: ReadableStream<Uint8Array>, length?: number, shortcut?: Shortcut) {
    const reader = body.getReader()
    this.#upload = reader
    let sent = 0
    try {
      for (;;) {
        const { done, value } = await reader.read()
        if (this.#upload !== reader) return
        if (done) break
        if (value.length === 0) continue
        sent += value.length
        this.#hasProgress = true
        if (length !== undefined && sent > length) return this.abort('aborted')
        const isApart = length === undefined && value.length >= smallChunkBytesMax
        if (isApart) this.#write(Buffer.from(`${value.length.toString(16)}\r\n`))
        this.#write(length === undefined && !isApart ? chunkFrom(value) : value)
        if (this.#unsent !== null) {
          await new Promise<void>(resolve => {
            this.#drained = resolve
          })
        }
        if (this.#upload !== reader) return
        // Written only now: appending it to a buffered chunk would have copied the chunk.
        if (isApart) this.#write(lineEnd)
        free(value)
        shortcut?.finishPiece()
      }
    } catch {
      // The sender of the request disconnected, so the exchange cannot complete.
      if (this.#upload === reader) this.abort('aborted')
      return
    }
    if (length !== undefined && sent !== length) return this.abort('aborted')
    if (length === undefined) this.#write(Buffer.from('0\r\n\r\n'))
    this.#upload = null
    // If the response completed before the request did, the connection is free only now.
    if (this.#sink === null) this.#settleConnection()
  }

  #writeSoon(head: string, body: Uint8Array = noBytes): void {
    this.#pendingBody = body
    this.#pendingHead = head
    writeSoon(this)
  }

  writePending(): void {
    const head = this.#pendingHead
    const body = this.#pendingBody
    this.#pendingHead = ''
    this.#pendingBody = noBytes
    if (head !== '') this.#writeWhole(head, body)
  }

  writeFailed(cause: unknown): void {
    reportFault(cause, { operation: 'connection to an instance' })
    this.socket?.terminate()
  }

  /** Sends a head and its whole body in one write; the kernel copies what it accepts at once. */
  #writeWhole(text: string, body: Uint8Array): void {
    const length = text.length + body.length
    const { socket } = this
    const isShort = socket !== null && this.#unsent === null && length <= scratch.length
    const bytes = isShort ? scratch : Buffer.allocUnsafe(length)
    bytes.write(text, 0, 'latin1')
    if (body.length > 0) bytes.set(body, text.length)
    if (!isShort) return this.#write(bytes)
    const written = Math.max(0, socket.write(scratch, 0, length))
    if (written < length) this.#unsent = Uint8Array.prototype.slice.call(scratch, written, length)
  }

  #write(bytes: Uint8Array): void {
    if (this.#unsent !== null) {
      this.#unsent = Buffer.concat([this.#unsent, bytes])
      return
    }
    const socket = this.socket
    if (socket === null) {
      this.#unsent = bytes
      return
    }
    const written = socket.write(bytes)
    if (written < bytes.length) this.#unsent = bytes.subarray(Math.max(written, 0))
  }

  opened(socket: Socket<Connection>): void {
    this.socket = socket
    this.drain()
  }

  drain(): void {
    const bytes = this.#unsent
    if (bytes !== null && this.socket !== null) {
      this.#unsent = null
      this.#write(bytes)
    }
    if (this.#unsent === null && this.#drained !== null) {
      const resume = this.#drained
      this.#drained = null
      resume()
    }
  }

  data(chunk: Buffer): void {
    // Unsolicited bytes: the function does not speak HTTP, so the connection is unusable.
    if (this.#sink === null) return this.#close()
    if (this.#pendingHead !== '') writeNow(this)
    this.#hasProgress = true
    if (this.#response !== null) return this.#bodyData(chunk)
    const bytes = this.#head === null ? chunk : Buffer.concat([this.#head, chunk])
    const { lastHead } = this.#client
    const known = lastHead.match(bytes, this.#needsLengthHeader)
    if (known !== undefined) {
      this.#head = null
      return this.#startResponse(known, bytes, known.end)
    }
    const end = headEnd(bytes, this.#head === null ? 0 : Math.max(0, this.#head.length - 3))
    if (end === -1) {
      if (bytes.length > this.#client.limits.headBytesMax) return this.abort('head-too-large')
      this.#head = bytes
      return
    }
    this.#head = null
    if (end > this.#client.limits.headBytesMax) return this.abort('head-too-large')
    const text = bytes.toString('latin1', 0, end)
    const head = parseHead(text.slice(0, -4))
    if (head === 'too-many-headers') return this.abort('head-too-large')
    if (typeof head === 'string') return this.abort('bad-response')
    if (head.status < 200) {
      if (head.status === 101) return this.#upgrade(head, bytes, end)
      // Interim responses, such as 100 Continue, precede the final one.
      this.#interimBytes += end
      if (this.#interimBytes > this.#client.limits.headBytesMax) return this.abort('head-too-large')
      if (head.status === 103) this.#sink.earlyHints?.(head.headers)
      if (bytes.length > end) this.data(bytes.subarray(end))
      return
    }
    this.#startResponse(lastHead.remember(head, text), bytes, end)
  }

  /** From here on bytes pass unframed in both directions, until the connection closes. */
  #upgrade(head: ParsedResponseHead, bytes: Buffer, end: number): void {
    if (this.#frames === undefined) return this.abort('bad-response')
    const shortcut = shortcutOf(this.#frames)
    shortcut.take = piece => {
      if (this.#upload === null || this.#unsent !== null) return false
      if (piece.length >= smallChunkBytesMax) return false
      this.#write(piece)
      return true
    }
    void this.#sendStream(this.#frames, Number.POSITIVE_INFINITY, shortcut)
    this.#isUpgraded = true
    this.#startResponse({ ...this.#client.inContract(head), framing: 'until-close' }, bytes, end)
  }

  /** `end` is where the head ends in `bytes`. */
  #startResponse(head: ParsedResponseHead, bytes: Buffer, end: number): void {
    const { status, headers } = head
    const framing = this.#isBodiless ? 0 : head.framing
    // A server may have taken the socket from its HTTP parser for a handshake that it then refused.
    this.#isKeepAlive = head.isKeepAlive && this.#frames === undefined
    this.#status = status
    const sink = this.#sink
    assert(sink !== null, 'a response has a sink')
    const bodyBytesMax = this.#client.limits.bodyBytesMax
    if (typeof framing === 'number') {
      if (bodyBytesMax > 0 && framing > bodyBytesMax) return this.abort('body-too-large')
      if (bytes.length - end >= framing) {
        const body = sliceBody(bytes, end, end + framing)
        sink.onResponse({ status, headers, length: framing, body, memory: bytes })
        return this.#finish(bytes.length - end === framing)
      }
    }
    const rest = bytes.subarray(end)
    if (framing === 'chunked') {
      const whole = this.#wholeChunked(rest, bodyBytesMax)
      if (whole === 'bad') return this.abort('bad-response')
      if (whole === 'large') return this.abort('body-too-large')
      if (whole !== 'more') {
        sink.onResponse({ status, headers, length: undefined, body: whole.body, memory: bytes })
        return this.#finish(whole.isExact)
      }
    }
    this.#streamResponse(head, rest, sink)
  }

  /** A chunked body that came whole with its head needs no stream. */
  #wholeChunked(
    rest: Buffer,
    bytesMax: number,
  ): { body: Uint8Array; isExact: boolean } | 'more' | 'bad' | 'large' {
    if (rest.length < 5 || rest[rest.length - 1] !== 10 || rest[rest.length - 3] !== 10)
      return 'more'
    const decoder = new ChunkedDecoder()
    const pieces: Uint8Array[] = []
    const step = decoder.feed(rest, piece => pieces.push(piece))
    if (step !== 'end') return step
    const first = pieces[0]
    const body = pieces.length === 1 && first !== undefined ? first : Buffer.concat(pieces)
    if (bytesMax > 0 && body.length > bytesMax) return 'large'
    return { body, isExact: decoder.rest === 0 }
  }

  #streamResponse(head: ParsedResponseHead, rest: Buffer, sink: ExchangeSink): void {
    const { framing, status, headers } = head
    this.#left = typeof framing === 'number' ? framing : 0
    this.#decoder = framing === 'chunked' ? new ChunkedDecoder() : null
    this.#isUntilClose = framing === 'until-close'
    this.#response = new ResponseFlow(this, () => this.abort('aborted'))
    if (this.#isUpgraded) this.#shortcut = shortcutOf(this.#response.stream)
    // Bytes that came with the head are parsed first: if they are invalid, there is no response.
    this.#held = {
      status,
      headers,
      length: typeof framing === 'number' ? framing : undefined,
      body: this.#response.stream,
    }
    if (rest.length > 0) this.#bodyData(rest)
    this.#handOver(sink)
  }

  /** Passes the held response to the sink, unless that was done or the exchange failed. */
  #handOver(sink: ExchangeSink): void {
    const response = this.#held
    this.#held = null
    if (response !== null) sink.onResponse(response)
  }

  #bodyData(chunk: Uint8Array): void {
    assert(this.#response !== null, 'body bytes belong to a streamed response')
    if (this.#decoder !== null) {
      // The chunks are compacted in place, so that they are passed on as one that owns its memory.
      let bytes = 0
      const step = this.#decoder.feed(chunk, piece => {
        if (piece.byteOffset !== chunk.byteOffset + bytes) chunk.set(piece, bytes)
        bytes += piece.length
      })
      if (bytes > 0) this.#enqueue(chunk.subarray(0, bytes))
      if (this.#sink === null) return
      if (step === 'bad') return this.abort('bad-response')
      if (step === 'end') this.#endStream(this.#decoder.rest === 0)
    } else if (this.#isUntilClose) {
      this.#enqueue(chunk)
    } else {
      const take = Math.min(this.#left, chunk.length)
      this.#enqueue(take === chunk.length ? chunk : chunk.subarray(0, take))
      this.#left -= take
      if (this.#sink !== null && this.#left === 0) this.#endStream(take === chunk.length)
    }
  }

  #enqueue(piece: Uint8Array): void {
    if (this.#response === null || this.#shortcut?.offer(piece)) return
    this.#bodyBytes += piece.length
    const bytesMax = this.#isUpgraded ? 0 : this.#client.limits.bodyBytesMax
    if (bytesMax > 0 && this.#bodyBytes > bytesMax) return this.abort('body-too-large')
    this.#response.enqueue(piece)
  }

  #endStream(isExact: boolean): void {
    const controller = this.#endResponse()
    try {
      this.#finish(isExact)
    } finally {
      controller?.close()
    }
  }

  takeProgress(): boolean {
    const hasProgress = this.#hasProgress
    this.#hasProgress = false
    return hasProgress || this.#response?.isWaitingForReader === true
  }

  #endResponse(): ReadableStreamDefaultController<Uint8Array> | undefined {
    const response = this.#response
    this.#response = null
    this.#decoder = null
    response?.detach()
    return response?.controller
  }

  /** The response is complete. `isExact`: no byte followed it. */
  #finish(isExact: boolean): void {
    const sink = this.#sink
    assert(sink !== null, 'an exchange finishes once')
    this.#handOver(sink)
    this.#sink = null
    if (!isExact) this.#isKeepAlive = false
    if (this.#upload === null || this.#isUpgraded) this.#settleConnection()
    sink.onExchangeFinished(this.#status, null)
  }

  #settleConnection(): void {
    if (!this.#isKeepAlive || this.#unsent !== null) return this.#close()
    this.#client.keep(this)
  }

  /** Aborts the exchange in progress, if any, and closes the connection. */
  abort(failure: ExchangeFailure): void {
    if (failure === 'closed' && this.#isUpgraded && this.#response !== null) {
      return this.#endStream(true)
    }
    const sink = this.#sink
    const controller = this.#endResponse()
    this.#sink = null
    this.#held = null
    this.#close()
    try {
      sink?.onExchangeFinished(this.#status, failure)
    } finally {
      if (failure !== 'aborted') controller?.error(new ExchangeError(failure))
    }
  }

  #close(): void {
    const upload = this.#upload
    this.#upload = null
    this.#pendingHead = ''
    this.#unsent = null
    this.#drained?.()
    this.#drained = null
    // Cancelling stops the sender; an error from it no longer matters.
    upload?.cancel().catch(() => undefined)
    this.#client.drop(this)
    const socket = this.socket
    this.socket = null
    socket?.terminate()
  }

  /** The peer closed, or the socket failed. */
  closed(): void {
    if (this.socket === null && this.#sink === null) return
    this.socket = null
    if (this.#sink !== null && this.#isUntilClose && this.#response !== null) {
      this.#isKeepAlive = false
      return this.#endStream(true)
    }
    this.abort('closed')
  }
}

export const handlers = {
  open: (socket: Socket<Connection>) => socket.data.opened(socket),
  data: (socket: Socket<Connection>, chunk: Buffer) => socket.data.data(chunk),
  drain: (socket: Socket<Connection>) => socket.data.drain(),
  close: (socket: Socket<Connection>) => socket.data.closed(),
  end: (socket: Socket<Connection>) => socket.data.closed(),
  // Bun also passes the exceptions of the other handlers here, and leaves the socket open.
  error: (socket: Socket<Connection>, cause: Error) => {
    if (!('code' in cause)) reportFault(cause, { operation: 'connection to an instance' })
    socket.data.closed()
    socket.terminate()
  },
  // This does not always fire, so `Client` handles the rejection of `Bun.connect` instead.
  connectError: () => undefined,
}
