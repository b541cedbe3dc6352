/**
 * Turns a client's request into a call, and the function's response into the client's.
 *
 * Each way to address a function (`invoke.ts`, `triggers.ts`, `hosts.ts`) first makes a plan from
 * the routes in memory: which function runs, and with which headers. If there is no such function,
 * the node catches up with the log and looks once more. A detached call then goes to the queue. For
 * any other, a short body is read first and a long one is streamed, and the call goes to the
 * `Invoker`, behind which the balancer chooses a node. Errors become responses here, so this is
 * also where the function's output is kept from callers who may not read it.
 */

import { unchargedBytes } from '../base/buffers.ts'
import { FndError } from '../base/errors.ts'
import { type NamedRoute, type Unit, unitOfRoute } from '../base/faults.ts'
import type { CallRequest, FinishedCall } from '../exec/calls/active-call.ts'
import { publicErrorOf } from '../exec/calls/public-error.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { visitorErrorResponse } from '../http/error-page.ts'
import { errorResponse } from '../http/error-response.ts'
import {
  asReceived,
  type HttpRequest,
  holdConnection,
  lacksBuffers,
  wholeBodyOf,
} from '../http/server/request.ts'
import { type AnyResponse, cancel, toWebResponse } from '../http/server/response.ts'
import { tooLarge } from '../http/too-large.ts'
import { contractLines, type TriggerRequest } from '../http/trigger-request.ts'
import { refusalCorsHeaders } from './browsers.ts'
import { type CatchUp, mayBeStale } from './catch-up.ts'
import { restoreTags } from './compression/etags.ts'
import type { Callers } from './forwarded.ts'
import { promptHeaders } from './password-prompt.ts'
import { type IncomingHead, invokeLines } from './request-headers.ts'
import { callHeaders, type HeaderPairs, rejectedCallHeaders } from './response-headers.ts'

