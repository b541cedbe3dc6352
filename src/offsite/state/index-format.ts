/**
 * The stored form of a file's index. Each point uploads it whole, so it is compact: a line of JSON
 * with the sizes and the runs of chunks that follow each other in a pack, and then the raw ids.
 */
import type { PackIndex, PlacedChunk } from './packing.ts'

/** An id is compared only with those of one file, so 72 bits are enough. */
export const chunkIdBytes = 9

type Run = [pack: number, offset: number, chunkSizes: number[]]

export function encodeIndex({ chunks, ...fields }: PackIndex): Buffer {
  const runs: Run[] = []
  let end = 0
  for (const [, bytes, pack, offset] of chunks) {
    const run = runs.at(-1)
    if (run?.[0] === pack && offset === end) run[2].push(bytes)
    else runs.push([pack, offset, [bytes]])
    end = offset + bytes
  }
  const ids = Buffer.from(chunks.map(([id]) => id).join(''), 'hex')
  return Buffer.concat([Buffer.from(`${JSON.stringify({ ...fields, runs })}\n`), ids])
}

export function decodeIndex(stored: Buffer): PackIndex {
  let idStart = stored.indexOf('\n') + 1
  const { runs, ...fields }: Omit<PackIndex, 'chunks'> & { runs: Run[] } = JSON.parse(
    stored.toString('utf8', 0, idStart),
  )
  const chunks: PlacedChunk[] = []
  for (const [pack, start, chunkSizes] of runs) {
    let offset = start
    for (const bytes of chunkSizes) {
      chunks.push([stored.toString('hex', idStart, idStart + chunkIdBytes), bytes, pack, offset])
      idStart += chunkIdBytes
      offset += bytes
    }
  }
  return { ...fields, chunks }
}
