/** Turns a request into a call, and the function's reply into a response. */

import { FndError } from '../errors.ts'
import type { AnsweredCall, CallAsker } from '../exec/active-call.ts'
import type { Reply } from '../http/exchange.ts'
import { asReceived, type HttpRequest, holdConnection } from '../http/server/request.ts'
import { type AnyResponse, toWebResponse } from '../http/server/response.ts'
import { contractLines, type TriggerRequest } from '../http/trigger-request.ts'
import { callHeaders, type HeaderPairs, uncalledHeaders } from './answer-headers.ts'
import { tooLarge } from './body.ts'
import type { Callers } from './forwarded.ts'
import { type IncomingHead, invokeLines } from './incoming-head.ts'

/** The part of `exec` that the invoke routes see. */
export interface Invoker<Route> {
  call(route: Route, asker: CallAsker): void
}

/** Counts requests of one route; see `RouteMetrics`. */
export interface RouteCounter {
  request(): void
  response(status: number, latencyMs: number, blame?: 'user' | 'service'): void
}

export interface BodyLimits {
  /** 0 = no limit. */
  readonly requestBytesMax: number
}

/**
 * Bodies up to this size are read before the call takes a slot, so that a slow sender holds none;
 * longer ones stream.
 */
const shortBodyBytesMax = 64 * 1024

/** A request body under a limit; `isTooLarge` turns true when a stream runs over it. */
export interface IncomingBody {
  readonly body: CallAsker['body']
  readonly length: number | undefined
  readonly isTooLarge: () => boolean
}

const noBody: IncomingBody = { body: null, length: undefined, isTooLarge: () => false }

/**
 * Throws, or rejects with, `FndError` when the declared length is over the limit, or the sender
 * left. Settled at once where there is nothing to wait for.
 */
export function incomingBody(
  request: HttpRequest,
  { length, isChunked }: IncomingHead,
  limits: BodyLimits,
): IncomingBody | Promise<IncomingBody> {
  const bytesMax = limits.requestBytesMax
  if (length === undefined) {
    if (!isChunked || request.body === null) return noBody
    return bytesMax === 0 ? { ...noBody, body: request.body } : bounded(request.body, bytesMax)
  }
  if (bytesMax > 0 && length > bytesMax) throw tooLarge(length, bytesMax)
  if (length === 0) return noBody
  if (length > shortBodyBytesMax) return { ...noBody, body: request.body, length }
  return shortBody(request)
}

async function shortBody(request: HttpRequest): Promise<IncomingBody> {
  try {
    return { ...noBody, body: await request.bytes() }
  } catch (cause) {
    throw new FndError('client-gone', { cause })
  }
}

function bounded(body: ReadableStream<Uint8Array>, bytesMax: number): IncomingBody {
  let bytes = 0
  const counted = body.pipeThrough(
    new TransformStream<Uint8Array, Uint8Array>({
      transform(chunk, controller) {
        bytes += chunk.length
        if (bytes <= bytesMax) controller.enqueue(chunk)
        else controller.error(new FndError('request-body-too-large'))
      },
    }),
  )
  return { body: counted, length: undefined, isTooLarge: () => bytes > bytesMax }
}

/** The failure of a call, as an HTTP answer in Fn's form. */
export function failure(error: FndError, headers: HeaderPairs = []): Response {
  // Fn answers nobody when the caller is gone; 499 is nginx's word for it in logs.
  const status = error.code === 'client-gone' ? 499 : error.status
  const pairs: HeaderPairs = [...headers, ['Content-Type', 'application/json; charset=utf-8']]
  if (error.retryAfterS !== undefined) pairs.push(['Retry-After', String(error.retryAfterS)])
  const body = JSON.stringify({ message: error.message, code: error.code, field: error.field })
  return new Response(`${body}\n`, { status, headers: pairs })
}

/** A request that may become a call: where it goes, and what the function is to know of it. */
export interface CallPlan<Route> {
  readonly route: Route
  readonly head: IncomingHead
  /** Undefined for a call by id. */
  readonly trigger: TriggerRequest | undefined
}

/** The header lines of the call in Fn's contract. */
export function linesOf({ head, trigger }: CallPlan<unknown>): string {
  return trigger === undefined ? invokeLines(head) : contractLines(trigger)
}

export interface CallRouteParts<Route> {
  readonly invoker: Invoker<Route>
  /** Puts a detached call into the durable queue, and answers 202. Rejects with `FndError`. */
  readonly enqueue: (request: HttpRequest, plan: CallPlan<Route>) => Promise<AnyResponse>
  readonly limits: BodyLimits
  readonly callers: Pick<Callers, 'isPlain' | 'addressOf' | 'of'>
  /** Makes an id for a request that is refused before it becomes a call. */
  readonly newCallId: () => string
  /** Logs an unexpected error and makes its response. */
  readonly unexpected: (error: unknown, request: HttpRequest) => Response
  readonly explain?: {
    readonly isAllowed: (request: HttpRequest) => boolean
    readonly routeOf: (call: AnsweredCall) => string
  }
}

