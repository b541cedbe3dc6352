/** Prepares the body of a request for a dispatcher. */

/** Only a stream cannot be sent again after a redirect. */
export type OutgoingBody = string | Buffer | FormData | AsyncIterable<Uint8Array> | null

export function isStreamed(body: unknown): body is AsyncIterable<Uint8Array> {
  return body instanceof ReadableStream || Symbol.asyncIterator in Object(body)
}

/** `given` is the option `body`. A `MockAgent` compares texts and forms, and no bytes. */
export async function bodyOf(
  request: Request,
  given: unknown,
  isMocked: boolean,
): Promise<OutgoingBody> {
  if (typeof given === 'string' || (isMocked && given instanceof FormData)) return given
  if (given instanceof URLSearchParams) return given.toString()
  if (given !== undefined && given !== null && !isStreamed(given)) {
    return Buffer.from(await request.arrayBuffer())
  }
  if (request.body === null) return null
  const reader = request.body.getReader()
  if (isStreamed(given)) return chunksOf(reader, [])
  const body = await readIfComplete(reader)
  return isMocked && body instanceof Buffer ? body.toString() : body
}

type Reader = Pick<ReadableStreamDefaultReader<Uint8Array>, 'read' | 'cancel'>

const readAheadBytesMax = 64 * 1024 * 1024

/**
 * A `Request` does not tell whether its body was given as a stream. One that ends without waiting
 * is sent with its length, which many servers require.
 */
async function readIfComplete(reader: Reader): Promise<OutgoingBody> {
  const waited = new Promise<undefined>(resolve => setImmediate(() => resolve(undefined)))
  const chunks: Uint8Array[] = []
  for (let bytes = 0; ;) {
    const next = reader.read()
    const result = await Promise.race([next, waited])
    if (result?.done) return Buffer.concat(chunks)
    if (result === undefined || bytes > readAheadBytesMax) return chunksOf(reader, chunks, next)
    chunks.push(Buffer.from(result.value))
    bytes += result.value.length
  }
}

async function* chunksOf(reader: Reader, read: Uint8Array[], next?: ReturnType<Reader['read']>) {
  try {
    yield* read.splice(0)
    let result = await (next ?? reader.read())
    for (; !result.done; result = await reader.read()) yield result.value
  } finally {
    // A stream that has failed rejects this with the error that is already being thrown.
    reader.cancel().catch(() => undefined)
  }
}
