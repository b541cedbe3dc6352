/**
 * Helpers for relaying bodies. A gigabyte passes in less than a second, faster than the garbage
 * collector runs, so each chunk is freed as soon as it has been sent.
 */

import { FndError } from '../base/errors.ts'
import { ExchangeError } from './client/exchange-error.ts'

/** Buffers below this may be slices of one that others use too (Node's pool has 8 KiB). */
const ownBytesMin = 16 * 1024

/** Frees the memory of a chunk that will not be read again. */
export function free(piece: Uint8Array): void {
  if (piece.length < ownBytesMin || !(piece.buffer instanceof ArrayBuffer)) return
  piece.buffer.transfer(0)
}

const discardedBytesMax = 1024 * 1024

/**
 * Discards an unwanted body. A short one is read completely, which keeps its connection and its
 * instance usable; a long one is cancelled.
 */
export async function discardBody(body: ReadableStream<Uint8Array>): Promise<void> {
  const reader = body.getReader() as ReadableStreamDefaultReader<Uint8Array>
  let bytes = 0
  try {
    for (;;) {
      const { done, value } = await reader.read()
      if (done) return
      bytes += value.length
      free(value)
      if (bytes > discardedBytesMax) return await reader.cancel()
    }
  } catch (error) {
    // The runner already knows that the exchange failed.
    if (!isExpected(error)) throw error
  }
}

/** Whether the connection to the function, or to the node that runs it, failed. */
export function isExpected(error: unknown): boolean {
  return error instanceof ExchangeError || error instanceof FndError
}
