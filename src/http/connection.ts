/** One connection of a `Client`: writes a request, and reads its reply. */
import type { Socket } from 'bun'
import { assert } from '../errors.ts'
import type { ExchangeLimits, ExchangeSink, OutgoingBody, Reply } from './exchange.ts'
import { ExchangeError, type ExchangeFault } from './exchange-error.ts'
import { free } from './relay.ts'
import { type LastHead, piece } from './reply-bytes.ts'
import { ChunkedDecoder, chunkFrom, headEnd, lineEnd, parseHead, type ReplyHead } from './wire.ts'

/** Bytes of a streamed reply that wait in memory for a slow reader before the socket is paused. */
const streamWindowBytes = 256 * 1024
/** Chunks of a request below this are copied into one piece with their framing. */
const smallChunkBytesMax = 16 * 1024
const noBytes = new Uint8Array(0)
/** Short requests are put together here: each would otherwise leave a buffer to the collector. */
const scratch = Buffer.alloc(16 * 1024)

interface ConnectionPool {
  readonly limits: ExchangeLimits
  readonly lastHead: LastHead
  keep(connection: Connection): void
  drop(connection: Connection): void
}

export class Connection {
  readonly #client: ConnectionPool
  socket: Socket<Connection> | null = null
  /** Set while an exchange is under way. */
  #sink: ExchangeSink | null = null
  #head: Buffer | null = null
  #reply: ReadableStreamDefaultController<Uint8Array> | null = null
  /** A streamed reply that nobody was given yet. */
  #held: Reply | null = null
  #status = 0
  #left = 0
  #decoder: ChunkedDecoder | null = null
  #isUntilClose = false
  #bodyBytes = 0
  #interimBytes = 0
  #isBodiless = false
  /** Set during a WebSocket handshake. */
  #frames: ReadableStream<Uint8Array> | undefined
  #isKeepAlive = false
  #isPaused = false
  /** Unsent tail of what was written, and who waits for it to drain. */
  #unsent: Uint8Array | null = null
  #drained: (() => void) | null = null
  #upload: { cancel(): Promise<void> } | null = null
  /** When the last exchange ended, on the monotonic clock. */
  idleSinceMs = 0

  constructor(client: ConnectionPool) {
    this.#client = client
  }

