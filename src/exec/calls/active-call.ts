import { assert, type FndError } from '../../base/errors.ts'
import type { Exchange, Exchanger, ExchangeSink, FnResponse } from '../../http/client/exchange.ts'
import type { ExchangeFailure } from '../../http/client/exchange-error.ts'
import { hintLines } from '../../http/headers.ts'
import { linesWithTrace, type TraceHeaders, triggerWithTrace } from '../../http/trace-context.ts'
import type { TriggerRequest } from '../../http/trigger-request.ts'
import { isAccepted, isHandshake, upgradeLines } from '../../http/websocket/handshake.ts'
import { stopTimeoutMsOf } from '../../model/settings/settings.ts'
import { ticketLine } from '../../runtime/tickets.ts'
import type { FnSpec, Instance } from '../driver.ts'
import type { InstanceId } from '../pool/pool.ts'
import type { CheckKind } from '../readiness/liveness.ts'
import { discardResponse, isEndlessStream, queryEnd, readToEnd } from './abandoned.ts'
import { type CallOutcome, CallTimeline, type Phases } from './call.ts'
import { ownStatusOf, reportedExceptionOf } from './call-error.ts'

/** Asks for a call to run on one instance, if that still exists. */
export interface Pin {
  /** `visit` waits for a slot. So does `open`, which starts a session. `session` does not wait. */
  readonly kind: 'visit' | 'open' | 'session'
  /** `node` is 0 and `instance` is `''` if any node or instance will do. */
  readonly node: number
  readonly instance: string
}

/** The last header of the response to a call with a pin. It names the instance that ran it. */
export const instanceHeader = 'fnd-instance'

/**
 * A request to a function, with callbacks for its outcome. Exactly one outcome is reported; a
 * streamed body may continue after that. The fields are read when the call gets its slot.
 */
export interface CallRequest {
  /** Set if the call already has an id, from another node or from the queue. */
  readonly callId?: string
  /** Set for an attempt of a queued call. `dueMs` is on the wall clock. */
  readonly attempt?: { readonly number: number; readonly dueMs: number }
  /** See `CallTimeline.earlierWaitMs`. */
  readonly earlierWaitMs?: number | undefined
  /** Replaces the function's own time limit. */
  readonly timeoutMs?: number | undefined
  /** Header lines for the function, each with its `\r\n`; no framing or hop-by-hop headers. */
  readonly headers: string
  /** The parsed form of `headers`, if available. It saves parsing them for a local call. */
  readonly trigger?: TriggerRequest | undefined
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  /** Declared length of a streamed body; undefined for chunked. */
  readonly length: number | undefined
  readonly caller: Caller
  readonly pin?: Pin | undefined
  /** The call gets an extra instance to itself. */
  readonly isIsolated?: boolean
  /** The call waits for a slot even if the function may be overbooked. */
  readonly needsSlot?: boolean
  onResponse(call: FinishedCall, response: FnResponse): void
  onFailure(call: FinishedCall, error: FndError): void
  /** The call is queued, and can be withdrawn until it gets a slot. */
  onQueued?(call: ActiveCall): void
  /** Called when the call gets a slot. The slot is held until the request invokes `then`. */
  confirm?(then: () => void): void
  /** The call is about to start. Returning false fails it as `call-moved`. */
  tryStart?(call: ActiveCall): boolean
  /** Ends the response if it is an event stream. Present where the client is on another node. */
  endEventStream?(): void
}

/** The id and timings of a finished call, local or forwarded. */
export interface FinishedCall {
  readonly id: string
  /** When the response head arrived or the call failed; 0 until then. */
  readonly respondedMs: number
  phases(nowMs: number): Phases
}

/**
 * The client of a call, such as a `Request`. The signal fires when the caller disconnects. It is
 * created on first access, which costs more than the rest of a short call.
 */
export interface Caller {
  readonly signal: AbortSignal
  /** Present where the client is connected to this node. */
  sendEarlyHints?(lines: string): void
}

