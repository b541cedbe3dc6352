/**
 * Calls over stdin and stdout of one container, in the formats `http`, `json` and `cloudevent`.
 * Responses carry no call id, so any unexpected output stops the container.
 */

import { FndError } from '../../../base/errors.ts'
import { systemClock } from '../../../base/time/clock.ts'
import { withTimeout } from '../../../base/time/wait.ts'
import type { ExchangeLimits } from '../../../http/client/exchange.ts'
import { headerOf } from '../../../http/headers.ts'
import { chunkFrom } from '../../../http/wire.ts'
import type { Exit, FnSpec } from '../../driver.ts'
import type { StdioExchange } from './exchange.ts'
import { type FormatCall, ironPayload, readCall } from './format-call.ts'
import { eventText, parseEventResponse } from './format-cloudevent.ts'
import { failureOf, invalidResponseError } from './format-error.ts'
import { isBlank, ResponseBodyReader, ResponseHeadReader, requestHead } from './format-http.ts'
import {
  jsonBodyBytesMax,
  jsonResponseBytesMax,
  ObjectScanner,
  parseJsonResponse,
  requestText,
} from './format-json.ts'
import { formatResponseHeaders } from './format-response.ts'
import { ContainerGone, type Stdio } from './protocol.ts'
import { sniffContentType } from './sniff.ts'

/** A body of unknown length is buffered up to this size, because old FDKs need its length. */
const measuredBytesMax = 1024 * 1024
/** The daemon reports an exit some time after the output has ended. */
const exitWaitMs = 2000

export class PersistentSession {
  readonly broken: Promise<string>
  readonly #spec: FnSpec
  readonly #limits: ExchangeLimits
  readonly #stdin: Stdio['stdin']
  readonly #stdout: ReadableStreamDefaultReader<Uint8Array>
  readonly #exited: Promise<Exit> | undefined
  readonly #reportBroken: (reason: string) => void
  #state: 'idle' | 'busy' | 'broken' = 'idle'
  /** Whether bytes of the call in progress may have gone to the container. */
  #hasWritten = false
  /** The read that detects output between calls; the next call takes it over. */
  #pending: Promise<Uint8Array | undefined> | null = null

  constructor(spec: FnSpec, limits: ExchangeLimits, stdio: Stdio, exited?: Promise<Exit>) {
    this.#exited = exited
    this.#spec = spec
    this.#limits = limits
    this.#stdin = stdio.stdin
    this.#stdout = stdio.stdout.getReader() as ReadableStreamDefaultReader<Uint8Array>
    const { promise, resolve } = Promise.withResolvers<string>()
    this.broken = promise
    this.#reportBroken = resolve
    this.#watchIdle()
  }

