/**
 * A call that found no free warm slot on the node that received it. It is offered to one node after
 * another until it starts, and is never moved after that.
 */

import { type ErrorCode, FndError } from '../base/errors.ts'
import { contain, reportFault, type Unit, unitOfRoute } from '../base/faults.ts'
import type { ActiveCall, Caller, CallRequest, FinishedCall } from '../exec/calls/active-call.ts'
import type { Phases } from '../exec/calls/call.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { routeId } from '../model/objects.ts'
import type { FnRoute } from '../store/state/state.ts'
import { encodeCallHead, stampOf } from './call-wire.ts'
import type { Decision } from './cluster-load.ts'
import type { CallRefusal } from './node-view.ts'
import type { BodyChunks } from './served-call.ts'

/** A request in flight to another node. */
export interface ForwardedRequest {
  cancel(): void
  recall(): void
}

/** The balancer, as a placed call uses it. */
export interface Placer {
  readonly selfId: number
  /** How long a call may wait for a slot, on all nodes together. */
  readonly waitMs: number
  nowMs(): number
  /** Whether all nodes understand `CallHead.earlierWaitMs`. */
  /** An error ends the call. */
  decide(call: PlacedCall): Decision | FndError | undefined
  runLocally(call: PlacedCall): void
  /** Undefined if the node cannot be reached now. */
  send(call: PlacedCall, to: number): ForwardedRequest | undefined
  withdraw(call: ActiveCall): boolean
  /** Parses the head of a response; undefined if malformed. */
  parseResponseHead(text: string, from: number): ResponseHead | undefined
  onRefused(call: PlacedCall, by: number, why: CallRefusal): void
  /** The attempt on node `at` has finished, leaving `free` slots there. */
  onAttemptFinished(call: PlacedCall, at: number, free: number | undefined): void
  /** The call has its response or its error. */
  onCallFinished(call: PlacedCall): void
}

interface ResponseHead {
  readonly phases: Phases
  readonly free: number
  readonly length: number | undefined
  readonly headers: readonly string[]
}

/** Errors after which another node is tried, provided that the call has not begun. */
export const retryableElsewhere: ReadonlySet<ErrorCode> = new Set([
  'busy',
  'quota-reached',
  'shutting-down',
  'safe-mode',
  'call-moved',
  'volume-busy',
  'version-unknown',
  'node-too-small',
  'peer-unreachable',
  'peer-method-unknown',
  'bundle-unreachable',
  'bundle-damaged',
  'docker-unavailable',
  'docker-disk-full',
] satisfies ErrorCode[])

/** Another node's daemon may have the image. Each node is asked once. */
const imageErrors: readonly ErrorCode[] = [
  'image-not-found',
  'image-denied',
  'image-load-failed',
  'pull-failed',
]

function mayRunElsewhere({ code }: FndError): boolean {
  return retryableElsewhere.has(code) || imageErrors.includes(code)
}

const overloads: readonly ErrorCode[] = ['busy', 'quota-reached', 'node-too-small', 'safe-mode']

const refusals: { readonly [Code in ErrorCode]?: CallRefusal } = {
  'shutting-down': 'draining',
  'version-unknown': 'unknown-version',
}

/** Retry delay after all nodes refused, and the number of such retries. */
const retryAfterMs = 100
const roundsMax = 50

export class PlacedCall implements CallRequest, FinishedCall {
  readonly #placer: Placer
  route: FnRoute
  readonly request: CallRequest
  readonly callId: string
  readonly arrivedMs: number
  respondedMs = 0
  /** Nodes that refused it. */
  readonly tried: number[] = []
  /** The nodes in `tried` that only lacked the newest change. */
  #lagging: number[] | undefined
  decision: Decision | undefined
  /** The node that has the call; 0 for none. */
  at = 0
  /** The call is queued for a slot, and can be taken back. */
  isWaiting = false
  isWatched = false
  hasMoved = false
  /** Only one node can run it, so it is offered again for as long as it may wait. */
  needsVolume = false
  /** See `ClusterLoad.hasOtherRoom`. */
  hasOtherRoom = false
  /** A node that is not overloaded refused it in this round, and may be tried again. */
  #wasDeclined = false
  #rounds = 0
  #imageError: FndError | undefined
  #isCallerGone = false
  #hasStartedLocally = false
  #isOver = false
  /** The caller's request has taken the response or the error. */
  #isAnswered = false
  /** No attempt on another node is counted. */
  #isSettled = true
  #sent: ForwardedRequest | undefined
  #local: ActiveCall | undefined
  #next: Decision | undefined
  /** When the call was assigned to its current node. */
  #placedMs = 0
  /** The phases as measured by the node that ran the call. */
  #phases: Phases | undefined
  #free: number | undefined