/** The runner's record of an instance, from its start to its exit. */
export interface RunningInstance {
  readonly id: InstanceId
  /** The instance's id in logs, the API and drivers. */
  readonly name: string
  readonly spec: FnSpec
  readonly starting: AbortController
  /** Resolved when the instance has exited, or its start has failed. */
  readonly gone: PromiseWithResolvers<void>
  /** Set when the steps of the start that may wait for minutes are over. */
  isPrepared?: boolean
  /** Set when the instance is ready. */
  instance: Instance | null
  /** Set when the instance takes calls, which may be before it is ready. */
  client: Exchanger | null
  /** Set while the instance listens, but has not responded to the request that checks its start. */
  unanswered?: { readonly request: string; readonly isReported: boolean } | undefined
  readonly startedMs: number
  readyMs: number
  /** When the instance last completed a response. */
  servedMs?: number
  /** The start of the last health check of each kind; `-Infinity` if that check has failed. */
  passedMs?: Partial<Record<CheckKind, number>>
  /** The reasons of the health checks that the instance fails, while it keeps serving. */
  failedChecks?: Partial<Record<CheckKind, string | undefined>>
  /** The instance takes no more calls, and is stopped after its last one. */
  isUnfit: boolean
  isStopping: boolean
  /** See `StartSpec.onCompleted`. */
  hasCompleted?: boolean
  /** True from the request to pause until the instance runs again. */
  isPaused: boolean
  /** The number of calls whose connections the instance closed without a complete response. */
  brokenCalls: number
  /** A call timed out while the event loop was blocked and the instance had other calls too. */
  hasBlockedSeveral: boolean
}

/** What a call needs of the runner. */
interface CallOwner {
  onResponse(call: ActiveCall, response: FnResponse): void
  /** The handler runs on without its caller, and the call keeps its slot. */
  dismissCaller(call: ActiveCall): void
  release(call: ActiveCall, outcome: CallOutcome): void
  /** The call has left `running`, which no longer accepts connections. */
  placeElsewhere(call: ActiveCall, running: RunningInstance): void
}

const outcomeByFailure = {
  refused: 'closed-before-head',
  'bad-response': 'garbage',
  'head-too-large': 'head-too-large',
  'body-too-large': 'body-too-large',
  aborted: 'client-gone',
  'timed-out': 'timed-out',
} as const

/** One call, from arrival to completion. Times are on the monotonic clock. */
export class ActiveCall extends CallTimeline implements ExchangeSink, FinishedCall {
  readonly id: string
  readonly spec: FnSpec
  readonly request: CallRequest
  /** `open` once the function has accepted the handshake; from then on it has no deadline. */
  webSocket: 'none' | 'requested' | 'open' = 'none'
  /** Whether the pool counts the call as one that may never end. */
  isStream = false
  /**
   * Whether the deadline is extended while bytes flow. False for a queued call, which has no client
   * that would end it by disconnecting.
   */
  isOpenEnded: boolean
  /** The caller disconnected. */
  isAbandoned = false
  /** The caller has left, and fnd waits for the end of the handler; see `abandoned.ts`. */
  runsWithoutCaller = false
  /** The deadline has passed. The call may still get a response; see `#isLeftRunning`. */
  isOverdue = false
  /** Why fnd stops the call's instance without waiting for the call. */
  interruption: string | undefined
  /** Whether the runner listens to the caller's signal. */
  isWatched = false
  /** Infinite until the call has a slot. */
  deadlineMs = Number.POSITIVE_INFINITY
  /** Index in the runner's `CallList`; -1 when not listed. */
  position = -1
  /** When the response head arrived or the call failed; 0 until then. */
  respondedMs = 0
  /** The function's own status; 0 until the function has responded. */
  status = 0
  /** The exception that the function's FDK has reported. Callers must not see it. */
  exception: string | undefined
  /** Why the instance that the call waited for failed to start, with the end of its output. */
  startFailure: string | undefined
  /** Replaces the request's trace context. An observer sets it when the call is placed. */
  trace: TraceHeaders | undefined
  /** The instance on which the call holds a slot; 0 for none. `running` is set at its start. */
  slot: InstanceId = 0
  /** The request's `onResponse` or `onFailure` has returned. */
  isAnswered = false
  /** The call met a bug, and is ignored from then on. */
  isDropped = false
  running: RunningInstance | null = null
  /** 0 until the call is done. */
  outcome: CallOutcome = 0
  /** Set while an exchange is under way. */
  exchange: Exchange | null = null
  /** The request was already notified that the call begins, and is not notified again. */
  wasRecalled = false
  #ticket = 0
  #isRepeatable = false
  #isEndless = false
  readonly #owner: CallOwner

