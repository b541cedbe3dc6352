/** A call that another node sent here. It runs here or is refused, and goes no further. */
import type { FndError } from '../errors.ts'
import type { ActiveCall, AnsweredCall, CallAsker, Caller } from '../exec/active-call.ts'
import type { Reply } from '../http/exchange.ts'
import { type CallHead, replyText } from './call-wire.ts'

/** The request, as the connection between nodes has it. */
export interface ServedRequest {
  readonly from: number
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  left: () => void
  ended: () => void
  recalled: () => void
  waits(): void
  confirm(then: () => void): void
  begins(): boolean
  reply(head: string, body: Uint8Array | Pieces): void
  fail(error: FndError, hasBegun: boolean): void
}

export interface Pieces {
  next(): Promise<{ readonly done?: boolean | undefined; readonly value?: Uint8Array | undefined }>
  leave(): void
}

export interface ServedCallParts {
  /** The function's free slots. */
  readonly free: () => number
  readonly withdraw: (call: ActiveCall) => boolean
}

export class ServedCall implements CallAsker, Caller {
  readonly #request: ServedRequest
  readonly #parts: ServedCallParts
  readonly callId: string
  readonly headers: string
  readonly length: number | undefined
  #hasBegun = false
  #hasLeft = false
  #leaving: AbortController | undefined

  constructor(request: ServedRequest, head: CallHead, parts: ServedCallParts) {
    this.#request = request
    this.#parts = parts
    this.callId = head.callId
    this.headers = head.headers
    this.length = head.length
    request.left = () => {
      this.#hasLeft = true
      this.#leaving?.abort()
    }
  }

  get body(): CallAsker['body'] {
    return this.#request.body
  }

  get caller(): Caller {
    return this
  }

  get signal(): AbortSignal {
    this.#leaving ??= new AbortController()
    if (this.#hasLeft) this.#leaving.abort()
    return this.#leaving.signal
  }

  waits(call: ActiveCall): void {
    this.#request.recalled = () => this.#parts.withdraw(call)
    this.#request.waits()
  }

  confirm(then: () => void): void {
    this.#request.confirm(then)
  }

  begins(): boolean {
    this.#hasBegun = this.#request.begins()
    return this.#hasBegun
  }

  answered(call: AnsweredCall, { headers, length, body }: Reply): void {
    const isWhole = body instanceof Uint8Array
    // A call whose answer is whole gives its place back right after this.
    const free = this.#parts.free() + (isWhole ? 1 : 0)
    const phases = call.phases(call.answeredMs)
    this.#request.reply(
      replyText({ phases, free, length, headers }),
      isWhole ? body : piecesOf(body),
    )
  }

  failed(_call: AnsweredCall, error: FndError): void {
    this.#request.fail(error, this.#hasBegun)
  }
}

function piecesOf(body: ReadableStream<Uint8Array>): Pieces {
  const reader = body.getReader()
  return {
    next: () => reader.read(),
    // The rest is cancelled, so an error no longer matters.
    leave: () => void reader.cancel().then(undefined, () => undefined),
  }
}
