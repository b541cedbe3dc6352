/** Bodies of requests and responses: inline when they are short, else replicated files. */

import { FndError } from '../base/errors.ts'
import type { ReplicatedBodies } from '../cluster/files/bodies.ts'
import { free } from '../http/relay.ts'
import type { Content, FileRef } from '../store/queue/commands.ts'
import { inlineBytesMax } from '../store/queue/entry.ts'

export const noBytes = new Uint8Array()

/** More than the log's own reserve, so that call results can still be recorded. */
const freeBytesMin = 128 * 2 ** 20

export class Contents {
  readonly #files: ReplicatedBodies
  readonly #bytesMax: number
  readonly #freeBytes: () => number

  constructor(files: ReplicatedBodies, bytesMax: number, freeBytes: () => number) {
    this.#files = files
    this.#bytesMax = bytesMax
    this.#freeBytes = freeBytes
  }

  /** Throws `FndError` `request-body-too-large` or `disk-full`. */
  checkFits(bytes: number): void {
    if (bytes > this.#bytesMax) {
      const detail = `the limit for a queued body is ${this.#bytesMax} bytes (FND_QUEUE_MAX_BODY)`
      throw new FndError('request-body-too-large', { detail })
    }
    if (this.#freeBytes() < freeBytesMin + bytes) throw new FndError('disk-full')
  }

  /**
   * A file is on a majority of the disks when this resolves. The chunks of a stream are freed.
   * Rejects with `FndError`.
   */
  async store(
    head: Uint8Array,
    body: Uint8Array | AsyncIterable<Uint8Array>,
    check?: (file: FileRef) => void,
  ): Promise<Content> {
    const isWhole = body instanceof Uint8Array
    if (isWhole && body.length <= Math.min(inlineBytesMax, this.#bytesMax)) return { head, body }
    const rest = this.#limitSize(isWhole ? [body] : body)
    const first: Uint8Array[] = []
    for (let bytes = 0; bytes <= inlineBytesMax;) {
      const { done, value } = await rest.next()
      if (done === true) return { head, body: Buffer.concat(first) }
      first.push(value)
      bytes += value.length
    }
    try {
      const chunks = concatChunks(first, rest)
      const file = await this.#files.put(isWhole ? chunks : freeEach(chunks), check)
      return { head, body: noBytes, file }
    } finally {
      await rest.return()
    }
  }

  /** Fetches a file that this node lacks. Rejects with `FndError`. */
  async open({ body, file }: Content): Promise<Uint8Array | ReadableStream<Uint8Array>> {
    return file === undefined ? body : this.#files.read(file.hash)
  }

  async *#limitSize(
    chunks: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array, void> {
    let bytes = 0
    for await (const chunk of chunks) {
      bytes += chunk.length
      this.checkFits(bytes)
      yield chunk
    }
  }
}

async function* concatChunks(first: readonly Uint8Array[], rest: AsyncIterable<Uint8Array>) {
  yield* first
  yield* rest
}

/** Thousands of uploads may wait for the disk, and must not keep what they have written. */
async function* freeEach(chunks: AsyncIterable<Uint8Array>) {
  for await (const chunk of chunks) {
    yield chunk
    free(chunk)
  }
}
