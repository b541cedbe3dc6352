/**
 * Bun's server says the length of an answer only where it is given the whole of it, and callers who
 * download want to know it. So answers of a known length are gathered, as long as they come quickly
 * and there is room; all others go out as they come.
 */

import type { Reply } from '../http/exchange.ts'
import { ExchangeError } from '../http/exchange-error.ts'

const wholeBytesMax = 16 * 1024 * 1024
const heldBytesMax = 64 * 1024 * 1024
/** Time limits of buffering: between two chunks, and in total. */
const pauseMsMax = 250
const gatherMsMax = 2000

/** Bytes of answers that are being buffered or are not yet sent. */
let heldBytes = 0
/** A `Response` lives until its caller has all of it. */
const sent = new FinalizationRegistry<number>(bytes => {
  heldBytes -= bytes
})

type Reader = ReadableStreamDefaultReader<Uint8Array>

/** The length of a reply that is worth to be gathered; 0 for all others. */
export function gatherable({ body, length = 0 }: Reply): number {
  if (!(body instanceof ReadableStream) || length > wholeBytesMax) return 0
  return heldBytes + length > heldBytesMax ? 0 : length
}

/** Buffers the reply if it arrives in time, and passes it to `respond`. */
export async function respondWhole(
  reply: Reply,
  respond: (reply: Reply) => Response,
): Promise<Response> {
  const length = gatherable(reply)
  heldBytes += length
  const response = respond({ ...reply, body: await gathered(reply, length) })
  sent.register(response, length)
  return response
}

async function gathered(reply: Reply, length: number): Promise<Reply['body']> {
  if (!(reply.body instanceof ReadableStream)) return reply.body
  const reader = reply.body.getReader() as Reader
  const whole = new Uint8Array(length)
  const untilMs = performance.now() + gatherMsMax
  let bytes = 0
  for (;;) {
    const next = reader.read()
    const patienceMs = Math.min(pauseMsMax, untilMs - performance.now())
    const part = await Promise.race([next, Bun.sleep(patienceMs)]).catch(broken)
    if (part === undefined) return resumed(whole.subarray(0, bytes), next, reader)
    if (part.done) return whole
    whole.set(part.value, bytes)
    bytes += part.value.length
  }
}

/** A read error can be dropped here, because the next read reports it again. */
function broken(error: unknown): undefined {
  if (!(error instanceof ExchangeError)) throw error
}

/** A stream of the buffered chunks followed by the rest. */
function resumed(
  start: Uint8Array,
  next: ReturnType<Reader['read']>,
  reader: Reader,
): ReadableStream<Uint8Array> {
  let first: typeof next | undefined = next
  return new ReadableStream<Uint8Array>({
    start: sink => {
      if (start.length > 0) sink.enqueue(start.slice())
    },
    pull: async sink => {
      const part = await (first ?? reader.read())
      first = undefined
      if (part.done) sink.close()
      else sink.enqueue(part.value)
    },
    cancel: reason => reader.cancel(reason),
  })
}
