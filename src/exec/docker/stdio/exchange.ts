/** One call to a container over stdin and stdout, presented to the runner as an `Exchange`. */
import { FndError } from '../../../base/errors.ts'
import type {
  Exchange,
  ExchangeLimits,
  ExchangeSink,
  OutgoingBody,
} from '../../../http/client/exchange.ts'
import { ExchangeError, type ExchangeFailure } from '../../../http/client/exchange-error.ts'
import { StdioErrorResponse } from './format-error.ts'
import { CallerGone, ContainerGone } from './protocol.ts'

/** Response bytes buffered for a slow caller before the container's output is paused. */
const windowBytes = 256 * 1024

export class StdioExchange implements Exchange {
  /** Request line and headers as latin1 text, without the last line's end. */
  readonly head: string
  /** Length of the request's body, if it is known. */
  readonly length: number | undefined
  readonly #input: ReadableStreamDefaultReader<Uint8Array>
  readonly #limits: ExchangeLimits
  readonly #abortController = new AbortController()
  /** Undefined once the exchange has finished. */
  #sink: ExchangeSink | undefined
  #response = { status: 200, headers: [] as readonly string[], length: 0 as number | undefined }
  #output: ReadableStreamDefaultController<Uint8Array> | undefined
  #last = new Uint8Array(0)
  #resume: (() => void) | undefined
  #bytesIn = 0
  #bytesOut = 0

  constructor(
    head: string,
    { body, length }: OutgoingBody,
    sink: ExchangeSink,
    limits: ExchangeLimits,
  ) {
    const isStream = body instanceof ReadableStream
    this.length = isStream ? length : (body?.length ?? 0)
    this.head =
      this.length === undefined ? head.slice(0, -2) : `${head}content-length: ${this.length}`
    const input = isStream ? body : new Blob([body ?? '']).stream()
    this.#input = input.getReader() as ReadableStreamDefaultReader<Uint8Array>
    this.#sink = sink
    this.#limits = limits
  }

  /** Fires when the exchange is aborted. */
  get signal(): AbortSignal {
    return this.#abortController.signal
  }

  /** Whether the response head was sent. */
  get hasResponded(): boolean {
    return this.#output !== undefined
  }

  /** The next chunk of the request body; undefined after the last. Rejects with `CallerGone`. */
  async read(): Promise<Uint8Array | undefined> {
    const { value } = await this.#input.read().catch(() => this.#abortAndThrow('aborted'))
    this.#bytesIn += value?.length ?? 0
    const excess = this.#bytesIn - (this.length ?? this.#bytesIn)
    const hasWrongLength = value === undefined ? excess !== 0 : excess > 0
    if (hasWrongLength || this.#sink === undefined) this.#abortAndThrow('aborted')
    return value?.length === 0 ? this.read() : value
  }

  /** Sets the response head, which is sent with the first chunk. Throws `CallerGone`. */
  begin(headers: readonly string[], length: number | undefined): void {
    if (headers.join(': ').length > this.#limits.headBytesMax) this.#abortAndThrow('head-too-large')
    this.#checkSize(length ?? 0)
    this.#response = { status: 200, headers, length }
  }

  /** Resolves when there is room for more. The last piece waits for `finish`. */
  async write(piece: Uint8Array, isLast: boolean): Promise<void> {
    if (this.#sink === undefined) throw new CallerGone()
    this.#bytesOut += piece.length
    this.#checkSize(this.#bytesOut)
    // A copy, because readers free the buffer of each piece.
    const own = new Uint8Array(piece)
    if (isLast) {
      this.#last = own
      return
    }
    if (!this.hasResponded) this.#sink.onResponse({ ...this.#response, body: this.#openOutput() })
    if (this.signal.aborted) throw new CallerGone()
    if (own.length > 0) this.#output?.enqueue(own)
    if ((this.#output?.desiredSize ?? 0) > 0) return
    await new Promise<void>(resolve => {
      this.#resume = resolve
    })
    if (this.signal.aborted) throw new CallerGone()
  }

  finish(): void {
    if (this.#sink === undefined) return
    if (!this.hasResponded) this.#sink.onResponse({ ...this.#response, body: this.#last })
    else if (this.#last.length > 0) this.#output?.enqueue(this.#last)
    this.#complete(200, null)
    this.#output?.close()
  }

  /** `isFit`: the container may take another call. Rethrows unexpected errors. */
  fail(cause: unknown, isFit: boolean): void {
    if (cause instanceof CallerGone || cause instanceof ContainerGone) return this.abort('closed')
    if (!(cause instanceof FndError)) throw cause
    if (this.hasResponded) return this.abort('closed')
    const response = new StdioErrorResponse(cause, isFit)
    this.#sink?.onResponse(response)
    this.#complete(response.status, null)
  }

  abort(failure: ExchangeFailure): void {
    if (this.#sink === undefined) return
    this.#abortController.abort()
    this.#complete(this.hasResponded ? 200 : 0, failure)
    this.#resume?.()
    if (failure !== 'aborted') this.#output?.error(new ExchangeError(failure))
  }

  #complete(status: number, failure: ExchangeFailure | null): void {
    const sink = this.#sink
    this.#sink = undefined
    // The sender may have left already; the exchange is over either way.
    void (failure === null ? this.#skipInput() : this.#input.cancel()).catch(() => undefined)
    sink?.onExchangeFinished(status, failure)
  }

  /** Some callers read the response only after they have sent everything. */
  async #skipInput(): Promise<void> {
    while (!(await this.#input.read()).done);
  }

  #openOutput(): ReadableStream<Uint8Array> {
    return new ReadableStream<Uint8Array>(
      {
        start: controller => {
          this.#output = controller
        },
        pull: () => this.#resume?.(),
        cancel: () => this.abort('aborted'),
      },
      new ByteLengthQueuingStrategy({ highWaterMark: windowBytes }),
    )
  }

  #checkSize(bytes: number): void {
    const { bodyBytesMax } = this.#limits
    if (bodyBytesMax > 0 && bytes > bodyBytesMax) this.#abortAndThrow('body-too-large')
  }

  #abortAndThrow(failure: ExchangeFailure): never {
    this.abort(failure)
    throw new CallerGone()
  }
}
