/** Cuts the parts of a backup so that unchanged data gives the same pieces again. */
import { open } from 'node:fs/promises'

export const pieceBytesMax = 4 * 2 ** 20

export interface FileRange {
  readonly path: string
  readonly start: number
  readonly end: number
  readonly pieceBytes: number
}

/** Each piece is valid until the next is requested. */
export async function* piecesOfRange({
  path,
  start,
  end,
  pieceBytes,
}: FileRange): AsyncGenerator<Uint8Array> {
  await using file = await open(path)
  const buffer = Buffer.allocUnsafe(Math.min(pieceBytes, end - start))
  for (let at = start; at < end; at += pieceBytes) {
    const { bytesRead } = await file.read(buffer, 0, Math.min(pieceBytes, end - at), at)
    yield buffer.subarray(0, bytesRead)
  }
}

/** An empty chunk marks a place where the source wants a cut. */
export async function* piecesOfStream(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const held: Uint8Array[] = []
  let heldBytes = 0
  const cut = (): Uint8Array => {
    heldBytes = 0
    return Buffer.concat(held.splice(0))
  }
  for await (const chunk of chunks) {
    if (chunk.length === 0 && heldBytes > 0) yield cut()
    for (let at = 0; at < chunk.length;) {
      const slice = chunk.subarray(at, at + pieceBytesMax - heldBytes)
      held.push(slice)
      heldBytes += slice.length
      at += slice.length
      if (heldBytes === pieceBytesMax) yield cut()
    }
  }
  if (heldBytes > 0) yield cut()
}
