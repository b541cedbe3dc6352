/** A call that another node forwarded. It runs locally or is refused, never forwarded again. */

import { Claim } from '../base/buffers.ts'
import type { FndError } from '../base/errors.ts'
import type { ActiveCall, Caller, CallRequest, FinishedCall } from '../exec/calls/active-call.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { isEventStream } from '../http/content.ts'
import { readAheadOf } from '../http/read-ahead.ts'
import { parseContractLines } from '../http/trigger-request.ts'
import { type CallHead, encodeResponseHead } from './call-wire.ts'

/** The part of the peer link's incoming request that a served call uses. */
export interface ServedRequest {
  readonly from: number
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  onCancelled: () => void
  onFinished: () => void
  onRecalled: () => void
  notifyQueued(): void
  confirm(then: () => void): void
  tryStart(): boolean
  respond(head: string, body: Uint8Array | BodyChunks): void
  fail(error: FndError, hasBegun: boolean): void
}

export interface BodyChunks {
  next(): Promise<{ readonly done?: boolean | undefined; readonly value?: Uint8Array | undefined }>
  cancel(): void
}

export interface ServedCallDeps {
  readonly appId: string
  /** The function's free slots. */
  readonly free: () => number
  readonly withdraw: (call: ActiveCall) => boolean
}

export class ServedCall implements CallRequest, Caller {
  readonly #request: ServedRequest
  readonly #deps: ServedCallDeps
  readonly callId: string
  readonly headers: string
  readonly length: number | undefined
  readonly pin: CallRequest['pin']
  readonly earlierWaitMs: number | undefined
  #stream: { readonly headers: readonly string[]; readonly chunks: BodyChunks } | undefined
  #hasBegun = false
  #isCallerGone = false
  #abort: AbortController | undefined

  constructor(request: ServedRequest, head: CallHead, deps: ServedCallDeps) {
    this.#request = request
    this.#deps = deps
    this.callId = head.callId
    this.headers = head.headers
    this.length = head.length
    this.pin = head.pin
    this.earlierWaitMs = head.earlierWaitMs
    request.onCancelled = () => {
      this.#isCallerGone = true
      this.#abort?.abort()
    }
  }

  get body(): CallRequest['body'] {
    return this.#request.body
  }

  get caller(): Caller {
    return this
  }

  get signal(): AbortSignal {
    this.#abort ??= new AbortController()
    if (this.#isCallerGone) this.#abort.abort()
    return this.#abort.signal
  }

  onQueued(call: ActiveCall): void {
    this.#request.onRecalled = () => this.#deps.withdraw(call)
    this.#request.notifyQueued()
  }

  confirm(then: () => void): void {
    this.#request.confirm(then)
  }

  tryStart(): boolean {
    this.#hasBegun = this.#request.tryStart()
    return this.#hasBegun
  }

  onResponse(call: FinishedCall, { headers, length, body }: FnResponse): void {
    const isWhole = body instanceof Uint8Array
    // A call with a buffered response frees its slot right after this.
    const free = this.#deps.free() + (isWhole ? 1 : 0)
    const phases = call.phases(call.respondedMs)
    this.#request.respond(
      encodeResponseHead({ phases, free, length, headers }),
      isWhole ? body : this.#openStream(headers, chunksOf(body, this.#deps.appId)),
    )
  }

  #openStream(headers: readonly string[], chunks: BodyChunks): BodyChunks {
    this.#stream = { headers, chunks }
    return chunks
  }

  endEventStream(): void {
    if (this.#stream === undefined) return
    const { headers, chunks } = this.#stream
    const { method } = parseContractLines(this.headers).trigger
    const isType = (name = '') => /^(?:fn-http-h-)?content-type$/i.test(name)
    const types = headers.filter((_, at) => at % 2 === 1 && isType(headers[at - 1]))
    if (types.some(type => isEventStream(method, type))) chunks.cancel()
  }

  onFailure(_call: FinishedCall, error: FndError): void {
    this.#request.fail(error, this.#hasBegun)
  }
}

/** The claim has no holder, because only the caller's node can close the caller's connection. */
function chunksOf(body: ReadableStream<Uint8Array>, appId: string): BodyChunks {
  const reader = body.getReader()
  const readAhead = readAheadOf(body)
  readAhead.chargeTo(new Claim(undefined, appId))
  let isCancelled = false
  return {
    async next() {
      readAhead.setSending(0)
      const read = await reader.read()
      if (!read.done && !isCancelled) readAhead.setSending(read.value.length)
      return read
    },
    cancel() {
      isCancelled = true
      readAhead.setSending(0)
      // The rest is cancelled, so an error no longer matters.
      reader.cancel().catch(() => undefined)
    },
  }
}
