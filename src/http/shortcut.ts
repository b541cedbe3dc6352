/**
 * Lets the writer of a stream hand a piece directly to its reader, while that has nothing else to
 * do. The stream's queue and promises cost more than the relay of a small WebSocket message.
 */

export class Shortcut {
  /** Set by a reader that supports it. It returns false for a piece that must be queued. */
  take: ((piece: Uint8Array) => boolean) | undefined
  /** The pieces that are in the stream, or that its reader has not finished. */
  #queuedCount = 0

  /** If this returns false, the writer must put the piece into the stream. */
  offer(piece: Uint8Array): boolean {
    if (this.#queuedCount === 0 && this.take?.(piece)) return true
    this.#queuedCount += 1
    return false
  }

  /** The reader calls this when it has passed on a piece from the stream. */
  finishPiece(): void {
    this.#queuedCount -= 1
  }
}

const shortcuts = new WeakMap<ReadableStream, Shortcut>()

/** If another stream stands between the writer and the reader, no piece takes the shortcut. */
export function shortcutOf(stream: ReadableStream): Shortcut {
  return shortcuts.getOrInsertComputed(stream, () => new Shortcut())
}
