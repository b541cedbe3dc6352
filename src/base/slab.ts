/** Zeroed memory within a slab. `view` is that of the whole slab, in which `bytes` begin `at`. */
export interface Piece {
  readonly bytes: Uint8Array
  readonly view: DataView
  readonly at: number
}

const slabBytes = 16 * 1024
const pieceBytesMax = slabBytes / 8

/**
 * Cuts short-lived records from shared buffers, because a buffer and a view for each would cost
 * more than encoding a small one. No memory is used twice, so a piece stays valid.
 */
export class Slab {
  #view = new DataView(new ArrayBuffer(0))
  #buffer = this.#view.buffer
  #at = slabBytes

  take(length: number): Piece {
    if (length > pieceBytesMax) {
      const bytes = new Uint8Array(length)
      return { bytes, view: new DataView(bytes.buffer), at: 0 }
    }
    if (this.#at + length >= slabBytes) {
      this.#buffer = new ArrayBuffer(slabBytes)
      this.#view = new DataView(this.#buffer)
      this.#at = 0
    }
    const at = this.#at
    this.#at += length
    return { bytes: new Uint8Array(this.#buffer, at, length), view: this.#view, at }
  }
}
