/** Writes a new file with holes in place of its zeros, as the checkout of a snapshot does. */

import { open } from 'node:fs/promises'
import { Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'

const blockBytes = 4096
const zeros = Buffer.alloc(blockBytes)
/** The disk's free space is checked once for this much data. */
const admittedBytesMax = 8 * 2 ** 20

/** `admit` is asked only for the bytes that are written, and throws to refuse them. */
export async function writeSparseFile(
  path: Buffer,
  content: AsyncIterable<Uint8Array>,
  size: number,
  admit?: (bytes: number) => void | Promise<void>,
): Promise<void> {
  await using file = await open(path, 'wx')
  let offset = 0
  let admittedBytes = 0
  const writeChunk = async (chunk: Buffer): Promise<void> => {
    for (const [start, end] of rangesWithData(chunk, offset)) {
      if (admittedBytes <= 0) {
        admittedBytes = Math.min(admittedBytesMax, size - offset - start)
        await admit?.(admittedBytes)
      }
      admittedBytes -= end - start
      for (let at = start; at < end;) {
        at += (await file.write(chunk, at, end - at, offset + at)).bytesWritten
      }
    }
    offset += chunk.length
  }
  const sink = new Writable({
    write: (chunk, _encoding, done) => void writeChunk(chunk).then(() => done(), done),
  })
  await pipeline(content, sink)
  await file.truncate(size)
}

/**
 * The ranges of a chunk that are not all zeros. `offset` is the chunk's position in the file, to
 * whose blocks the ranges are aligned.
 */
function rangesWithData(chunk: Buffer, offset: number): [start: number, end: number][] {
  const ranges: [start: number, end: number][] = []
  for (let start = 0; start < chunk.length;) {
    const end = Math.min(chunk.length, start + blockBytes - ((offset + start) % blockBytes))
    if (!chunk.subarray(start, end).equals(zeros.subarray(0, end - start))) {
      const last = ranges.at(-1)
      if (last?.[1] === start) last[1] = end
      else ranges.push([start, end])
    }
    start = end
  }
  return ranges
}
