/** Reads the body for handlers that get it whole, unless the instance's memory cannot take it. */

/**
 * The memory that an instance needs for each byte of a body, which is held as bytes, as text, and
 * as a value or in Base64. With half of this figure, repeated calls run out of memory.
 */
const memoryPerByte = 16

export class BodyTooLargeError extends Error {}

let memoryBytes: number | undefined

/** A spare runtime learns its memory only with its function. */
export function bodyBytesMax(): number {
  memoryBytes ??= Number(process.env.FN_MEMORY) * 2 ** 20 || Infinity
  return memoryBytes / memoryPerByte
}

export function tooLargeText(): string {
  return (
    `The body is larger than the ${bodyBytesMax()} bytes that the function's memory can take. ` +
    'Raise its memory, or stream the body with a fetch handler.'
  )
}

/** Throws `BodyTooLargeError`. A body of unknown length must be read with `readWholeBody`. */
export function hasFittingLength({ headers }: Request): boolean {
  const length = headers.get('content-length')
  if (Number(length) > bodyBytesMax()) throw new BodyTooLargeError(tooLargeText())
  return length !== null
}

/** Rejects with `BodyTooLargeError`. */
export async function readWholeBody(request: Request): Promise<ArrayBuffer> {
  if (hasFittingLength(request) || request.body === null) return request.arrayBuffer()
  const pieces: Uint8Array<ArrayBuffer>[] = []
  let bytes = 0
  // Cancelling the rest would close the connection before the response.
  for await (const piece of request.body.values({ preventCancel: true })) {
    bytes += piece.length
    if (bytes > bodyBytesMax()) throw new BodyTooLargeError(tooLargeText())
    pieces.push(piece)
  }
  return new Blob(pieces).arrayBuffer()
}
