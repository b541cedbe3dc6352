/** Pauses the socket of a streamed response for a slow reader, and reads it at its pace. */
import { readSync } from 'node:fs'
import type { Socket } from 'bun'
import { contain } from '../../base/faults.ts'
import { ReadAhead, readAheadBytes, scarcePieceBytes, setReadAhead } from '../read-ahead.ts'

/**
 * How long a full window counts as progress. Socket buffers hide megabytes, so a slow reader may
 * seem to have stopped for minutes.
 */
const pausedMsMax = 300_000

interface FlowOwner {
  readonly socket: Pick<Socket, 'pause' | 'resume'> | null
  data(chunk: Buffer): void
}

export class ResponseFlow {
  readonly stream: ReadableStream<Uint8Array>
  controller!: ReadableStreamDefaultController<Uint8Array>
  readonly #readAhead = new ReadAhead(
    () => this.#queuedBytes,
    () => this.#pause(),
  )
  /** Unset once the response is complete, because the connection may then carry another call. */
  #owner: FlowOwner | undefined
  /** Set while the socket is paused. */
  #pausedMs: number | undefined
  #pieceCount = 0

  constructor(owner: FlowOwner, onCancel: () => void) {
    this.#owner = owner
    this.stream = new ReadableStream<Uint8Array>(
      {
        start: controller => {
          this.controller = controller
        },
        pull: () => this.#pull(),
        cancel: () => {
          if (this.#owner !== undefined) onCancel()
        },
      },
      new ByteLengthQueuingStrategy({ highWaterMark: 0 }),
    )
    setReadAhead(this.stream, this.#readAhead)
  }

  get isWaitingForReader(): boolean {
    return this.#pausedMs !== undefined && performance.now() - this.#pausedMs < pausedMsMax
  }

  enqueue(piece: Uint8Array): void {
    this.#pieceCount += 1
    this.controller.enqueue(piece)
    const queuedBytes = this.#queuedBytes
    if (queuedBytes === 0 && piece.length < scarcePieceBytes) return
    this.#readAhead.charge()
    if (queuedBytes >= readAheadBytes || this.#readAhead.isScarce) this.#pause()
  }

  /** Gives the socket back to the connection. */
  detach(): void {
    this.#resume()
    this.#owner = undefined
  }

  get #queuedBytes(): number {
    return -(this.controller.desiredSize ?? 0)
  }

  #pull(): void {
    if (this.#pausedMs === undefined) return
    if (!this.#readAhead.isScarce) return this.#resume()
    // A fast client and a fast function would otherwise keep the event loop to themselves.
    setImmediate(contain, { operation: 'connection to an instance' }, this.#readPiece)
  }

  /** Bun would read up to 512 KiB at once, so a small piece is read while the socket is paused. */
  readonly #readPiece = (): void => {
    const owner = this.#owner
    if (!owner?.socket || this.#pausedMs === undefined) return
    const piece = Buffer.allocUnsafeSlow(scarcePieceBytes)
    const bytes = readOrZero((owner.socket as unknown as { fd: number }).fd, piece)
    const pieceCount = this.#pieceCount
    this.#pausedMs = performance.now()
    if (bytes > 0) owner.data(piece.subarray(0, bytes))
    // Without a piece for the reader, Bun takes over. It also reports the socket's end or error.
    if (this.#pieceCount === pieceCount) this.#resume()
  }

  #pause(): void {
    if (this.#pausedMs !== undefined || !this.#owner?.socket) return
    this.#pausedMs = performance.now()
    this.#owner.socket.pause()
  }

  #resume(): void {
    if (this.#pausedMs === undefined) return
    this.#pausedMs = undefined
    this.#owner?.socket?.resume()
  }
}

function readOrZero(fd: number, piece: Buffer): number {
  try {
    return readSync(fd, piece)
  } catch {
    return 0
  }
}
