/** One call of a container that speaks over stdin and stdout, as the runner's `Exchange`. */
import { FndError } from '../../errors.ts'
import type { Exchange, ExchangeLimits, ExchangeSink, OutgoingBody } from '../../http/exchange.ts'
import { ExchangeError, type ExchangeFault } from '../../http/exchange-error.ts'
import { Refusal } from './refusal.ts'
import { CallerGone, ContainerGone } from './talk.ts'

/** Bytes of a reply that wait for a slow caller before the container's output is paused. */
const windowBytes = 256 * 1024

export class ServedCall implements Exchange {
  /** Request line and headers as latin1 text, without the last line's end. */
  readonly head: string
  /** Length of the request's body, if it is known. */
  readonly length: number | undefined
  readonly #input: ReadableStreamDefaultReader<Uint8Array>
  readonly #limits: ExchangeLimits
  readonly #gone = new AbortController()
  /** Undefined once the exchange has ended. */
  #sink: ExchangeSink | undefined
  #reply = { status: 200, headers: [] as readonly string[], length: 0 as number | undefined }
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

  /** Fires when the exchange is broken off. */
  get gone(): AbortSignal {
    return this.#gone.signal
  }

  /** Whether the caller has the head of the reply. */
  get isReplied(): boolean {
    return this.#output !== undefined
  }

  /** A piece of the request's body; undefined at its end. Rejects with `CallerGone`. */
  async read(): Promise<Uint8Array | undefined> {
    const { value } = await this.#input.read().catch(() => this.#breakOff('aborted'))
    this.#bytesIn += value?.length ?? 0
    const excess = this.#bytesIn - (this.length ?? this.#bytesIn)
    const isWrong = value === undefined ? excess !== 0 : excess > 0
    if (isWrong || this.#sink === undefined) this.#breakOff('aborted')
    return value?.length === 0 ? this.read() : value
  }

  /** Sets the head of the reply; it goes out with the first piece. Throws `CallerGone`. */
  begin(headers: readonly string[], length: number | undefined): void {
    if (headers.join(': ').length > this.#limits.headBytesMax) this.#breakOff('head-too-large')
    this.#checkSize(length ?? 0)
    this.#reply = { status: 200, headers, length }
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
    if (!this.isReplied) this.#sink.replied({ ...this.#reply, body: this.#openOutput() })
    if (this.gone.aborted) throw new CallerGone()
    if (own.length > 0) this.#output?.enqueue(own)
    if ((this.#output?.desiredSize ?? 0) > 0) return
    await new Promise<void>(resolve => {
      this.#resume = resolve
    })
    if (this.gone.aborted) throw new CallerGone()
  }

  finish(): void {
    if (this.#sink === undefined) return
    if (!this.isReplied) this.#sink.replied({ ...this.#reply, body: this.#last })
    else if (this.#last.length > 0) this.#output?.enqueue(this.#last)
    this.#end(200, null)
    this.#output?.close()
  }

  /** `isFit`: the container may take another call. Throws what is not the failure of a call. */
  fail(cause: unknown, isFit: boolean): void {
    if (cause instanceof CallerGone || cause instanceof ContainerGone) return this.abort('closed')
    if (!(cause instanceof FndError)) throw cause
    if (this.isReplied) return this.abort('closed')
    const refusal = new Refusal(cause, isFit)
    this.#sink?.replied(refusal)
    this.#end(refusal.status, null)
  }

  abort(fault: ExchangeFault): void {
    if (this.#sink === undefined) return
    this.#gone.abort()
    this.#end(this.isReplied ? 200 : 0, fault)
    this.#resume?.()
    if (fault !== 'aborted') this.#output?.error(new ExchangeError(fault))
  }

  #end(status: number, fault: ExchangeFault | null): void {
    const sink = this.#sink
    this.#sink = undefined
    // The sender may have left already; the exchange is over either way.
    void (fault === null ? this.#skipInput() : this.#input.cancel()).catch(() => undefined)
    sink?.exchangeEnded(status, fault)
  }

  /** Some callers read the reply only after they have sent everything. */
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
    if (bodyBytesMax > 0 && bytes > bodyBytesMax) this.#breakOff('body-too-large')
  }

  #breakOff(fault: ExchangeFault): never {
    this.abort(fault)
    throw new CallerGone()
  }
}
