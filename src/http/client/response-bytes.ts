/** Helpers that slice responses with as few allocations as possible. */
import type { ParsedResponseHead } from '../wire.ts'

/** Caches the last response head, so that an identical one need not be parsed again. */
export class LastHead {
  #head: ParsedResponseHead | null = null
  #bytes: Buffer = Buffer.alloc(0)

  /** Length of the head, including its final empty line. */
  get length(): number {
    return this.#bytes.length
  }

  /** The head when `bytes` start with it. */
  match(bytes: Buffer): ParsedResponseHead | null {
    const { length } = this.#bytes
    if (this.#head === null || bytes.length < length) return null
    return bytes.compare(this.#bytes, 0, length, 0, length) === 0 ? this.#head : null
  }

  remember(head: ParsedResponseHead, bytes: Uint8Array): void {
    this.#head = head
    this.#bytes = Buffer.from(bytes)
  }
}

/** Bodies up to this size are copied out of the receive buffer. */
const copiedBytesMax = 4096

/**
 * Slices received bytes. Short slices are copied, which costs less than a view: a view makes the
 * runtime allocate an `ArrayBuffer` object for the whole buffer.
 */
export function sliceBody(bytes: Buffer, from: number, to: number): Uint8Array {
  if (to - from > copiedBytesMax) return bytes.subarray(from, to)
  const copy = new Uint8Array(to - from)
  bytes.copy(copy, 0, from, to)
  return copy
}
