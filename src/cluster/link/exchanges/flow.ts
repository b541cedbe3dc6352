/**
 * Credit-based flow control for one body on a shared connection, so that neither a slow reader nor
 * a large body holds up the other exchanges.
 */
import { ReadAhead, setReadAhead } from '../../../http/read-ahead.ts'
import { free } from '../../../http/relay.ts'
import { frameKinds } from '../frames.ts'
import type { Link } from '../transport.ts'
import { chunkHeader, numbersFrame } from './exchange-frames.ts'

/** How many bytes a reader accepts ahead of what it has consumed. */
export const windowBytes = 512 * 1024
const chunkBytesMax = 64 * 1024
/** With this many unsent bytes on a connection, bodies wait; small frames are still queued. */
const pendingBytesMax = 1024 * 1024

/** A body that is read chunk by chunk. */
export interface ChunkSource {
  next(): Promise<{ readonly done?: boolean | undefined; readonly value?: Uint8Array | undefined }>
  /** Cancels the rest of the body. */
  cancel(): void
}

/** Returns a body that fits one chunk as it is; a larger one is streamed with flow control. */
export function wholeOrChunked(body: Uint8Array): Uint8Array | ChunkSource {
  if (body.length <= chunkBytesMax) return body
  const chunks = [body].values()
  return { next: async () => chunks.next(), cancel: () => undefined }
}

export class Outflow {
  readonly #link: Link
  readonly #id: number
  readonly #chunks: ChunkSource
  #credit: number
  #isStopped = false
  #isOver = false
  #wake: (() => void) | undefined

  constructor(link: Link, id: number, chunks: ChunkSource, credit: number) {
    this.#link = link
    this.#id = id
    this.#chunks = chunks
    this.#credit = credit
  }

  grant(bytes: number): void {
    this.#credit += bytes
    this.#wake?.()
  }

  /** Called when the connection can take more. */
  drained(): void {
    this.#wake?.()
  }

  stop(): void {
    if (this.#isStopped || this.#isOver) return
    this.#isStopped = true
    this.#wake?.()
    this.#chunks.cancel()
  }

  /** Sends the body to its end, unless it is stopped. Rejects when reading it does. */
  async run(): Promise<void> {
    // The body stays unread until there is credit, so that a refused call can go elsewhere.
    await this.#waitUntilWritable()
    while (!this.#isStopped) {
      const { done, value } = await this.#chunks.next()
      if (this.#isStopped) return
      if (done === true || value === undefined) break
      await this.#send(value)
    }
    if (this.#isStopped) return
    this.#isOver = true
    this.#link.write(numbersFrame(frameKinds.bodyEnd, this.#id))
  }

  async #send(value: Uint8Array): Promise<void> {
    let isTaken = true
    for (let at = 0; at < value.length; at += chunkBytesMax) {
      await this.#waitUntilWritable()
      if (this.#isStopped) return
      const chunk = value.subarray(at, at + chunkBytesMax)
      this.#credit -= chunk.length
      isTaken = this.#writeChunk(chunk) && isTaken
    }
    if (isTaken) free(value)
  }

  #writeChunk(chunk: Uint8Array): boolean {
    this.#link.write(chunkHeader(this.#id, chunk.length))
    try {
      return this.#link.write(chunk)
    } catch (cause) {
      // The peer would take the frames of other calls for the rest of this one.
      this.#link.destroy('a frame was cut off')
      throw cause
    }
  }

  async #waitUntilWritable(): Promise<void> {
    while (!this.#isStopped && (this.#credit <= 0 || this.#link.pendingBytes > pendingBytesMax)) {
      await new Promise<void>(resolve => {
        this.#wake = resolve
      })
    }
  }
}

export class Inflow {
  readonly #link: Link
  readonly #id: number
  /** Credit that was granted and not used yet. */
  #credit: number
  #isReading: boolean
  #controller: ReadableStreamDefaultController<Uint8Array> | undefined
  /** Unlike `#controller`, this stays set after the end of the body. */
  #queue: ReadableStreamDefaultController<Uint8Array> | undefined
  readonly #readAhead = new ReadAhead(() => this.#queuedBytes)
  readonly stream: ReadableStream<Uint8Array>

  /** `credit` is the sender's initial credit. `onCancel` is called when the reader cancels. */
  constructor(link: Link, id: number, credit: number, onCancel: () => void) {
    this.#link = link
    this.#id = id
    this.#credit = credit
    this.#isReading = credit > 0
    this.stream = new ReadableStream<Uint8Array>(
      {
        start: controller => {
          this.#queue = controller
          this.#controller = controller
        },
        pull: () => this.#grant(),
        cancel: () => {
          this.#controller = undefined
          onCancel()
        },
      },
      new ByteLengthQueuingStrategy({ highWaterMark: windowBytes }),
    )
    setReadAhead(this.stream, this.#readAhead)
  }

  get #queuedBytes(): number {
    const room = this.#queue?.desiredSize ?? 0
    // A stream that is closed and empty reports no room.
    return room === 0 && this.#controller === undefined ? 0 : windowBytes - room
  }

  /** Grants credit, because the body is about to be read. */
  startReading(): void {
    if (this.#isReading) return
    this.#isReading = true
    this.#grant()
  }

  #grant(): void {
    if (!this.#isReading || this.#controller === undefined) return
    const bytesMax = this.#readAhead.isScarce ? chunkBytesMax : windowBytes
    const more = bytesMax - this.#queuedBytes - this.#credit
    if (more < bytesMax / 2) return
    this.#credit += more
    this.#link.writeSoon(numbersFrame(frameKinds.credit, this.#id, more))
  }

  /** Returns false if the sender had no credit left; its last chunk may exceed the credit. */
  receive(payload: Buffer): boolean {
    this.#credit -= payload.length
    if (this.#credit < -chunkBytesMax) return false
    this.#controller?.enqueue(ownedChunk(payload))
    this.#readAhead.charge()
    return true
  }

  end(): void {
    this.#controller?.close()
    this.#controller = undefined
  }

  fail(error: Error): void {
    this.#controller?.error(error)
    this.#controller = undefined
  }
}

/** A relay frees each chunk after writing it, so a chunk must not share its memory. */
function ownedChunk(payload: Buffer): Uint8Array {
  // True for a frame that the reader assembled: the exchange's id, and then the chunk.
  const isAlone = payload.buffer.byteLength === payload.length + 4
  return isAlone ? payload : Uint8Array.prototype.slice.call(payload)
}
