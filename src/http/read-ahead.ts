/**
 * Links the source of a streamed response to the connection that sends it on. A slow client is
 * thereby charged for what both of them hold, and the source reads less while buffers are scarce.
 */
import { type Claim, unchargedBytes } from '../base/buffers.ts'

/** How far a source reads ahead of a slow client, if the app has buffers to spare. */
export const readAheadBytes = 256 * 1024
/** The size of a source's pieces while buffers are scarce. */
export const scarcePieceBytes = 32 * 1024

export class ReadAhead {
  readonly #queuedBytes: () => number
  readonly #onScarce: (() => void) | undefined
  #claim: Claim | undefined
  #sendingBytes = 0

  /** `onScarce` is called when a piece waits for the client, and the source should not read on. */
  constructor(queuedBytes: () => number, onScarce?: () => void) {
    this.#queuedBytes = queuedBytes
    this.#onScarce = onScarce
  }

  get isScarce(): boolean {
    return this.#claim !== undefined && this.#claim.optionalBytes < readAheadBytes
  }

  chargeTo(claim: Claim): void {
    this.#claim = claim
  }

  /** Sets the size of the piece that waits for the client. 0 releases the whole claim. */
  setSending(bytes: number): void {
    this.#sendingBytes = bytes
    this.charge()
    if (bytes > 0 && this.isScarce) this.#onScarce?.()
  }

  /** The source calls this when its queue has grown. A client that keeps up costs nothing. */
  charge(): void {
    const bytes = this.#sendingBytes === 0 ? 0 : this.#sendingBytes + this.#queuedBytes()
    this.#claim?.resize(bytes > unchargedBytes ? bytes : 0)
  }
}

const readAheads = new WeakMap<ReadableStream, ReadAhead>()

export function setReadAhead(stream: ReadableStream, readAhead: ReadAhead): void {
  readAheads.set(stream, readAhead)
}

/** A source that has not said otherwise is taken to make its pieces on demand. */
export function readAheadOf(stream: ReadableStream): ReadAhead {
  return readAheads.get(stream) ?? new ReadAhead(() => 0)
}

/** Returns `stream`, which reads from `source`. */
export function withReadAheadOf<T extends ReadableStream>(source: ReadableStream, stream: T): T {
  setReadAhead(stream, readAheadOf(source))
  return stream
}