/** Runs a call, locally or on another node. */
export interface Invoker<Route> {
  call(route: Route, request: CallRequest): void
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
 * Bodies up to this size are read before the call takes a slot, so that a slow client does not
 * hold one. Longer bodies are streamed.
 */
const shortBodyBytesMax = 64 * 1024

/** A size-limited request body. `isTooLarge` becomes true when a stream exceeds the limit. */
export interface IncomingBody {
  readonly body: CallRequest['body']
  readonly length: number | undefined
  readonly isTooLarge: () => boolean
}

const noBody: IncomingBody = { body: null, length: undefined, isTooLarge: () => false }

/**
 * Throws or rejects with `FndError` when the declared length exceeds the limit, the app has no
 * buffers left, or the client disconnects. Returns synchronously if there is nothing to wait for.
 */
export function incomingBody(
  request: HttpRequest,
  { length, isChunked }: IncomingHead,
  limits: BodyLimits,
): IncomingBody | Promise<IncomingBody> {
  const bytesMax = limits.requestBytesMax
  if (length === undefined) {
    if (!isChunked || request.body === null) return noBody
    if (lacksBuffers(request)) throw new FndError('buffers-full')
    return bytesMax === 0 ? { ...noBody, body: request.body } : limitBody(request.body, bytesMax)
  }
  if (bytesMax > 0 && length > bytesMax) throw tooLarge(length, bytesMax)
  if (length === 0) return noBody
  if (length > unchargedBytes && lacksBuffers(request)) throw new FndError('buffers-full')
  if (length > shortBodyBytesMax) return { ...noBody, body: request.body, length }
  const whole = wholeBodyOf(request)
  return whole === undefined ? readShortBody(request) : shortBody(whole)
}

function shortBody(body: Uint8Array): IncomingBody {
  return { body, length: undefined, isTooLarge: noBody.isTooLarge }
}

async function readShortBody(request: HttpRequest): Promise<IncomingBody> {
  try {
    return shortBody(await request.bytes())
  } catch (cause) {
    throw new FndError('client-gone', { cause })
  }
}

function limitBody(body: ReadableStream<Uint8Array>, bytesMax: number): IncomingBody {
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

/** A request that may become a call: its route, and the headers that the function receives. */
export interface CallPlan<Route> {
  readonly route: Route
  readonly head: IncomingHead
  /** Undefined for a call by id. */
  readonly trigger: TriggerRequest | undefined
  /** Set if the admin API makes the call, whose request then has no token. */
  readonly caller?: string
}

/** A response if fnd answers in place of the function. */
export type Planned<Route> = CallPlan<Route> | Response

/** The header lines of the call in Fn's contract. */
export function linesOf({ head, trigger }: CallPlan<unknown>): string {
  return trigger === undefined ? invokeLines(head) : contractLines(trigger)
}

export interface CallRouteDeps<Route> {
  readonly invoker: Invoker<Route>
  /** Puts a detached call into the durable queue and responds 202. Rejects with `FndError`. */
  readonly enqueue: (request: HttpRequest, plan: CallPlan<Route>) => Promise<AnyResponse>
  /** Observes the calls that fail without a response from their function. */
  readonly onFailure?: (route: Route, call: FinishedCall, error: FndError) => void
  readonly compression?: {
    appliesTo(route: Route): boolean
    compress(route: Route, request: HttpRequest, response: AnyResponse): Promise<AnyResponse>
  }
  readonly limits: BodyLimits
  readonly callers: Pick<Callers, 'isPlain' | 'isDirectTls' | 'mayChooseUrl' | 'addressOf' | 'of'>
  /** Makes an id for a request that is refused before it becomes a call. */
  readonly newCallId: () => string
  /** Logs an unexpected error and makes its response. */
  readonly unexpected: (error: unknown, request: HttpRequest, unit: Unit) => Response
  /** Whether the caller may see the function's output in an error. By default, nobody may. */
  readonly mayReadLogs?: (request: HttpRequest, route: Route) => boolean
  readonly catchUp?: CatchUp
  readonly explain?: {
    readonly isAllowed: (request: HttpRequest) => boolean
    readonly routeOf: (call: FinishedCall) => string
  }
}

/** Calls by id and calls by trigger differ in how they map the request and the response. */
export interface CallRoute<Route, Deps> {
  /** Throws `FndError` if the request cannot become a call. `param` is the first path parameter. */
  plan(deps: Deps, request: HttpRequest, param: string): Planned<Route>
  respond(call: FinishedCall, fnResponse: FnResponse, method: string): AnyResponse
  /** Set for an API whose errors are JSON even in a browser. */
  readonly hasOnlyJsonErrors?: boolean
  /** Receives the whole error, of which the caller may get only a part. */
  onError?(error: FndError): void
}

/** Handles one request to a call route, and counts it. */
export function handleCall<Route, Deps extends CallRouteDeps<Route>>(
  callRoute: CallRoute<Route, Deps>,
  deps: Deps,
  counter: RouteCounter,
  request: HttpRequest,
  param: string,
): Promise<AnyResponse> {
  const handler = new CallHandler(callRoute, deps, counter, request)
  handler.start(param)
  return handler.response
}

/** `handleCall` for the router, which accepts only a web `Response`. */
export function handleRoutedCall<Route, Deps extends CallRouteDeps<Route>>(
  ...args: Parameters<typeof handleCall<Route, Deps>>
): Promise<Response> {
  return handleCall(...args).then(toWebResponse)
}

/** A class instead of closures, to allocate one object for each call. */
class CallHandler<Route, Deps extends CallRouteDeps<Route>> implements CallRequest {
  readonly response: Promise<AnyResponse>
  readonly #resolve: (response: AnyResponse) => void
  readonly #callRoute: CallRoute<Route, Deps>
  readonly #deps: Deps
  readonly #counter: RouteCounter
  readonly caller: HttpRequest
  readonly #startedMs = performance.now()
  #plan: CallPlan<Route> | undefined
  #incoming: IncomingBody = noBody
  #isExplained = false

  constructor(
    callRoute: CallRoute<Route, Deps>,
    deps: Deps,
    counter: RouteCounter,
    request: HttpRequest,
  ) {
    const { promise, resolve } = Promise.withResolvers<AnyResponse>()
    this.response = promise
    this.#resolve = resolve
    this.#callRoute = callRoute
    this.#deps = deps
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
    const starting = this.#deps.catchUp?.starting
    if (starting === undefined) this.#route(param, this.#deps.catchUp)
    else void this.#routeAfter(starting, param, this.#deps.catchUp)
  }

  async #routeAfter(wait: Promise<void>, param: string, catchUp?: CatchUp): Promise<void> {
    try {
      await wait
    } catch (error) {
      return this.#fail(error)
    }
    this.#route(param, catchUp)
  }

  /** With `catchUp`, a function that is not found is looked up again once the node is current. */
  #route(param: string, catchUp: CatchUp | undefined): void {
    try {
      const plan = this.#callRoute.plan(this.#deps, this.caller, param)
      if (plan instanceof Response) return this.#finish(plan)
      if (this.#deps.compression?.appliesTo(plan.route)) restoreTags(plan.head.fields, this.caller)
      if (plan.head.isDetached) return void this.#enqueue(plan)
      const incoming = incomingBody(this.caller, plan.head, this.#deps.limits)
      if (incoming instanceof Promise) void this.#sendLater(plan, incoming)
      else this.#send(plan, incoming)
    } catch (error) {
      if (catchUp !== undefined && mayBeStale(error))
        void this.#routeAfter(catchUp.confirm(), param)
      else this.#fail(error)
    }
  }

  async #enqueue(plan: CallPlan<Route>): Promise<void> {
    try {
      this.#finish(await this.#deps.enqueue(this.caller, plan))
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
    if (head.isExplained) this.#isExplained = this.#deps.explain?.isAllowed(this.caller) ?? false
    holdConnection(this.caller)
    this.#deps.invoker.call(route, this)
  }

  onResponse(call: FinishedCall, fnResponse: FnResponse): void {
    try {
      this.#compressAndFinish(
        this.#addRouteHeader(call, this.#callRoute.respond(call, fnResponse, this.caller.method)),
      )
    } catch (error) {
      cancel(fnResponse.body)
      if (error instanceof FndError) this.#finish(this.#errorResponse(error, callHeaders(call)))
      else this.#fail(error)
    }
  }

  #compressAndFinish(response: AnyResponse): void {
    const { compression } = this.#deps
    const route = this.#plan?.route
    if (route === undefined || !compression?.appliesTo(route)) this.#finish(response)
    else void this.#finishLater(compression.compress(route, this.caller, response))
  }

