/** Adapters for bodies that are generated while they are read. */

/** Cancelling the stream ends the iteration. */
export function streamOf(body: AsyncIterable<Uint8Array>): ReadableStream<Uint8Array> {
  const iterator = body[Symbol.asyncIterator]()
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      const part = await iterator.next()
      if (part.done === true) controller.close()
      else controller.enqueue(part.value)
    },
    async cancel() {
      await iterator.return?.()
    },
  })
}

/** Joins chunks until they have `bytesMin`, for a reader to which each one costs a system call. */
export async function* joinChunks(
  chunks: AsyncIterable<Uint8Array>,
  bytesMin: number,
): AsyncGenerator<Uint8Array> {
  const parts: Uint8Array[] = []
  let bytes = 0
  const take = (): Uint8Array => {
    const taken = parts.splice(0)
    bytes = 0
    return taken.length === 1 ? (taken[0] as Uint8Array) : Buffer.concat(taken)
  }
  for await (const chunk of chunks) {
    parts.push(chunk)
    bytes += chunk.length
    if (bytes >= bytesMin) yield take()
  }
  if (bytes > 0) yield take()
}