  async serve(exchange: StdioExchange): Promise<void> {
    if (this.#state !== 'idle') return exchange.abort('closed')
    this.#state = 'busy'
    const onGone = () => this.#markBroken('the caller disconnected during a call')
    exchange.signal.addEventListener('abort', onGone, { once: true })
    try {
      const call = readCall(exchange.head, this.#spec.fnId)
      const run = this.#spec.format === 'http' ? this.#http : this.#json
      const rest = await run.call(this, exchange, call)
      exchange.signal.removeEventListener('abort', onGone)
      // Checked first, so that no call is admitted after a response with trailing output.
      if (!isBlank(rest)) this.#markBroken('unexpected output after the response')
      this.#settle()
      exchange.finish()
    } catch (thrown) {
      const cause = (thrown instanceof ContainerGone && (await this.#exitFailure())) || thrown
      exchange.signal.removeEventListener('abort', onGone)
      const isFit = thrown instanceof FndError && !this.#hasWritten && this.#state === 'busy'
      if (!isFit) this.#markBroken(cause instanceof Error ? cause.message : String(cause))
      this.#settle()
      exchange.fail(cause, isFit)
    }
  }

  async close(): Promise<void> {
    this.#markBroken('the container is being closed')
    // The stream may have failed already; either way it is no longer read.
    await this.#stdout.cancel().catch(() => undefined)
  }

  /** Must precede `#markBroken`, which stops the container and so would change how it exits. */
  async #exitFailure(): Promise<FndError | undefined> {
    if (this.#exited === undefined || this.#state === 'broken') return undefined
    const exit = await withTimeout(systemClock, this.#exited, exitWaitMs)
    return exit ? failureOf(exit) : undefined
  }

  #settle(): void {
    if (this.#state !== 'busy') return
    this.#state = 'idle'
    this.#hasWritten = false
    this.#watchIdle()
  }

  #markBroken(reason: string): void {
    this.#state = 'broken'
    this.#reportBroken(reason)
  }

  /** Output between calls would be mistaken for the response to the next one. */
  #watchIdle(): void {
    const read = this.#pending ?? this.#readStdout()
    this.#pending = read
    void read.then(piece => {
      if (this.#pending !== read || this.#hasWritten || this.#state === 'broken') return
      this.#pending = null
      if (piece === undefined) this.#markBroken('stdout was closed')
      else if (!isBlank(piece)) this.#markBroken('unexpected output between calls')
      else this.#watchIdle()
    })
  }

  async #readStdout(): Promise<Uint8Array | undefined> {
    try {
      return (await this.#stdout.read()).value
    } catch (cause) {
      // A failed stream counts as closed: the container is unusable either way.
      if (!(cause instanceof Error)) throw cause
      return undefined
    }
  }

  /** The next chunk of output; undefined at end of stream. */
  #next(): Promise<Uint8Array | undefined> {
    const read = this.#pending ?? this.#readStdout()
    this.#pending = null
    return read
  }

  async #write(bytes: Uint8Array): Promise<void> {
    if (this.#state === 'broken') throw new ContainerGone('the container is unusable')
    this.#hasWritten = true
    try {
      await this.#stdin.write(bytes)
    } catch (cause) {
      if (!(cause instanceof Error)) throw cause
      throw new ContainerGone('cannot write to stdin', { cause })
    }
  }

  async #json(exchange: StdioExchange, call: FormatCall): Promise<Uint8Array> {
    const body = await readWholeBody(exchange, jsonBodyBytesMax)
    const isEvent = this.#spec.format === 'cloudevent'
    const sending = this.#write(Buffer.from((isEvent ? eventText : requestText)(call, body)))
    const [{ text, rest }] = await Promise.all([this.#readObject(), sending])
    const response = isEvent ? parseEventResponse(call, text) : parseJsonResponse(text)
    if ('error' in response) throw invalidResponseError('json', response.error)
    exchange.begin(
      formatResponseHeaders(call, response, sniffContentType(response.body, this.#spec.dialect)),
      response.body.length,
    )
    await exchange.write(response.body, true)
    return rest
  }

  async #readObject(): Promise<{ readonly text: string; readonly rest: Uint8Array }> {
    const scanner = new ObjectScanner(jsonResponseBytesMax)
    for (;;) {
      const piece = await this.#next()
      if (piece === undefined) throw new ContainerGone('stdout was closed during a response')
      const step = scanner.feed(piece)
      if (step === 'more') continue
      if (step === 'too-large') throw new FndError('function-body-too-large')
      if ('error' in step) throw invalidResponseError('json', step.error)
      return step
    }
  }

  async #http(exchange: StdioExchange, call: FormatCall): Promise<Uint8Array> {
    const input = await this.#inputOf(exchange, call)
    const upload = this.#upload(exchange, call, input)
    // `#download` awaits the upload at the end of the response, and reports its failure then.
    upload.catch(() => undefined)
    return this.#download(exchange, call, upload)
  }

  async #inputOf(exchange: StdioExchange, call: FormatCall): Promise<Input> {
    const isIron = this.#spec.dialect === 'iron'
    const payload = isIron ? ironPayload(call) : undefined
    if (payload !== undefined) return { first: payload, length: payload.length, isWhole: true }
    if (exchange.length !== undefined) {
      return { first: nothing, length: exchange.length, isWhole: exchange.length === 0 }
    }
    return bufferToMeasure(exchange, isIron)
  }

  async #upload(exchange: StdioExchange, call: FormatCall, input: Input): Promise<void> {
    const { first, length, isWhole } = input
    const isChunked = length === undefined
    const framed = (piece: Uint8Array) => (isChunked && piece.length > 0 ? chunkFrom(piece) : piece)
    await this.#write(Buffer.concat([requestHead(call, this.#spec, length), framed(first)]))
    if (!isWhole) {
      for (;;) {
        const piece = await exchange.read()
        if (piece === undefined) break
        await this.#write(framed(piece))
      }
    }
    if (isChunked) await this.#write(Buffer.from('0\r\n\r\n'))
  }

  /** Holds the last chunk until the request is fully written, since the next call may follow. */
  async #download(
    exchange: StdioExchange,
    call: FormatCall,
    upload: Promise<void>,
  ): Promise<Uint8Array> {
    const { head: response, rest: afterHead } = await this.#readResponseHead()
    const body = new ResponseBodyReader(response.framing)
    const length = typeof response.framing === 'number' ? response.framing : undefined
    const isIron = this.#spec.dialect === 'iron'
    const isTyped = !isIron && headerOf(response.headers, 'content-type') !== ''
    let piece: Uint8Array | undefined = afterHead
    for (;;) {
      const step = body.feed(piece ?? nothing)
      if (step === 'bad') throw invalidResponseError('http', 'malformed chunked encoding')
      const isEnd = step.isEnd || piece === undefined
      if (isEnd) await upload
      if (isTyped || step.body.length > 0 || isEnd) {
        if (!exchange.hasResponded) {
          const type = sniffContentType(step.body, this.#spec.dialect)
          exchange.begin(formatResponseHeaders(call, isIron ? null : response, type), length)
        }
        await exchange.write(step.body, isEnd)
      }
      if (isEnd) return step.rest
      piece = await this.#next()
      if (piece === undefined && !body.isEndedByClose) {
        throw new ContainerGone('stdout was closed during a response')
      }
    }
  }

  async #readResponseHead() {
    const reader = new ResponseHeadReader(this.#limits.headBytesMax)
    for (;;) {
      const piece = await this.#next()
      if (piece === undefined) throw new ContainerGone('stdout was closed before a response')
      const step = reader.feed(piece)
      if (step === 'more') continue
      if (step === 'too-large') throw new FndError('function-headers-too-large')
      if ('error' in step) throw invalidResponseError('http', step.error)
      return step
    }
  }
}

/** A request body as it goes to a function: what was read of it, and its length if known. */
interface Input {
  readonly first: Uint8Array
  readonly length: number | undefined
  /** Whether `first` is the whole body. */
  readonly isWhole: boolean
}

const nothing = new Uint8Array(0)

/** Buffers a body of unknown length up to the limit. With `mustEnd`, a longer one is refused. */
async function bufferToMeasure(exchange: StdioExchange, mustEnd: boolean): Promise<Input> {
  const pieces: Uint8Array[] = []
  let bytes = 0
  for (;;) {
    const piece = await exchange.read()
    if (piece === undefined) return { first: Buffer.concat(pieces), length: bytes, isWhole: true }
    pieces.push(piece)
    bytes += piece.length
    if (bytes <= measuredBytesMax) continue
    if (mustEnd) throw new FndError('request-body-too-large')
    return { first: Buffer.concat(pieces), length: undefined, isWhole: false }
  }
}

async function readWholeBody(exchange: StdioExchange, bytesMax: number): Promise<Uint8Array> {
  if ((exchange.length ?? 0) > bytesMax) throw new FndError('request-body-too-large')
  const pieces: Uint8Array[] = []
  let bytes = 0
  for (;;) {
    const piece = await exchange.read()
    if (piece === undefined) return Buffer.concat(pieces)
    pieces.push(piece)
    bytes += piece.length
    if (bytes > bytesMax) throw new FndError('request-body-too-large')
  }
}
