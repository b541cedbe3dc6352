/** The headers that Cloudflare acts on around `fetch`. Only code that uses them pays for them. */
import type { Manifest } from '../../model/manifests/manifest.ts'
import { peerOf } from '../caller.ts'

type Fetch = (...args: unknown[]) => unknown

export function withCloudflareHeaders(
  call: Fetch,
  { connectingIp, encodesBody }: Pick<Manifest, 'connectingIp' | 'encodesBody'>,
): Fetch {
  if (!connectingIp && !encodesBody) return call
  return (request, env, ctx) => {
    if (connectingIp) setConnectingIp((request as Request).headers)
    const value = call(request, env, ctx)
    if (!encodesBody) return value
    return value instanceof Promise ? value.then(encodeAsLabelled) : encodeAsLabelled(value)
  }
}

/** Workers trust this header, so a value from the caller never stays. */
function setConnectingIp(headers: Headers): void {
  const address = headers.get('fnd-client-address') ?? peerOf(headers.get('x-forwarded-for'))
  if (address === undefined) headers.delete('cf-connecting-ip')
  else headers.set('cf-connecting-ip', address)
}

type Coding = 'gzip' | 'br'

/**
 * Compresses a body as its `Content-Encoding` says, unless it is compressed already. The bytes have
 * to tell: Bun's `Response` drops `encodeBody`, and code for other runtimes does not set it.
 */
export function encodeAsLabelled(response: unknown): unknown {
  if (!(response instanceof Response)) return response
  const coding = response.headers.get('content-encoding')
  if (coding !== 'gzip' && coding !== 'br') return response
  // A range begins in the middle of the compressed bytes.
  if (response.status === 206 || response.body === null) return response
  return encode(response, response.body, coding)
}

async function encode(response: Response, body: ReadableStream, coding: Coding): Promise<Response> {
  const { status } = response
  const headers = new Headers(response.headers)
  const { start, whole } = await peek(body)
  const isWhole = whole instanceof Uint8Array
  if (isEncoded(start, coding, isWhole)) return new Response(whole, { status, headers })
  headers.delete('content-length')
  // Bun sets the type of a text body only when sending it, and by then this one is a stream.
  if (!headers.has('content-type')) headers.set('content-type', 'text/plain;charset=utf-8')
  return new Response(compress(whole, coding), { status, headers })
}

const gzipMagic = Buffer.of(0x1f, 0x8b)

/** Reads the start of a body. `whole` is all of it: bytes if it ends there, or else a stream. */
async function peek(body: ReadableStream) {
  const reader = body.getReader()
  let start = Buffer.alloc(0)
  while (start.length < gzipMagic.length) {
    const { done, value } = await reader.read()
    if (done) return { start, whole: start }
    start = Buffer.concat([start, Buffer.from(value)])
  }
  let next: ReturnType<typeof reader.read> | undefined = reader.read()
  const ready = await Promise.race([next, new Promise<void>(resolve => setImmediate(resolve))])
  if (ready?.done === true) return { start, whole: start }
  const whole = new ReadableStream<Uint8Array>({
    start: controller => controller.enqueue(start),
    async pull(controller) {
      const { done, value } = await (next ?? reader.read())
      next = undefined
      if (done) controller.close()
      else controller.enqueue(value instanceof Uint8Array ? value : Buffer.from(value))
    },
    cancel: reason => reader.cancel(reason),
  })
  return { start, whole }
}

/** Loading it would add to the cold start of every function. */
const zlib = () => require('node:zlib') as typeof import('node:zlib')

const sampleBytes = 4096

/** Brotli has no magic number, so a sample is decoded. */
function isEncoded(start: Buffer, coding: Coding, isWhole: boolean): boolean {
  if (coding === 'gzip') return gzipMagic.equals(start.subarray(0, gzipMagic.length))
  const sample = start.subarray(0, sampleBytes)
  const isCut = !isWhole || start.length > sampleBytes
  // Some text reads as the header of a block that is yet to come.
  if (isCut && !/[^\t\n\r -\ufffc]/.test(new TextDecoder().decode(sample, { stream: true }))) {
    return false
  }
  const { brotliDecompressSync, constants } = zlib()
  const cut = isCut ? { finishFlush: constants.BROTLI_OPERATION_FLUSH } : {}
  try {
    const options = { ...cut, maxOutputLength: 16 * sampleBytes, info: true }
    const { engine } = brotliDecompressSync(sample, options) as unknown as Decoded
    // The decoder ignores what follows the end, and one letter can be a whole, empty stream.
    return engine.bytesWritten === sample.length
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ERR_BUFFER_TOO_LARGE'
  }
}

interface Decoded {
  readonly engine: { readonly bytesWritten: number }
}

/** Each piece of a stream is flushed, so that the caller gets it at once. */
function compress(body: Uint8Array | ReadableStream, coding: Coding): Uint8Array | ReadableStream {
  const { constants, ...z } = zlib()
  // The default quality is meant for files that are compressed once.
  const params = { [constants.BROTLI_PARAM_QUALITY]: 4 }
  if (body instanceof Uint8Array) {
    return coding === 'gzip' ? z.gzipSync(body) : z.brotliCompressSync(body, { params })
  }
  const { Duplex } = require('node:stream') as typeof import('node:stream')
  const compressor =
    coding === 'gzip'
      ? z.createGzip({ flush: constants.Z_SYNC_FLUSH })
      : z.createBrotliCompress({ params, flush: constants.BROTLI_OPERATION_FLUSH })
  return body.pipeThrough(Duplex.toWeb(compressor) as unknown as TransformStream)
}