  constructor(placer: Placer, id: string, route: FnRoute, request: CallRequest) {
    this.#placer = placer
    this.callId = id
    this.route = route
    this.request = request
    this.arrivedMs = placer.nowMs()
  }

  get id(): string {
    return this.callId
  }

  get headers(): string {
    return this.request.headers
  }

  get body(): CallRequest['body'] {
    return this.request.body
  }

  get length(): number | undefined {
    return this.request.length
  }

  get caller(): Caller {
    return this.request.caller
  }

  get pin(): CallRequest['pin'] {
    return this.request.pin
  }

  get earlierWaitMs(): number {
    return this.#placedMs - this.arrivedMs
  }

  phases(nowMs: number): Phases {
    const totalMs = nowMs - this.arrivedMs
    if (this.#phases === undefined) return { queueMs: totalMs, startMs: 0, runMs: 0 }
    const { startMs, runMs } = this.#phases
    const queueMs = this.#phases.queueMs + this.earlierWaitMs
    if (this.at === this.#placer.selfId) return { queueMs, startMs, runMs }
    return { queueMs, startMs, runMs, wayMs: Math.max(0, totalMs - queueMs - startMs - runMs) }
  }

  /** Undefined if no node was found for it. */
  get placedMs(): number | undefined {
    return this.#placedMs || undefined
  }

  /** Where the call does not move while it waits. A node that lagged may have the only instance. */
  get ruledOut(): readonly number[] {
    return this.tried.filter(node => !this.#lagging?.includes(node))
  }

  get isOverdue(): boolean {
    return this.#placer.nowMs() - this.arrivedMs >= this.#placer.waitMs
  }

  /** Sends the call to the next node, or fails it with the previous node's error. */
  place(lastError?: FndError): void {
    try {
      this.#place(lastError)
    } catch (cause) {
      this.drop(cause)
    }
  }

  /** Ends the call after a bug, at whatever step it was. */
  drop(cause: unknown): void {
    const error = reportFault(cause, this.#unit)
    contain(this.#unit, () => this.#fail(error))
    contain(this.#unit, () => this.#sent?.cancel())
    this.#settle()
  }

  get #unit(): Unit {
    return unitOfRoute('call', this.route)
  }

  #place(lastError?: FndError): void {
    const placer = this.#placer
    this.isWaiting = false
    for (;;) {
      const decision = this.#next ?? placer.decide(this)
      this.#next = undefined
      if (decision instanceof FndError) return this.#fail(decision)
      if (decision === undefined) {
        const code = this.needsVolume ? 'volume-busy' : 'busy'
        return this.#retryOrFail(lastError ?? new FndError(code))
      }
      this.decision = decision
      this.at = decision.to
      this.#placedMs = placer.nowMs()
      if (decision.to === placer.selfId) return placer.runLocally(this)
      this.#isSettled = false
      this.#sent = placer.send(this, decision.to)
      if (this.#sent !== undefined) return
      this.#settle()
      this.tried.push(decision.to)
    }
  }

  /** All nodes refused. Overload is final; a restart or a missing version may pass in a moment. */
  #retryOrFail(lastError: FndError): void {
    if (this.#imageError !== undefined && this.#lagging === undefined) {
      return this.#fail(this.#imageError)
    }
    this.#rounds += 1
    const isLate = (this.#rounds > roundsMax && !this.needsVolume) || this.isOverdue
    const isFull = overloads.includes(lastError.code)
    if (isLate || (isFull && !this.#wasDeclined)) return this.#fail(lastError)
    this.#wasDeclined = false
    this.at = 0
    setTimeout(() => {
      this.tried.length = 0
      if (this.#isCallerGone) this.#fail(new FndError('client-gone'))
      else this.place(lastError)
    }, retryAfterMs)
  }

  /** Recalls the call if it still waits, to move it to `to` or to fail it when it is overdue. */
  recall(to?: Decision): void {
    this.#next = to
    this.hasMoved = true
    this.hasOtherRoom = false
    this.isWaiting = false
    if (this.#local === undefined) this.#sent?.recall()
    else if (!this.#placer.withdraw(this.#local)) this.#next = undefined
  }

  /** Cancels a forwarded call. For a local call, the runner watches the caller itself. */
  onCallerGone(): void {
    this.#isCallerGone = true
    this.#sent?.cancel()
  }

  #settle(): void {
    const { at } = this
    const free = this.#free
    if (!this.#isSettled) contain(this.#unit, () => this.#placer.onAttemptFinished(this, at, free))
    this.#isSettled = true
    this.#free = undefined
    this.#sent = undefined
    this.#local = undefined
  }

  #finish(): void {
    if (this.#isOver) return
    this.#isOver = true
    this.respondedMs = this.#placer.nowMs()
    contain(this.#unit, () => this.#placer.onCallFinished(this))
  }

  #fail(error: FndError): void {
    if (this.#isAnswered) return
    this.#finish()
    this.request.onFailure(this, error)
    this.#isAnswered = true
  }

  /** Handles an error that came before the call started. */
  #onRefused(error: FndError): void {
    const { at } = this
    if (this.#isCallerGone || !mayRunElsewhere(error)) return this.#fail(error)
    if (imageErrors.includes(error.code)) this.#imageError = error
    const refusal = error.code === 'call-moved' ? new FndError('busy') : error
    if (this.isOverdue) return this.#fail(refusal)
    // A call that was recalled to move does not count as refused.
    if (this.#next === undefined) {
      this.#placer.onRefused(this, at, refusals[error.code] ?? 'busy')
      this.tried.push(at)
      if (error.code === 'version-unknown') this.#lagging = [...(this.#lagging ?? []), at]
      this.#wasDeclined ||= error.code === 'call-moved'
    }
    this.place(refusal)
  }

  // Callbacks of this node's runner.

  onQueued(call: ActiveCall): void {
    this.#local = call
    this.isWaiting = true
  }

  tryStart(): boolean {
    this.isWaiting = false
    this.#hasStartedLocally = true
    this.#local = undefined
    return true
  }

  onResponse(call: FinishedCall, response: FnResponse): void {
    this.#phases = call.phases(call.respondedMs)
    this.#settle()
    this.#finish()
    this.request.onResponse(this, response)
    this.#isAnswered = true
  }

  onFailure(call: FinishedCall, error: FndError): void {
    this.#settle()
    if (!this.#hasStartedLocally && mayRunElsewhere(error)) return this.#onRefused(error)
    this.#phases = call.phases(call.respondedMs)
    this.#fail(error)
  }

  // Callbacks of the connection to another node.

  get requestHead(): string {
    const { callId, route, length, headers, hasOtherRoom, pin } = this
    const fnId = routeId(route)
    // A session stays on its instance, so its node need not know the newest version.
    const stamp = pin?.kind === 'session' ? 0 : stampOf(route)
    const hasWaited = this.earlierWaitMs >= 1
    const earlierWaitMs = hasWaited ? Math.round(this.earlierWaitMs) : undefined
    const head = { callId, fnId, stamp, hasOtherRoom, length, headers, pin, earlierWaitMs }
    return encodeCallHead(head)
  }

  get requestBody(): Uint8Array | BodyChunks | null {
    const { body } = this.request
    return body instanceof ReadableStream ? chunksOf(body) : body
  }

  onPeerQueued(): void {
    this.isWaiting = true
  }

  onPeerResponse(head: Buffer, body: Uint8Array | ReadableStream<Uint8Array>): void {
    this.isWaiting = false
    const parsed = this.#placer.parseResponseHead(head.toString('latin1'), this.at)
    if (parsed === undefined) {
      this.#fail(new FndError('node-lost', { detail: 'its response is malformed' }))
      return this.#sent?.cancel()
    }
    this.#phases = parsed.phases
    this.#free = parsed.free
    this.#finish()
    const { headers, length } = parsed
    this.request.onResponse(this, { status: 200, headers, length, body })
    this.#isAnswered = true
  }

  onPeerFinished(error: FndError | undefined, hasBegun: boolean): void {
    this.#settle()
    if (this.#isAnswered || error === undefined) return
    if (!hasBegun) return this.#onRefused(error)
    const isLost = error.code === 'peer-outcome-unknown' || error.code === 'peer-unreachable'
    this.#fail(isLost ? new FndError('node-lost', { detail: error.detail ?? '' }) : error)
  }
}

/** Reads the body lazily, so that a node that refuses leaves it intact for the next. */
function chunksOf(body: ReadableStream<Uint8Array>): BodyChunks {
  let reader: ReadableStreamDefaultReader<Uint8Array> | undefined
  return {
    next: () => {
      reader ??= body.getReader() as ReadableStreamDefaultReader<Uint8Array>
      return reader.read()
    },
    cancel: () => void reader?.cancel().then(undefined, () => undefined),
  }
}
