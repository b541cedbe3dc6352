/** Bounds the memory of a group of connections whose receivers read slowly, or not at all. */

interface Holder {
  reset(): void
}

export class Backlog {
  readonly #bytesMax: number
  readonly #onReset: () => void
  /** The connection that has had unsent bytes for the longest time comes first. */
  readonly #holders = new Map<Holder, number>()
  #bytes = 0

  constructor(bytesMax: number, onReset: () => void) {
    this.#bytesMax = bytesMax
    this.#onReset = onReset
  }

  /** May reset connections, including `holder`. */
  hold(holder: Holder, bytes: number): void {
    this.#holders.set(holder, (this.#holders.get(holder) ?? 0) + bytes)
    this.#bytes += bytes
    for (const oldest of this.#holders.keys()) {
      if (this.#bytes <= this.#bytesMax) return
      this.release(oldest)
      this.#onReset()
      oldest.reset()
    }
  }

  release(holder: Holder): void {
    this.#bytes -= this.#holders.get(holder) ?? 0
    this.#holders.delete(holder)
  }
}