  async #finishLater(response: Promise<AnyResponse>): Promise<void> {
    try {
      this.#finish(await response)
    } catch (error) {
      this.#fail(error)
    }
  }

  #addRouteHeader(call: FinishedCall, plain: AnyResponse): AnyResponse {
    if (!this.#isExplained) return plain
    const response = toWebResponse(plain)
    response.headers.set('Fnd-Route', this.#deps.explain?.routeOf(call) ?? '')
    return response
  }

  onFailure(call: FinishedCall, error: FndError): void {
    try {
      const isTooLarge = this.#incoming.isTooLarge()
      const own = isTooLarge ? new FndError('request-body-too-large') : error
      if (this.#plan !== undefined) this.#deps.onFailure?.(this.#plan.route, call, own)
      this.#finish(this.#addRouteHeader(call, this.#errorResponse(own, callHeaders(call))))
    } catch (cause) {
      this.#fail(cause)
    }
  }

  /** Every error of a call leaves through here, whichever node ran the call. */
  #errorResponse(error: FndError, headers: HeaderPairs): Response {
    this.#callRoute.onError?.(error)
    const route = this.#plan?.route
    const isForOwner = route !== undefined && this.#deps.mayReadLogs?.(this.caller, route) === true
    const shown = isForOwner ? error : publicErrorOf(error)
    // Fn sends nothing when the caller has disconnected. nginx logs that as 499.
    const status = error.code === 'client-gone' ? 499 : error.status
    return this.#callRoute.hasOnlyJsonErrors
      ? errorResponse(shown, { headers, status })
      : visitorErrorResponse(this.caller, shown, { headers, status, isForOwner })
  }

  #finish(response: AnyResponse): void {
    const { status } = response
    // Fn's metrics blame a function's failure or timeout on the user.
    const blame = status === 502 || status === 504 ? 'user' : undefined
    this.#resolve(response)
    holdConnection(this.caller, false)
    this.#counter.response(status, performance.now() - this.#startedMs, blame)
  }

  #fail(error: unknown): void {
    if (!(error instanceof FndError)) {
      const unit = unitOfRoute('call', this.#plan?.route as NamedRoute | undefined)
      return this.#finish(this.#deps.unexpected(error, this.caller, unit))
    }
    const own = [...rejectedCallHeaders(this.#deps.newCallId()), ...promptHeaders(error)]
    this.#finish(this.#errorResponse(error, [...own, ...refusalCorsHeaders(this.caller, error)]))
  }
}
