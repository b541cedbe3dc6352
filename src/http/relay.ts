/**
 * Bytes on their way through, without a copy kept. A gigabyte passes in less than a second, faster
 * than the garbage collector comes by, so each piece is freed as soon as it was handed on.
 */

import { FndError } from '../errors.ts'
import { ExchangeError } from './exchange-error.ts'

/** Buffers below this may be slices of one that others use too (Node's pool has 8 KiB). */
const ownBytesMin = 16 * 1024

/** Frees the memory of a piece that nobody reads again. */
export function free(piece: Uint8Array): void {
  if (piece.length < ownBytesMin || !(piece.buffer instanceof ArrayBuffer)) return
  piece.buffer.transfer(0)
}

const skimmedBytesMax = 1024 * 1024

/**
 * Takes a body that nobody wants. One that ends soon leaves its connection and its instance usable,
 * and to break off would cost them; a long one is broken off.
 */
export async function skim(body: ReadableStream<Uint8Array>): Promise<void> {
  const reader = body.getReader() as ReadableStreamDefaultReader<Uint8Array>
  let bytes = 0
  try {
    for (;;) {
      const { done, value } = await reader.read()
      if (done) return
      bytes += value.length
      free(value)
      if (bytes > skimmedBytesMax) return await reader.cancel()
    }
  } catch (error) {
    // The runner has already been told that the exchange broke.
    if (!isExpected(error)) throw error
  }
}

/** The function's connection broke, or that to the node on which it runs. */
export function isExpected(error: unknown): boolean {
  return error instanceof ExchangeError || error instanceof FndError
}
