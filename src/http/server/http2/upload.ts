/** Receives the body of a request. The client's window opens as the body is read. */
import { RequestBody } from '../request-body.ts'
import type { Frame, Http2ErrorKind } from './frames.ts'

export const streamWindowBytes = 256 * 1024

export class Upload {
  readonly body: RequestBody
  /** The bytes that `Content-Length` still promises; infinite without that header. */
  #left: number
  #window = streamWindowBytes
  #isPaused = false
  #hasEnded = false
  /** What arrives during a pause is joined, because tiny frames would cost far more memory. */
  #held: Bun.ArrayBufferSink | undefined
  readonly #grant: (bytes: number) => void

  constructor(framing: number | 'chunked', grant: (bytes: number) => void) {
    this.#left = framing === 'chunked' ? Number.POSITIVE_INFINITY : framing
    this.#grant = grant
    this.body = new RequestBody(this.#left, this)
  }

  get hasLength(): boolean {
    return Number.isFinite(this.#left)
  }

  /** Returns the error with which the stream must be reset, if any. */
  receive({ bytes, from, to, length }: Frame): Http2ErrorKind | undefined {
    this.#window -= length
    this.#left -= to - from
    if (this.#window < 0) return 'flowControl'
    if (this.#left < 0) return 'protocol'
    const piece = bytes.subarray(from, to)
    if (this.#isPaused) {
      this.#held ??= new Bun.ArrayBufferSink()
      this.#held.write(piece)
    } else this.body.feed(Buffer.from(piece))
    this.#openWindow()
    return undefined
  }

  /** Returns false if the body is shorter than its length. */
  end(): boolean {
    if (this.hasLength && this.#left > 0) return false
    this.#hasEnded = true
    this.resume()
    this.body.complete()
    return true
  }

  abort(): void {
    this.#hasEnded = true
    this.body.drop()
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    const held = this.#held
    this.#held = undefined
    this.#isPaused = false
    if (held !== undefined) this.body.feed(Buffer.from(held.end() as ArrayBuffer))
    this.#openWindow()
  }

  #openWindow(): void {
    const used = streamWindowBytes - this.#window
    if (this.#isPaused || this.#hasEnded || used < streamWindowBytes / 4) return
    this.#window = streamWindowBytes
    this.#grant(used)
  }
}
