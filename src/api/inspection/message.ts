/** Puts a function's request or response into JSON, where a browser acts on none of it. */
import type { WireBody } from '../../wire/exec.ts'

export const bodyBytesMax = 2 ** 20
/** A stream of events may never end. */
export const bodyWaitMs = 10_000

type Body = Uint8Array | ReadableStream<Uint8Array> | null

export async function bodyToWire(body: Body, waitMs = bodyWaitMs): Promise<WireBody> {
  const { bytes, isWhole } =
    body instanceof ReadableStream
      ? await readStart(body, waitMs)
      : { bytes: body ?? new Uint8Array(), isWhole: true }
  const truncated = !isWhole || bytes.length > bodyBytesMax
  const kept = bytes.subarray(0, bodyBytesMax)
  try {
    const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
    // The cut may fall inside a character.
    return { body: decoder.decode(kept, { stream: truncated }), truncated }
  } catch (cause) {
    if (!(cause instanceof TypeError)) throw cause
    return { body_base64: Buffer.from(kept).toString('base64'), truncated }
  }
}

async function readStart(stream: ReadableStream<Uint8Array>, waitMs: number) {
  const reader = stream.getReader()
  const chunks: Uint8Array[] = []
  let isWhole = true
  const stop = () => {
    isWhole = false
    // A stream that has failed rejects this too, and its reader already knows.
    reader.cancel().catch(() => undefined)
  }
  const timer = setTimeout(stop, waitMs)
  for (let bytes = 0; isWhole;) {
    const part = await reader.read().catch(stop)
    if (!part || part.done) break
    chunks.push(part.value)
    bytes += part.value.length
    if (bytes > bodyBytesMax) stop()
  }
  clearTimeout(timer)
  return { bytes: Buffer.concat(chunks), isWhole }
}
