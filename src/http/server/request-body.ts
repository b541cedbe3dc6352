/** Buffers the body of a request as it arrives. A stream is created only on demand. */
import { Claim, type Holder, unchargedBytes } from '../../base/buffers.ts'
import { free } from '../relay.ts'
import { ChunkedDecoder } from '../wire.ts'
import type { Transport } from './transport.ts'

/** Unread bytes at which the connection is paused. */
const windowBytes = 256 * 1024
/** The same before the first read, as for a call that waits, and while memory is tight. */
const smallWindowBytes = 16 * 1024
/** What a piece costs besides its bytes, so that tiny pieces fill the window too. */
const pieceOverhead = 256
const nothing = Buffer.alloc(0)

type Flow = Pick<Transport, 'pause' | 'resume'>

/** Sends interim (1xx) responses, if the client supports them. */
export interface InterimSender {
  readonly peerPort?: number | undefined
  sendInterim(status: 100 | 103, lines: string): void
}

export class RequestBody {
  readonly #flow: Flow
  readonly #holder: Holder
  readonly #decoder: ChunkedDecoder | undefined
  #left: number
  #pieces: Uint8Array[] = []
  #unreadBytes = 0
  /** What the reader still has: its last piece, or all that it has collected. */
  #lentBytes = 0
  /** The reader collects pieces until it has more than this. */
  #collectedBytesMax = 0
  #hasReader = false
  #appId = ''
  #claim: Claim | undefined
  #isReleased = false
  #state: 'arriving' | 'complete' | 'dropped' = 'arriving'
  #wake: (() => void) | undefined
  #stream: ReadableStream<Uint8Array> | undefined
  /** Set while the client waits for `100 Continue`. */
  #interim: InterimSender | undefined

  /** A body of infinite length is finished by calling `complete`. */
  constructor(framing: number | 'chunked', flow: Flow, holder: Holder) {
    this.#flow = flow
    this.#holder = holder
    this.#decoder = framing === 'chunked' ? new ChunkedDecoder() : undefined
    this.#left = framing === 'chunked' ? 0 : framing
  }

