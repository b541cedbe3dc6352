/**
 * A call that found no free warm slot on the node that received it. It is offered to one node after
 * another until it starts, and is never moved after that.
 */

import { type ErrorCode, FndError } from '../errors.ts'
import type { ActiveCall, AnsweredCall, CallAsker, Caller } from '../exec/active-call.ts'
import type { Phases } from '../exec/call.ts'
import type { Reply } from '../http/exchange.ts'
import { routeId } from '../store/state/objects.ts'
import type { FnRoute } from '../store/state/state.ts'
import { callText, stampOf } from './call-wire.ts'
import type { Decision } from './loads.ts'
import type { Refusal } from './node-view.ts'
import type { Pieces } from './served-call.ts'

/** A request under way to another node. */
export interface Sent {
  cancel(): void
  recall(): void
}

/** The balancer, as a placed call uses it. */
export interface Placer {
  readonly selfId: number
  /** How long a call may wait for a slot, on all nodes together. */
  readonly waitMs: number
  nowMs(): number
  decide(call: PlacedCall): Decision | undefined
  runHere(call: PlacedCall): void
  /** Undefined if the node cannot be reached now. */
  send(call: PlacedCall, to: number): Sent | undefined
  withdraw(call: ActiveCall): boolean
  /** Parses the head of an answer; undefined if malformed. */
  readReply(text: string, from: number): ReplyRead | undefined
  refused(call: PlacedCall, by: number, why: Refusal): void
  /** The attempt on node `at` has ended, leaving `free` slots there. */
  settled(call: PlacedCall, at: number, free: number | undefined): void
  /** The call has its answer or its error. */
  over(call: PlacedCall): void
}

interface ReplyRead {
  readonly phases: Phases
  readonly free: number
  readonly length: number | undefined
  readonly headers: readonly string[]
}

/** Errors after which another node is tried, provided that the call has not begun. */
const elsewhere: ReadonlySet<ErrorCode> = new Set([
  'busy',
  'shutting-down',
  'call-moved',
  'version-unknown',
  'node-too-small',
  'peer-unreachable',
  'peer-method-unknown',
  'bundle-unreachable',
  'docker-unavailable',
  'docker-disk-full',
] satisfies ErrorCode[])

const refusals: { readonly [Code in ErrorCode]?: Refusal } = {
  'shutting-down': 'draining',
  'version-unknown': 'unknown-version',
}

/** Retry delay after all nodes refused, and the number of such retries. */
const againAfterMs = 100
const roundsMax = 50

export class PlacedCall implements CallAsker, AnsweredCall {
  readonly #placer: Placer
  readonly route: FnRoute
  readonly asker: CallAsker
  readonly callId: string
  readonly arrivedMs: number
  answeredMs = 0
  /** Nodes that refused it. */
  readonly tried: number[] = []
  decision: Decision | undefined
  /** The node that has the call; 0 for none. */
  at = 0
  /** The call is queued for a slot, and can be taken back. */
  isWaiting = false
  isWatched = false
  hasMoved = false
  /** See `Loads.hasOtherRoom`. */
  hasOtherRoom = false
  /** A node that is not overloaded refused it in this round, and may be asked again. */
  #wasDeclined = false
  #rounds = 0
  #hasLeft = false
  #hasBegunHere = false
  #isOver = false
  #sent: Sent | undefined
  #local: ActiveCall | undefined
  #next: Decision | undefined
  /** When it went to the node that has it now. */
  #placedMs = 0
  /** As that node measured them. */
  #phases: Phases | undefined
  #free: number | undefined

  constructor(placer: Placer, id: string, route: FnRoute, asker: CallAsker) {
    this.#placer = placer
    this.callId = id
    this.route = route
    this.asker = asker
    this.arrivedMs = placer.nowMs()
  }

  get id(): string {
    return this.callId
  }

  get headers(): string {
    return this.asker.headers
  }

  get body(): CallAsker['body'] {
    return this.asker.body
  }

  get length(): number | undefined {
    return this.asker.length
  }

  get caller(): Caller {
    return this.asker.caller
  }