  exchange(head: string, request: OutgoingBody, sink: ExchangeSink): void {
    assert(this.#sink === null, 'a connection carries one exchange at a time')
    this.#sink = sink
    this.#bodyBytes = 0
    this.#interimBytes = 0
    this.#status = 0
    const { body, method } = request
    this.#isBodiless = method === 'HEAD'
    // Body parsers take a length of 0 for a body (RFC 9110 §8.6).
    const hasNoContent = body === null && (method === 'GET' || method === 'HEAD')
    this.#frames = request.frames
    if (this.#frames !== undefined || hasNoContent) {
      this.#writeWhole(`${head}\r\n`, noBytes)
    } else if (body === null) {
      this.#writeWhole(`${head}content-length: 0\r\n\r\n`, noBytes)
    } else if (body instanceof Uint8Array) {
      this.#writeWhole(`${head}content-length: ${body.length}\r\n\r\n`, body)
    } else {
      const framing =
        request.length === undefined
          ? 'transfer-encoding: chunked\r\n\r\n'
          : `content-length: ${request.length}\r\n\r\n`
      this.#write(Buffer.from(head + framing, 'latin1'))
      void this.#sendStream(body, request.length)
    }
  }

  /** Pumps a request body; a body that ends short or runs over its length breaks the exchange. */
  async #sendStream(body: ReadableStream<Uint8Array>, length: number | undefined): Promise<void> {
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
        // Only now: while the chunk waited, joining its end to it would have copied it.
        if (isApart) this.#write(lineEnd)
        free(value)
      }
    } catch {
      // The sender of the request went away: the only thing to do is to end the exchange.
      if (this.#upload === reader) this.abort('aborted')
      return
    }
    if (length !== undefined && sent !== length) return this.abort('aborted')
    if (length === undefined) this.#write(Buffer.from('0\r\n\r\n'))
    this.#upload = null
    // The reply may have ended before the request did; then the connection is free only now.
    if (this.#sink === null) this.#settleConnection()
  }

  /** A head and its whole body, by one write: the kernel copies what it takes at once. */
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
    // Bytes nobody asked for: the function does not speak HTTP, so the connection is worthless.
    if (this.#sink === null) return this.#close()
    if (this.#reply !== null) return this.#bodyData(chunk)
    const bytes = this.#head === null ? chunk : Buffer.concat([this.#head, chunk])
    const { lastHead } = this.#client
    const known = lastHead.startOf(bytes)
    if (known !== null) {
      this.#head = null
      return this.#startReply(known, bytes, lastHead.length)
    }
    const end = headEnd(bytes, this.#head === null ? 0 : Math.max(0, this.#head.length - 3))
    if (end === -1) {
      if (bytes.length > this.#client.limits.headBytesMax) return this.abort('head-too-large')
      this.#head = bytes
      return
    }
    this.#head = null
    if (end > this.#client.limits.headBytesMax) return this.abort('head-too-large')
    const head = parseHead(bytes.toString('latin1', 0, end - 4))
    if (head === 'too-many-headers') return this.abort('head-too-large')
    if (typeof head === 'string') return this.abort('bad-reply')
    if (head.status < 200) {
      if (head.status === 101) return this.#upgrade(head, bytes, end)
      // 100 Continue and its kin are not the reply.
      this.#interimBytes += end
      if (this.#interimBytes > this.#client.limits.headBytesMax) return this.abort('head-too-large')
      if (bytes.length > end) this.data(bytes.subarray(end))
      return
    }
    lastHead.note(head, bytes.subarray(0, end))
    this.#startReply(head, bytes, end)
  }

  /** From here on bytes pass unframed in both directions, until the connection ends. */
  #upgrade(head: ReplyHead, bytes: Buffer, end: number): void {
    if (this.#frames === undefined) return this.abort('bad-reply')
    void this.#sendStream(this.#frames, Number.POSITIVE_INFINITY)
    this.#startReply({ ...head, framing: 'until-close' }, bytes, end)
  }

  /** `end` is where the head ends in `bytes`. */
  #startReply(head: ReplyHead, bytes: Buffer, end: number): void {
    const { status, headers } = head
    const framing = this.#isBodiless ? 0 : head.framing
    // A server may have taken the socket from its HTTP parser for a handshake that it then refused.
    this.#isKeepAlive = head.isKeepAlive && this.#frames === undefined
    this.#status = status
    const sink = this.#sink
    assert(sink !== null, 'a reply has somebody who waits for it')
    const bodyBytesMax = this.#client.limits.bodyBytesMax
    if (typeof framing === 'number') {
      if (bodyBytesMax > 0 && framing > bodyBytesMax) return this.abort('body-too-large')
      if (bytes.length - end >= framing) {
        const body = piece(bytes, end, end + framing)
        sink.replied({ status, headers, length: framing, body })
        return this.#finish(bytes.length - end === framing)
      }
    }
    const rest = bytes.subarray(end)
    if (framing === 'chunked') {
      const whole = this.#wholeChunked(rest, bodyBytesMax)
      if (whole === 'bad') return this.abort('bad-reply')
      if (whole === 'large') return this.abort('body-too-large')
      if (whole !== 'more') {
        sink.replied({ status, headers, length: undefined, body: whole.body })
        return this.#finish(whole.isExact)
      }
    }
    this.#streamReply(head, rest, sink)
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

  #streamReply(head: ReplyHead, rest: Buffer, sink: ExchangeSink): void {
    const { framing, status, headers } = head
    this.#left = typeof framing === 'number' ? framing : 0
    this.#decoder = framing === 'chunked' ? new ChunkedDecoder() : null
    this.#isUntilClose = framing === 'until-close'
    let own: unknown
    const stream = new ReadableStream<Uint8Array>(
      {
        start: controller => {
          own = controller
          this.#reply = controller
        },
        pull: () => this.#resume(),
        cancel: () => {
          // Once the reply has arrived whole, the connection may carry somebody else's call.
          if (this.#reply === own) this.abort('aborted')
        },
      },
      new ByteLengthQueuingStrategy({ highWaterMark: streamWindowBytes }),
    )
    // What came with the head is read first: if it breaks the reply, there is none.
    this.#held = {
      status,
      headers,
      length: typeof framing === 'number' ? framing : undefined,
      body: stream,
    }
    if (rest.length > 0) this.#bodyData(rest)
    this.#handOver(sink)
  }

  /** Hands over the reply that is held back, unless that was done or it broke. */
  #handOver(sink: ExchangeSink): void {
    const reply = this.#held
    this.#held = null
    if (reply !== null) sink.replied(reply)
  }

  #bodyData(chunk: Uint8Array): void {
    const controller = this.#reply
    assert(controller !== null, 'body bytes belong to a reply that streams')
    if (this.#decoder !== null) {
      // The pieces are moved together, so that they go on as one that owns its memory.
      let bytes = 0
      const step = this.#decoder.feed(chunk, piece => {
        if (piece.byteOffset !== chunk.byteOffset + bytes) chunk.set(piece, bytes)
        bytes += piece.length
      })
      if (bytes > 0) this.#enqueue(chunk.subarray(0, bytes))
      if (this.#sink === null) return
      if (step === 'bad') return this.abort('bad-reply')
      if (step === 'end') this.#endStream(this.#decoder.rest === 0)
    } else if (this.#isUntilClose) {
      this.#enqueue(chunk)
    } else {
      const take = Math.min(this.#left, chunk.length)
      this.#enqueue(take === chunk.length ? chunk : chunk.subarray(0, take))
      this.#left -= take
      if (this.#sink !== null && this.#left === 0) this.#endStream(take === chunk.length)
    }
    if (this.#reply !== null && (controller.desiredSize ?? 0) <= 0) this.#pause()
  }

  #enqueue(piece: Uint8Array): void {
    if (this.#reply === null) return
    this.#bodyBytes += piece.length
    const bytesMax = this.#status === 101 ? 0 : this.#client.limits.bodyBytesMax
    if (bytesMax > 0 && this.#bodyBytes > bytesMax) return this.abort('body-too-large')
    this.#reply.enqueue(piece)
  }

  #endStream(isExact: boolean): void {
    const controller = this.#reply
    this.#reply = null
    this.#decoder = null
    this.#finish(isExact)
    controller?.close()
  }

  #pause(): void {
    if (this.#isPaused || this.socket === null) return
    this.#isPaused = true
    this.socket.pause()
  }

  #resume(): void {
    if (!this.#isPaused || this.socket === null) return
    this.#isPaused = false
    this.socket.resume()
  }

  /** The reply came whole. `isExact`: no byte followed it. */
  #finish(isExact: boolean): void {
    const sink = this.#sink
    assert(sink !== null, 'an exchange ends once')
    this.#handOver(sink)
    this.#sink = null
    if (!isExact) this.#isKeepAlive = false
    if (this.#upload === null || this.#status === 101) this.#settleConnection()
    sink.exchangeEnded(this.#status, null)
  }

  #settleConnection(): void {
    if (!this.#isKeepAlive || this.#unsent !== null) return this.#close()
    this.#resume()
    this.#client.keep(this)
  }

  /** Breaks the exchange in progress, if any, and closes the connection. */
  abort(fault: ExchangeFault): void {
    if (fault === 'closed' && this.#status === 101 && this.#reply !== null) {
      return this.#endStream(true)
    }
    const sink = this.#sink
    const controller = this.#reply
    this.#sink = null
    this.#held = null
    this.#reply = null
    this.#decoder = null
    this.#close()
    sink?.exchangeEnded(this.#status, fault)
    if (fault !== 'aborted') controller?.error(new ExchangeError(fault))
  }

  #close(): void {
    const upload = this.#upload
    this.#upload = null
    this.#unsent = null
    this.#drained?.()
    this.#drained = null
    // Cancelling tells the sender to stop; it has nothing more to say to us, not even an error.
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
    if (this.#sink !== null && this.#isUntilClose && this.#reply !== null) {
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
  error: (socket: Socket<Connection>) => socket.data.closed(),
  connectError: (socket: Socket<Connection>) => socket.data.abort('refused'),
}