  /** Takes ownership of `bytes`. Once the body is complete, returns the bytes that follow it. */
  feed(bytes: Buffer): Buffer | 'more' | 'bad' {
    const decoder = this.#decoder
    let own = Math.min(this.#left, bytes.length)
    this.#left -= own
    const step =
      decoder?.feed(bytes, piece => {
        bytes.set(piece, own)
        own += piece.length
      }) ?? (this.#left === 0 ? 'end' : 'more')
    const rest = decoder?.rest ?? bytes.length - own
    const piece = own === bytes.length ? bytes : bytes.subarray(0, own)
    // The body is copied, not what follows it: that may be thousands of further requests.
    if (own > 0) this.#add(rest === 0 ? piece : new Uint8Array(piece))
    if (step !== 'end') return step
    // If pipelined requests follow, the connection decides when to resume reading.
    this.#settle('complete', rest === 0)
    return rest === 0 ? nothing : bytes.subarray(-rest)
  }

  /** Defers `100 Continue` until the body is read, so that a refused upload is never sent. */
  deferContinue(interim: InterimSender): void {
    this.#interim = interim
  }

  get unreadBytes(): number {
    return this.#unreadBytes
  }

  get appId(): string {
    return this.#appId
  }

  /** Draws on this app's share of the buffers from now on. */
  chargeTo(appId: string): void {
    this.#appId = appId
    this.#claim?.moveTo(appId)
  }

  /** Keeps the stream's first pieces charged, for a reader that collects up to `bytesMax`. */
  expectCollecting(bytesMax: number): void {
    this.#collectedBytesMax = bytesMax
  }

  /** Must be called when the request is over. */
  release(): void {
    this.#isReleased = true
    this.#claim?.resize(0)
  }

  /** Like `drop`, but also discards a complete body. */
  discard(): void {
    if (this.#state === 'complete') this.#state = 'arriving'
    this.drop()
  }

  get awaitsContinue(): boolean {
    return this.#interim !== undefined
  }

  /** Sends `100 Continue`, if the client is waiting for it. */
  sendContinue(): void {
    this.#interim?.sendInterim(100, '')
    this.#interim = undefined
  }

  complete(): void {
    this.#settle('complete')
  }

  /** Fails the reader of an incomplete body, and discards whatever is still to come. */
  drop(): void {
    this.#settle('dropped')
  }

  /** The body, if it has arrived in one piece and is still unread. */
  get whole(): Uint8Array | undefined {
    const isWhole = this.#state === 'complete' && this.#pieces.length === 1
    if (!isWhole || this.#stream !== undefined) return undefined
    this.#handOver()
    return this.#pieces[0]
  }

  async bytes(): Promise<Uint8Array> {
    const { whole } = this
    if (whole !== undefined) return whole
    this.expectCollecting(Number.POSITIVE_INFINITY)
    const sink = new Bun.ArrayBufferSink()
    for (let piece = await this.#next(); piece; piece = await this.#next()) sink.write(piece)
    return new Uint8Array(sink.end())
  }

  get stream(): ReadableStream<Uint8Array> {
    this.#stream ??= new ReadableStream<Uint8Array>(
      {
        pull: async sink => {
          const piece = await this.#next()
          if (piece === undefined) sink.close()
          else sink.enqueue(piece)
        },
        cancel: () => this.drop(),
      },
      { highWaterMark: 0 },
    )
    return this.#stream
  }

  /** Closing the connection would not free a body that its handler has whole. */
  #handOver(): void {
    if (this.#claim !== undefined) this.#claim.holder = undefined
  }

  #charge(): void {
    const bytes = this.#isReleased ? 0 : this.#unreadBytes + this.#lentBytes
    if (bytes > unchargedBytes) this.#claim ??= new Claim(this.#holder, this.#appId)
    this.#claim?.resize(bytes)
  }

  #add(piece: Uint8Array): void {
    if (this.#state !== 'arriving') return free(piece)
    // A few bytes between long chunk extensions must not keep all of them in memory.
    const isSparse = this.#decoder !== undefined && piece.length * 2 < piece.buffer.byteLength
    this.#pieces.push(isSparse ? new Uint8Array(piece) : piece)
    this.#unreadBytes += piece.length
    this.#charge()
    const heldBytes = this.#unreadBytes + this.#pieces.length * pieceOverhead
    const isLast = this.#decoder === undefined && this.#left === 0
    if (heldBytes > smallWindowBytes && !isLast && !this.#mayReadAhead(heldBytes))
      this.#flow.pause()
    this.#wake?.()
  }

  #mayReadAhead(heldBytes: number): boolean {
    return heldBytes <= windowBytes && this.#hasReader && this.#claim?.isTight !== true
  }

  #settle(state: 'complete' | 'dropped', resumes = true): void {
    if (this.#state !== 'arriving') return
    this.#state = state
    if (state === 'dropped') {
      for (const piece of this.#pieces.splice(0)) free(piece)
      this.#unreadBytes = 0
      this.#lentBytes = 0
      this.#charge()
    }
    if (resumes) this.#flow.resume()
    this.#wake?.()
  }

  async #next(): Promise<Uint8Array | undefined> {
    this.#hasReader = true
    if (this.#lentBytes > this.#collectedBytesMax) {
      this.#collectedBytesMax = 0
      this.#lentBytes = 0
      this.#charge()
    }
    while (this.#pieces.length === 0 && this.#state === 'arriving') {
      this.sendContinue()
      await new Promise<void>(resolve => {
        this.#wake = resolve
        if (this.#claim === undefined) this.#flow.resume()
        else this.#claim.whenReadable(() => this.#resume())
      })
    }
    if (this.#state === 'dropped') throw new DOMException('The request was aborted', 'AbortError')
    const piece = this.#pieces.shift()
    if (piece === undefined) this.#handOver()
    this.#unreadBytes -= piece?.length ?? 0
    this.#lentBytes += piece?.length ?? 0
    return piece
  }

  /** Once the body has ended, the connection decides when to read. */
  #resume(): void {
    if (this.#state === 'arriving') this.#flow.resume()
  }
}
