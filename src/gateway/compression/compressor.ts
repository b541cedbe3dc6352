/** Compresses the responses of functions, within bounds on memory and threads. */
import { promisify } from 'node:util'
import * as zlib from 'node:zlib'
import { Lanes } from '../../base/serial.ts'
import { acceptedCodings, type Coding } from '../../http/content.ts'
import { withReadAheadOf } from '../../http/read-ahead.ts'
import { free } from '../../http/relay.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import { cancel, type RawResponse } from '../../http/server/response.ts'
import { withKnownTag } from './etags.ts'
import { mayCompress, withCoding, withVary } from './headers.ts'

/** Up to this size, the work costs the event loop no more than handing it to a thread. */
const inlineBytesMax = 4096
/** Responses in compression, each with about 2 MB of state. Further ones are sent as they are. */
export const activeMax = { app: 64, node: 128 } as const

const { constants } = zlib
const params = { [constants.BROTLI_PARAM_QUALITY]: 4, [constants.BROTLI_PARAM_LGWIN]: 18 }
const level = 4

/** A stream is flushed after each piece, so that a page that is rendered in parts arrives so. */
const encoders = {
  br: {
    inline: (body: Uint8Array) => zlib.brotliCompressSync(body, { params }),
    whole: (body: Uint8Array) => promisify(zlib.brotliCompress)(body, { params }),
    stream: () => zlib.createBrotliCompress({ params, flush: constants.BROTLI_OPERATION_FLUSH }),
  },
  gzip: {
    inline: (body: Uint8Array) => zlib.gzipSync(body, { level }),
    whole: (body: Uint8Array) => promisify(zlib.gzip)(body, { level }),
    stream: () => zlib.createGzip({ level, flush: constants.Z_SYNC_FLUSH }),
  },
}

export class Compressor {
  /** The thread pool also reads and writes files, so compression gets only a part of it. */
  readonly #threads = new Lanes(Math.ceil(navigator.hardwareConcurrency / 2))
  readonly #active = new Set<{ readonly appId: string }>()

  async compress(
    appId: string,
    request: Pick<HttpRequest, 'method' | 'headers'>,
    given: RawResponse,
  ): Promise<RawResponse> {
    // A cache replaces the stored headers with those of a 304.
    if (given.status === 304) {
      return { ...given, lines: withVary(withKnownTag(given.lines, request)) }
    }
    if (!mayCompress(given)) return given
    const plain = { ...given, lines: withVary(given.lines) }
    const [coding] = acceptedCodings(request.headers.get('accept-encoding') ?? '')
    if (coding === undefined) return plain
    const head = { status: given.status, lines: withCoding(plain.lines, coding), length: undefined }
    const { body } = given
    if (request.method === 'HEAD') return { ...head, body }
    const whole = (bytes: Uint8Array): RawResponse => ({
      ...head,
      body: bytes,
      length: bytes.length,
    })
    if (body instanceof Uint8Array && body.length <= inlineBytesMax) {
      return whole(encoders[coding].inline(body))
    }
    const release = this.#admit(appId)
    if (release === undefined) return plain
    if (body instanceof Uint8Array) {
      return whole(await this.#threads.run(() => encoders[coding].whole(body)).finally(release))
    }
    return { ...head, body: this.#stream(body, coding, given.ownsPieces === true, release) }
  }

  /** Returns the function that ends the admission, or undefined if there is no room. */
  #admit(appId: string): (() => void) | undefined {
    const own = [...this.#active].filter(one => one.appId === appId)
    if (own.length >= activeMax.app || this.#active.size >= activeMax.node) return undefined
    const admission = { appId }
    this.#active.add(admission)
    return () => void this.#active.delete(admission)
  }

  #stream(
    body: ReadableStream<Uint8Array>,
    coding: Coding,
    ownsPieces: boolean,
    release: () => void,
  ): ReadableStream<Uint8Array> {
    const reader = body.getReader()
    const encoder = encoders[coding].stream()
    const output: Uint8Array[] = []
    let step: PromiseWithResolvers<void> | undefined
    encoder.on('data', piece => output.push(piece))
    encoder.on('error', error => step?.reject(error))
    encoder.on('close', () => step?.resolve())
    const encode = async (piece: Uint8Array | undefined): Promise<void> => {
      if (encoder.destroyed) return
      step = Promise.withResolvers()
      if (piece === undefined) encoder.end()
      else encoder.write(piece, error => (error ? step?.reject(error) : step?.resolve()))
      await step.promise
    }
    const stop = (): void => {
      release()
      encoder.destroy()
      cancel(reader)
    }
    const pull = async (stream: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
      try {
        const { done, value } = await reader.read()
        await this.#threads.run(() => encode(value))
        // This throws after a cancellation, when a thread may still be reading the piece.
        stream.enqueue(Buffer.concat(output.splice(0)))
        if (!done) return ownsPieces ? free(value) : undefined
        stream.close()
      } catch (error) {
        stream.error(error)
      }
      stop()
    }
    return withReadAheadOf(body, new ReadableStream({ pull, cancel: stop }, { highWaterMark: 0 }))
  }
}
