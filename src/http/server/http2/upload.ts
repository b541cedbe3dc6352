/**
 * Receives the body of a request. A client can send one window in a round trip, so the window of a
 * body that is being read grows, as far as the budget of buffers allows.
 */
import { Claim, type Holder } from '../../../base/buffers.ts'
import { RequestBody } from '../request-body.ts'
import type { Frame, Http2ErrorKind } from './frames.ts'

/** The window with which a stream begins. */
export const streamWindowBytes = 64 * 1024
const extraBytesMax = 16 * 1024 * 1024
/** The first window earns the largest, while a stream that sends little reserves little. */
const growthFactor = extraBytesMax / streamWindowBytes
const heldPieceBytes = 128 * 1024
/** Discarding this much is quick, and spares the client a reset. */
const shortRestBytes = 1024 * 1024
const paddingBytesMax = 256

export class Upload {
  readonly body: RequestBody
  /** The bytes that `Content-Length` still promises; infinite without that header. */
  #left: number
  #receivedBytes = 0
  #window = streamWindowBytes
  #hasReader = false
  #isPaused = false
  #isWanted = true
  /** What arrives during a pause is joined, because tiny frames would cost far more memory. */
  readonly #held: { readonly sink: Bun.ArrayBufferSink; bytes: number }[] = []
  #heldBytes = 0
  /** For the held bytes, and the part of the window that a stream does not begin with. */
  readonly #claim: Claim
  readonly #grant: (bytes: number) => void

  constructor(framing: number | 'chunked', holder: Holder, grant: (bytes: number) => void) {
    this.#left = framing === 'chunked' ? Number.POSITIVE_INFINITY : framing
    this.#claim = new Claim(holder)
    this.#grant = grant
    this.body = new RequestBody(this.#left, this, holder)
  }

  get hasLength(): boolean {
    return Number.isFinite(this.#left)
  }

  get isNearlyDone(): boolean {
    return this.#left <= shortRestBytes
  }

  /** Returns the error with which the stream must be reset, if any. */
  receive({ bytes, from, to, length }: Frame): Http2ErrorKind | undefined {
    this.#window -= length
    this.#left -= to - from
    this.#receivedBytes += to - from
    if (this.#window < 0) return 'flowControl'
    if (this.#left < 0) return 'protocol'
    const piece = bytes.subarray(from, to)
    if (this.#isPaused) this.#hold(piece)
    else this.body.feed(Buffer.from(piece))
    this.#openWindow()
    this.#charge()
    return undefined
  }

  /** Returns false if the body is shorter than its length. */
  end(): boolean {
    if (this.hasLength && this.#left > 0) return false
    this.#isWanted = false
    while (this.#held.length > 0) this.#feedHeld()
    this.body.complete()
    this.#charge()
    return true
  }

  /** Discards the body, and lets the client send no more than it already may. */
  abort(): void {
    this.#isWanted = false
    this.body.drop()
    this.#charge()
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#hasReader = true
    this.#isPaused = false
    while (this.#held.length > 0 && !this.#isPaused) this.#feedHeld()
    this.#openWindow()
    this.#charge()
  }

  #charge(): void {
    const grantedBytes = Math.max(0, this.#window - streamWindowBytes)
    this.#claim.moveTo(this.body.appId)
    this.#claim.resize(this.#isWanted ? this.#heldBytes + grantedBytes : 0)
  }

  #hold(piece: Buffer): void {
    let last = this.#held.at(-1)
    if (last === undefined || last.bytes >= heldPieceBytes) {
      last = { sink: new Bun.ArrayBufferSink(), bytes: 0 }
      this.#held.push(last)
    }
    last.sink.write(piece)
    last.bytes += piece.length
    this.#heldBytes += piece.length
  }

  #feedHeld(): void {
    const first = this.#held.shift()
    if (first === undefined) return
    this.#heldBytes -= first.bytes
    this.body.feed(Buffer.from(first.sink.end() as ArrayBuffer))
  }

  #openWindow(): void {
    const isEnough = this.#window >= this.#left + paddingBytesMax
    if (isEnough || !this.#hasReader || !this.#isWanted) return
    this.#claim.moveTo(this.body.appId)
    const unreadBytes = this.#heldBytes + this.body.unreadBytes
    const usefulBytes = Math.min(unreadBytes + this.#left, growthFactor * this.#receivedBytes)
    const extraBytes = Math.min(usefulBytes, extraBytesMax, this.#claim.optionalBytes)
    const size = streamWindowBytes + extraBytes
    const more = size - unreadBytes - this.#window
    const isLast = this.#window + more >= this.#left + paddingBytesMax
    if (more < size / 8 && !isLast) return
    this.#window += more
    this.#grant(more)
  }
}
