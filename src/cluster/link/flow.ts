/**
 * Credit-based flow control for one body on a shared connection, so that neither a slow reader nor
 * a large body holds up the other exchanges.
 */
import { free } from '../../http/relay.ts'
import { numbersFrame, pieceHead } from './exchange-frames.ts'
import { frameKinds } from './frames.ts'
import type { Link } from './transport.ts'

/** How many bytes a reader accepts ahead of what it has consumed. */
export const windowBytes = 512 * 1024
const pieceBytesMax = 64 * 1024
/** With this many unsent bytes on a connection, bodies wait; small frames are still queued. */
const pendingBytesMax = 1024 * 1024

/** A body that is read piece by piece. */
export interface Pieces {
  next(): Promise<{ readonly done?: boolean | undefined; readonly value?: Uint8Array | undefined }>
  /** Cancels the rest of the body. */
  leave(): void
}

/** Bytes that do not fit one piece are streamed, with flow control. */
export function wholeOrPieces(body: Uint8Array): Uint8Array | Pieces {
  if (body.length <= pieceBytesMax) return body
  const pieces = [body].values()
  return { next: async () => pieces.next(), leave: () => undefined }
}

export class Outflow {
  readonly #link: Link
  readonly #id: number
  readonly #pieces: Pieces
  #credit: number
  #isStopped = false
  #isOver = false
  #wake: (() => void) | undefined

  constructor(link: Link, id: number, pieces: Pieces, credit: number) {
    this.#link = link
    this.#id = id
    this.#pieces = pieces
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
    this.#pieces.leave()
  }

  /** Sends the body to its end, unless it is stopped. Rejects when reading it does. */
  async run(): Promise<void> {
    // The body stays unread until there is credit, so that a refused call can go elsewhere.
    await this.#mayLeave()
    while (!this.#isStopped) {
      const { done, value } = await this.#pieces.next()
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
    for (let at = 0; at < value.length; at += pieceBytesMax) {
      await this.#mayLeave()
      if (this.#isStopped) return
      const piece = value.subarray(at, at + pieceBytesMax)
      this.#credit -= piece.length
      this.#link.write(pieceHead(this.#id, piece.length))
      isTaken = this.#link.write(piece) && isTaken
    }
    if (isTaken) free(value)
  }

  async #mayLeave(): Promise<void> {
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
  #open: number
  #isWanted: boolean
  #controller: ReadableStreamDefaultController<Uint8Array> | undefined
  readonly stream: ReadableStream<Uint8Array>

  /** `open` is the sender's initial credit. `onLeft` is called when the reader cancels. */
  constructor(link: Link, id: number, open: number, onLeft: () => void) {
    this.#link = link
    this.#id = id
    this.#open = open
    this.#isWanted = open > 0
    this.stream = new ReadableStream<Uint8Array>(
      {
        start: controller => {
          this.#controller = controller
        },
        pull: () => this.#grant(),
        cancel: () => {
          this.#controller = undefined
          onLeft()
        },
      },
      new ByteLengthQueuingStrategy({ highWaterMark: windowBytes }),
    )
  }

  /** Grants credit, because the body is about to be read. */
  want(): void {
    if (this.#isWanted) return
    this.#isWanted = true
    this.#grant()
  }

  #grant(): void {
    const room = this.#controller?.desiredSize ?? 0
    const more = room - this.#open
    if (!this.#isWanted || more < windowBytes / 2) return
    this.#open += more
    this.#link.writeSoon(numbersFrame(frameKinds.credit, this.#id, more))
  }

  /** Returns false if the sender had no credit left; its last chunk may exceed the credit. */
  receive(payload: Buffer): boolean {
    this.#open -= payload.length
    if (this.#open < -pieceBytesMax) return false
    this.#controller?.enqueue(ownedPiece(payload))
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
function ownedPiece(payload: Buffer): Uint8Array {
  // True for a frame that the reader assembled: the exchange's id, and then the chunk.
  const isAlone = payload.buffer.byteLength === payload.length + 4
  return isAlone ? payload : Uint8Array.prototype.slice.call(payload)
}