  phases(nowMs: number): Phases {
    const totalMs = nowMs - this.arrivedMs
    if (this.#phases === undefined) return { queueMs: totalMs, startMs: 0, runMs: 0 }
    const { startMs, runMs } = this.#phases
    const queueMs = this.#phases.queueMs + this.#placedMs - this.arrivedMs
    if (this.at === this.#placer.selfId) return { queueMs, startMs, runMs }
    return { queueMs, startMs, runMs, wayMs: Math.max(0, totalMs - queueMs - startMs - runMs) }
  }

  get isOverdue(): boolean {
    return this.#placer.nowMs() - this.arrivedMs >= this.#placer.waitMs
  }

  /** Goes to the next node, or fails with what the last one said. */
  place(last?: FndError): void {
    const placer = this.#placer
    this.isWaiting = false
    for (;;) {
      const decision = this.#next ?? placer.decide(this)
      this.#next = undefined
      if (decision === undefined) return this.#again(last ?? new FndError('busy'))
      this.decision = decision
      this.at = decision.to
      this.#placedMs = placer.nowMs()
      if (decision.to === placer.selfId) return placer.runHere(this)
      this.#sent = placer.send(this, decision.to)
      if (this.#sent !== undefined) return
      this.#settle()
      this.tried.push(decision.to)
    }
  }

  /** All nodes refused. Overload is final; a restart or a missing version may pass in a moment. */
  #again(last: FndError): void {
    this.#rounds += 1
    const isLate = this.#rounds > roundsMax || this.isOverdue
    const isFull = last.code === 'busy' || last.code === 'node-too-small'
    if (isLate || (isFull && !this.#wasDeclined)) return this.#fail(last)
    this.#wasDeclined = false
    this.at = 0
    setTimeout(() => {
      this.tried.length = 0
      if (this.#hasLeft) this.#fail(new FndError('client-gone'))
      else this.place(last)
    }, againAfterMs)
  }

  /** Takes it back if it still waits: to go to `to`, or to fail when it is overdue. */
  recall(to?: Decision): void {
    this.#next = to
    this.hasMoved = true
    this.hasOtherRoom = false
    this.isWaiting = false
    if (this.#local === undefined) this.#sent?.recall()
    else if (!this.#placer.withdraw(this.#local)) this.#next = undefined
  }

  /** The caller left. On this node the runner looks after that itself. */
  leave(): void {
    this.#hasLeft = true
    this.#sent?.cancel()
  }

  #settle(): void {
    this.#placer.settled(this, this.at, this.#free)
    this.#free = undefined
    this.#sent = undefined
    this.#local = undefined
  }

  #finish(): void {
    this.#isOver = true
    this.answeredMs = this.#placer.nowMs()
    this.#placer.over(this)
  }

  #fail(error: FndError): void {
    if (this.#isOver) return
    this.#finish()
    this.asker.failed(this, error)
  }

  /** `error` came before the call began. */
  #refused(error: FndError): void {
    const { at } = this
    if (this.#hasLeft || !elsewhere.has(error.code)) return this.#fail(error)
    const refusal = error.code === 'call-moved' ? new FndError('busy') : error
    if (this.isOverdue) return this.#fail(refusal)
    // A call that was recalled to move does not count as refused.
    if (this.#next === undefined) {
      this.#placer.refused(this, at, refusals[error.code] ?? 'busy')
      this.tried.push(at)
      this.#wasDeclined ||= error.code === 'call-moved'
    }
    this.place(refusal)
  }

  // Callbacks of this node's runner.

  waits(call: ActiveCall): void {
    this.#local = call
    this.isWaiting = true
  }

  begins(): boolean {
    this.isWaiting = false
    this.#hasBegunHere = true
    this.#local = undefined
    return true
  }

  answered(call: AnsweredCall, reply: Reply): void {
    this.#phases = call.phases(call.answeredMs)
    this.#settle()
    this.#finish()
    this.asker.answered(this, reply)
  }

  failed(call: AnsweredCall, error: FndError): void {
    this.#settle()
    if (!this.#hasBegunHere && elsewhere.has(error.code)) return this.#refused(error)
    this.#phases = call.phases(call.answeredMs)
    this.#fail(error)
  }

  // Callbacks of the connection to another node.

  get requestHead(): string {
    const { callId, route, length, headers, hasOtherRoom } = this
    const fnId = routeId(route)
    return callText({ callId, fnId, stamp: stampOf(route), hasOtherRoom, length, headers })
  }

  get requestBody(): Uint8Array | Pieces | null {
    const { body } = this.asker
    return body instanceof ReadableStream ? piecesOf(body) : body
  }

  waitsThere(): void {
    this.isWaiting = true
  }

  replied(head: Buffer, body: Uint8Array | ReadableStream<Uint8Array>): void {
    this.isWaiting = false
    const read = this.#placer.readReply(head.toString('latin1'), this.at)
    if (read === undefined) {
      this.#fail(new FndError('node-lost', { detail: 'its answer cannot be read' }))
      return this.#sent?.cancel()
    }
    this.#phases = read.phases
    this.#free = read.free
    this.#finish()
    const { headers, length } = read
    this.asker.answered(this, { status: 200, headers, length, body })
  }

  ended(error: FndError | undefined, hasBegun: boolean): void {
    this.#settle()
    if (this.#isOver || error === undefined) return
    if (!hasBegun) return this.#refused(error)
    const isLost = error.code === 'peer-outcome-unknown' || error.code === 'peer-unreachable'
    this.#fail(isLost ? new FndError('node-lost', { detail: error.detail ?? '' }) : error)
  }
}

/** Reads the body lazily, so that a node that refuses leaves it intact for the next. */
function piecesOf(body: ReadableStream<Uint8Array>): Pieces {
  let reader: ReadableStreamDefaultReader<Uint8Array> | undefined
  return {
    next: () => {
      reader ??= body.getReader() as ReadableStreamDefaultReader<Uint8Array>
      return reader.read()
    },
    leave: () => void reader?.cancel().then(undefined, () => undefined),
  }
}
