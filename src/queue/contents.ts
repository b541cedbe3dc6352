/** Bodies of requests and responses: inline when they are short, else replicated files. */

import { Claim } from '../base/buffers.ts'
import { FndError } from '../base/errors.ts'
import type { ReplicatedBodies } from '../cluster/files/bodies.ts'
import { free } from '../http/relay.ts'
import type { Content, FileRef } from '../store/queue/commands.ts'
import { inlineBytesMax } from '../store/queue/entry.ts'

export const noBytes = new Uint8Array()

/** More than the log's own reserve, so that call results can still be recorded. */
const freeBytesMin = 128 * 2 ** 20

interface Upload {
  /** Is charged for the chunks that wait for the disk. */
  readonly appId: string
  /** Throws `FndError` to refuse the file before it is replicated. */
  readonly check: (file: FileRef) => void
}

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
    upload?: Upload,
  ): Promise<Content> {
    const isWhole = body instanceof Uint8Array
    if (isWhole && body.length <= Math.min(inlineBytesMax, this.#bytesMax)) return { head, body }
    const rest = this.#limitSize(isWhole ? [body] : body)
    const first: Uint8Array[] = []
    let bytes = 0
    while (bytes <= inlineBytesMax) {
      const { done, value } = await rest.next()
      if (done === true) return { head, body: Buffer.concat(first) }
      first.push(value)
      bytes += value.length
    }
    // The claim has no holder, because a chunk waits for the disk even if its upload is closed.
    const claim = upload && new Claim(undefined, upload.appId)
    claim?.resize(bytes)
    try {
      const chunks = concatChunks(first, rest)
      const file = await this.#files.put(isWhole ? chunks : freeEach(chunks, claim), upload?.check)
      return { head, body: noBytes, file }
    } finally {
      claim?.resize(0)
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

async function* concatChunks(first: Uint8Array[], rest: AsyncIterable<Uint8Array>) {
  // A slow upload must not keep its start, which is no longer charged.
  yield* first.splice(0)
  yield* rest
}

/** Thousands of uploads may wait for the disk, and must not keep what they have written. */
async function* freeEach(chunks: AsyncIterable<Uint8Array>, claim: Claim | undefined) {
  for await (const chunk of chunks) {
    claim?.resize(Math.max(claim.bytes, chunk.length))
    yield chunk
    claim?.resize(0)
    free(chunk)
  }
}