  constructor(owner: CallOwner, id: string, spec: FnSpec, request: CallRequest, arrivedMs: number) {
    super(arrivedMs, request.earlierWaitMs)
    this.#owner = owner
    this.id = id
    this.spec = spec
    this.request = request
    this.isOpenEnded = spec.isService === true && request.attempt === undefined
  }

  /** Sends the call. `fndHeaders` holds the header lines that fnd adds. */
  send(client: Exchanger, fndHeaders: string): Exchange {
    const { request, trace } = this
    const trigger =
      trace && request.trigger ? triggerWithTrace(request.trigger, trace) : request.trigger
    const isUpgrade = isHandshake(request)
    // A streamed body cannot be sent again. The frames of a WebSocket are not read yet.
    this.#isRepeatable = isUpgrade || request.body === null || request.body instanceof Uint8Array
    this.#ticket = this.#isRepeatable ? (this.running?.instance?.tickets?.issue() ?? 0) : 0
    const lines = this.#ticket === 0 ? fndHeaders : fndHeaders + ticketLine(this.#ticket)
    if (trigger !== undefined && client.exchangeTrigger !== undefined) {
      return client.exchangeTrigger(lines, trigger, request, this)
    }
    const start = `POST /call HTTP/1.1\r\nhost: localhost\r\n${lines}`
    const headers = trace ? linesWithTrace(request.headers, trace) : request.headers
    if (!isUpgrade) return client.exchange(start + headers, request, this)
    if (client.takesWebSockets !== true) {
      return client.exchange(start + headers.slice(upgradeLines.length), { body: null }, this)
    }
    this.webSocket = 'requested'
    return client.exchange(start + headers, { body: null, frames: request.body }, this)
  }