/** The two ways to call differ in what becomes of a request, and of a function's answer. */
export interface CallRoute<Route, Parts> {
  /** Throws `FndError` for what cannot become a call. `param` is the path's first parameter. */
  plan(parts: Parts, request: HttpRequest, param: string): CallPlan<Route>
  answer(call: AnsweredCall, reply: Reply, method: string): AnyResponse
}

/** Answers one request of a call route, and counts it. */
export function answerCall<Route, Parts extends CallRouteParts<Route>>(
  callRoute: CallRoute<Route, Parts>,
  parts: Parts,
  counter: RouteCounter,
  request: HttpRequest,
  param: string,
): Promise<AnyResponse> {
  const answering = new Answering(callRoute, parts, counter, request)
  answering.start(param)
  return answering.response
}

/** The same behind the router, which takes only the web's `Response`. */
export function answerRouted<Route, Parts extends CallRouteParts<Route>>(
  ...args: Parameters<typeof answerCall<Route, Parts>>
): Promise<Response> {
  return answerCall(...args).then(toWebResponse)
}

/** One object instead of the closures that its steps would be: this runs for every call. */
class Answering<Route, Parts extends CallRouteParts<Route>> implements CallAsker {
  readonly response: Promise<AnyResponse>
  readonly #resolve: (response: AnyResponse) => void
  readonly #callRoute: CallRoute<Route, Parts>
  readonly #parts: Parts
  readonly #counter: RouteCounter
  readonly caller: HttpRequest
  readonly #startedMs = performance.now()
  #plan: CallPlan<Route> | undefined
  #incoming: IncomingBody = noBody
  #isExplained = false

  constructor(
    callRoute: CallRoute<Route, Parts>,
    parts: Parts,
    counter: RouteCounter,
    request: HttpRequest,
  ) {
    const { promise, resolve } = Promise.withResolvers<AnyResponse>()
    this.response = promise
    this.#resolve = resolve
    this.#callRoute = callRoute
    this.#parts = parts
    this.#counter = counter
    this.caller = asReceived(request)
  }

  get headers(): string {
    return this.#plan === undefined ? '' : linesOf(this.#plan)
  }

  get trigger(): TriggerRequest | undefined {
    return this.#plan?.trigger
  }

  get body(): IncomingBody['body'] {
    return this.#incoming.body
  }

  get length(): number | undefined {
    return this.#incoming.length
  }

  start(param: string): void {
    this.#counter.request()
    try {
      const plan = this.#callRoute.plan(this.#parts, this.caller, param)
      if (plan.head.isDetached) return void this.#enqueue(plan)
      const incoming = incomingBody(this.caller, plan.head, this.#parts.limits)
      if (incoming instanceof Promise) void this.#sendLater(plan, incoming)
      else this.#send(plan, incoming)
    } catch (error) {
      this.#fail(error)
    }
  }

  async #enqueue(plan: CallPlan<Route>): Promise<void> {
    try {
      this.#finish(await this.#parts.enqueue(this.caller, plan))
    } catch (error) {
      this.#fail(error)
    }
  }

  async #sendLater(plan: CallPlan<Route>, incoming: Promise<IncomingBody>): Promise<void> {
    try {
      this.#send(plan, await incoming)
    } catch (error) {
      this.#fail(error)
    }
  }

  #send(plan: CallPlan<Route>, incoming: IncomingBody): void {
    const { route, head } = plan
    this.#incoming = incoming
    this.#plan = plan
    if (head.isExplained) this.#isExplained = this.#parts.explain?.isAllowed(this.caller) ?? false
    holdConnection(this.caller)
    this.#parts.invoker.call(route, this)
  }

  answered(call: AnsweredCall, reply: Reply): void {
    try {
      this.#finish(this.#explained(call, this.#callRoute.answer(call, reply, this.caller.method)))
    } catch (error) {
      this.#fail(error)
    }
  }

  #explained(call: AnsweredCall, plain: AnyResponse): AnyResponse {
    if (!this.#isExplained) return plain
    const response = toWebResponse(plain)
    response.headers.set('Fnd-Route', this.#parts.explain?.routeOf(call) ?? '')
    return response
  }

  failed(call: AnsweredCall, error: FndError): void {
    const isTooLarge = this.#incoming.isTooLarge()
    const own = isTooLarge ? new FndError('request-body-too-large') : error
    this.#finish(this.#explained(call, failure(own, callHeaders(call))))
  }

  #finish(response: AnyResponse): void {
    const { status } = response
    // Fn's metrics blame a function's failure or timeout on the user.
    const blame = status === 502 || status === 504 ? 'user' : undefined
    this.#counter.response(status, performance.now() - this.#startedMs, blame)
    holdConnection(this.caller, false)
    this.#resolve(response)
  }

  #fail(error: unknown): void {
    if (!(error instanceof FndError)) {
      return this.#finish(this.#parts.unexpected(error, this.caller))
    }
    this.#finish(failure(error, uncalledHeaders(this.#parts.newCallId())))
  }
}
