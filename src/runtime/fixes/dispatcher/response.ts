/** Makes the `Response` of `fetch` from what a dispatcher has received. */
import type { Readable, Transform } from 'node:stream'
import type { Incoming } from './exchange.ts'

export interface ResponseFacts {
  readonly url: string
  readonly redirected: boolean
  readonly method: string
  readonly signal: AbortSignal
}

export function responseOf(incoming: Incoming, facts: ResponseFacts): Response {
  const { status, statusText, headers, body } = incoming
  const { url, redirected, method, signal } = facts
  const hasBody = method !== 'HEAD' && ![204, 205, 304].includes(status)
  if (!hasBody) body.resume()
  const stream = hasBody ? webStreamOf(decoded(incoming), body, signal) : null
  // A server may send a status that the constructor refuses.
  const response = new Response(stream, { status: Math.min(status, 599), statusText, headers })
  return withFields(response, { url, redirected, status, type: 'basic' })
}

function withFields(response: Response, fields: object): Response {
  const copy = response.clone.bind(response)
  const clone = () => withFields(copy() as Response, fields)
  for (const [name, value] of Object.entries({ ...fields, clone })) {
    Object.defineProperty(response, name, { value, configurable: true, writable: name === 'clone' })
  }
  return response
}

/** Closes the connection of a body that nothing can read any more, as Node does. */
let unread: FinalizationRegistry<Readable> | undefined

function webStreamOf(source: AsyncIterable<Buffer>, body: Readable, signal: AbortSignal) {
  const chunks = source[Symbol.asyncIterator]()
  const stream = new ReadableStream(
    {
      type: 'bytes',
      async pull(controller: ReadableByteStreamController) {
        const next = await chunks.next().catch(cause => {
          throw signal.aborted ? signal.reason : new TypeError('terminated', { cause })
        })
        signal.throwIfAborted()
        // The stream takes a chunk's memory over, and the dispatcher may still use that.
        if (!next.done) return controller.enqueue(new Uint8Array(next.value))
        controller.close()
        controller.byobRequest?.respond(0)
      },
      cancel: () => void body.destroy(),
    } as never,
    { highWaterMark: 0 },
  )
  unread ??= new FinalizationRegistry(one => one.destroy())
  unread.register(stream, body)
  return stream
}

const codingsMax = 5

/** A body with an unknown coding stays as it is. */
function decoded({ headers, body }: Incoming): AsyncIterable<Buffer> {
  const codings = headers.get('content-encoding')?.toLowerCase().split(',') ?? []
  if (codings.length > codingsMax) {
    body.destroy()
    throw new Error(`too many content-encodings in response: ${codings.length}`)
  }
  const names = codings.map(name => name.trim()).reverse()
  if (!names.every(name => /^(?:(?:x-)?gzip|deflate|br|zstd)$/.test(name))) return body
  return names.reduce<AsyncIterable<Buffer>>(decode, body)
}

async function* decode(source: AsyncIterable<Buffer>, coding: string): AsyncGenerator<Buffer> {
  const rest = source[Symbol.asyncIterator]()
  const first = await rest.next()
  if (first.done) return
  async function* all() {
    yield first.value
    yield* { [Symbol.asyncIterator]: () => rest }
  }
  const { pipeline } = process.getBuiltinModule('node:stream')
  // An error also destroys the decoder, and so reaches its reader.
  yield* pipeline(all, decoderOf(coding, first.value), () => undefined)
}

/** Like browsers, these accept data that lacks its end, and `deflate` without its header. */
function decoderOf(coding: string, [firstByte = 0]: Buffer): Transform {
  const zlib = process.getBuiltinModule('node:zlib')
  const { BROTLI_OPERATION_FLUSH, Z_SYNC_FLUSH, ZSTD_e_flush } = zlib.constants
  if (coding === 'br') return zlib.createBrotliDecompress({ finishFlush: BROTLI_OPERATION_FLUSH })
  if (coding === 'zstd') return zlib.createZstdDecompress({ finishFlush: ZSTD_e_flush })
  const options = { finishFlush: Z_SYNC_FLUSH }
  if (coding !== 'deflate') return zlib.createGunzip(options)
  return (firstByte & 0x0f) === 8 ? zlib.createInflate(options) : zlib.createInflateRaw(options)
}
