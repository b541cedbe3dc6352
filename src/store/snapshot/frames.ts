/**
 * Framing for file transfers between nodes: u32 length, u32 CRC-32C and the payload, little-endian.
 * A receiver stores only complete frames, so that it can resume after a broken connection.
 */
import { open } from 'node:fs/promises'
import { crc32c } from '../../base/crc32c.ts'
import { FndError } from '../../base/errors.ts'

export const frameBytesMax = 1024 * 1024
/** Small enough that checksum and encryption of a frame do not block the event loop. */
export const frameBytesTarget = 256 * 1024
const headerBytes = 8

/** Reads the file from `fromOffset` on as frames. */
export async function* framesOf(
  path: string,
  fromOffset: number,
): AsyncGenerator<Uint8Array, void, undefined> {
  const file = await open(path, 'r')
  try {
    for (let offset = fromOffset; ;) {
      const frame = new Uint8Array(headerBytes + frameBytesTarget)
      const { bytesRead } = await file.read(frame, headerBytes, frameBytesTarget, offset)
      if (bytesRead === 0) return
      const view = new DataView(frame.buffer)
      view.setUint32(0, bytesRead, true)
      view.setUint32(4, crc32c(frame, headerBytes, headerBytes + bytesRead), true)
      yield frame.subarray(0, headerBytes + bytesRead)
      offset += bytesRead
    }
  } finally {
    await file.close()
  }
}

/**
 * Yields the payloads of the frames in an arbitrarily chunked stream. Throws `FndError`
 * `snapshot-invalid` for a checksum mismatch, an oversized frame or a truncated one.
 */
export async function* contentsOf(
  stream: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array, void, undefined> {
  const header = new Uint8Array(headerBytes)
  const view = new DataView(header.buffer)
  let contents = new Uint8Array()
  /** Bytes of the current frame received so far, including its header. */
  let have = 0
  for await (const chunk of stream) {
    for (let at = 0; at < chunk.length;) {
      const isHeader = have < headerBytes
      const target = isHeader ? header : contents
      const from = isHeader ? have : have - headerBytes
      const slice = chunk.subarray(at, at + target.length - from)
      target.set(slice, from)
      at += slice.length
      have += slice.length
      if (have < headerBytes) continue
      if (isHeader) contents = new Uint8Array(checkFrameLength(view.getUint32(0, true)))
      if (have < headerBytes + contents.length) continue
      if (crc32c(contents) !== view.getUint32(4, true)) {
        throw new FndError('snapshot-invalid', { detail: 'a frame failed its checksum' })
      }
      yield contents
      have = 0
    }
  }
  if (have > 0) throw new FndError('snapshot-invalid', { detail: 'the last frame is truncated' })
}

function checkFrameLength(length: number): number {
  if (length > 0 && length <= frameBytesMax) return length
  throw new FndError('snapshot-invalid', { detail: `invalid frame length of ${length} bytes` })
}