  /**
   * Whether the connection stays open after a timeout or a cancellation. The next attempt of a
   * queued call waits until the code of this one has stopped, and with a closed connection only the
   * instance's exit would prove that. A web service holds files and sessions, so fnd waits for its
   * response instead of stopping it.
   */
  get #isLeftRunning(): boolean {
    const isService = this.running?.instance?.recheck !== undefined
    return this.request.attempt !== undefined && isService && this.spec.isIsolated !== true
  }

  abandon(nowMs: number): void {
    this.isAbandoned = true
    if (this.#isLeftRunning) this.deadlineMs = Math.min(this.deadlineMs, nowMs)
    else if (this.#isReadToEnd) this.#dismissCaller()
    else if (!this.runsWithoutCaller) this.exchange?.abort('aborted')
  }

  /**
   * Whether the call lasts as long as its handler. A web service sees its connections close, as
   * behind any proxy. A queued call is abandoned only to cancel it, and the requests of WebSockets
   * and sessions only wait for messages.
   */
  get #outlastsCaller(): boolean {
    const { request } = this
    if (this.spec.isService || this.isOverdue || this.webSocket === 'open') return false
    return request.attempt === undefined && request.pin?.kind !== 'session'
  }

  /** Whether the connection stays open without a caller. */
  get #isReadToEnd(): boolean {
    const instance = this.running?.instance
    if (this.exchange === null || !instance || instance.answersEndQueries) return false
    return this.#outlastsCaller && !this.#isEndless
  }

  #dismissCaller(): void {
    this.runsWithoutCaller = true
    this.#owner.dismissCaller(this)
  }

  /** Keeps the slot of a closed connection until the runtime reports the handler's end. */
  #waitForHandler({ client }: RunningInstance): boolean {
    const exchange = queryEnd(client, this.id, (_, failure) => {
      this.exchange = null
      this.#owner.release(this, failure === null ? 200 : outcomeOf(0, failure))
    })
    if (exchange === undefined) return false
    this.exchange = exchange
    this.#dismissCaller()
    return true
  }

  /** Whether the instance may be busy with the call after its connection was aborted. */
  get leavesInstanceBusy(): boolean {
    const instance = this.running?.instance
    const seesDisconnect = instance?.servesHttp === true && !instance.answersEndQueries
    return !(seesDisconnect && this.#outlastsCaller)
  }

  /** Ends a WebSocket at the next sweep, and any other call at its current deadline. */
  limitDuration(): void {
    this.isOpenEnded = false
    if (this.webSocket === 'open') this.deadlineMs = 0
  }

  timeOut(nowMs: number): void {
    this.isOverdue = true
    if (this.#isLeftRunning && nowMs < this.deadlineMs + stopTimeoutMsOf(this.spec)) return
    this.exchange?.abort(this.isAbandoned && !this.runsWithoutCaller ? 'aborted' : 'timed-out')
    assert(this.position < 0 || this.running === null, 'an aborted exchange frees its slot')
  }

  /** Takes the call back from its instance. False when the function may have begun it. */
  recall(): boolean {
    const tickets = this.running?.instance?.tickets
    if (tickets?.isChecked !== true || !tickets.take(this.#ticket)) return false
    this.#leaveInstance()
    this.exchange?.abort('aborted')
    return true
  }

  #leaveInstance(): void {
    this.requeue()
    this.wasRecalled = true
    this.running = null
    this.slot = 0
    this.deadlineMs = Number.POSITIVE_INFINITY
  }

  /**
   * A crashed runtime refuses connections before its exit is known. Such a call was never sent, so
   * it may try one other instance.
   */
  get #mayTryAnother(): boolean {
    const isRuntime = this.running?.instance?.tickets !== undefined
    return isRuntime && this.#isRepeatable && !this.wasRecalled && this.request.pin === undefined
  }

  earlyHints(headers: readonly string[]): void {
    this.request.caller.sendEarlyHints?.(hintLines(headers))
  }

  onResponse(response: FnResponse): void {
    const tickets = this.running?.instance?.tickets
    // A response with an unused ticket means that the call bypassed the runtime's check.
    if (tickets?.take(this.#ticket) === true) tickets.isChecked = false
    if (this.webSocket === 'requested' && isAccepted(response)) {
      this.webSocket = 'open'
      this.deadlineMs = Number.POSITIVE_INFINITY
    }
    if (response.status === 200) this.status = ownStatusOf(response.headers)
    else this.exception = reportedExceptionOf(response.body)
    if (this.runsWithoutCaller) return this.#dropResponse(response)
    const { body } = response
    if (body instanceof Uint8Array || response.status !== 200 || !this.#isReadToEnd)
      return this.#owner.onResponse(this, response)
    this.#isEndless = this.#isEndlessResponse(response)
    const passed = this.#isEndless ? response : { ...response, body: readToEnd(body) }
    this.#owner.onResponse(this, passed)
  }

  /** Whether the code has to see its connection close. An FDK program may not notice that. */
  #isEndlessResponse(response: FnResponse): boolean {
    const isServer = this.running?.instance?.servesHttp === true
    return isServer && isEndlessStream(response, this.request.trigger?.method)
  }

  #dropResponse(response: FnResponse): void {
    const { body } = response
    const isEndless = this.webSocket === 'open' || this.#isEndlessResponse(response)
    if (isEndless && body instanceof ReadableStream) void body.cancel()
    else discardResponse(response)
  }

  onExchangeFinished(status: number, failure: ExchangeFailure | null): void {
    this.exchange = null
    // A recalled call has no slot to give back.
    const { running } = this
    if (running === null) return
    if (failure !== null) running.instance?.tickets?.take(this.#ticket)
    if (failure === 'refused' && this.#mayTryAnother) {
      this.#leaveInstance()
      return this.#owner.placeElsewhere(this, running)
    }
    if (failure === 'aborted' && running.instance?.answersEndQueries && this.#outlastsCaller) {
      if (this.#waitForHandler(running)) return
    }
    // An accepted WebSocket counts as a successful call, however it closes.
    if (this.webSocket === 'open') return this.#owner.release(this, 200)
    this.#owner.release(this, failure === null ? status : outcomeOf(status, failure))
  }
}

function outcomeOf(status: number, failure: ExchangeFailure): CallOutcome {
  if (failure !== 'closed') return outcomeByFailure[failure]
  return status === 0 ? 'closed-before-head' : 'closed-in-body'
}
