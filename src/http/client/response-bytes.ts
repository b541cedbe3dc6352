/** Slices responses with as few allocations as possible. */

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
