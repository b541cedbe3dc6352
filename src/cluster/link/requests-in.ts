/**
 * The server side of exchanges. It acknowledges a request before it starts it, and refuses one that
 * was long in transit, because the client may have retried it elsewhere. That happens after this
 * process was paused or overloaded, and when a partition heals.
 */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import {
  bodyForms,
  failedFrame,
  numbersFrame,
  parseOpen,
  replyFrame,
  services,
} from './exchange-frames.ts'
import { Inflow, Outflow, type Pieces, windowBytes } from './flow.ts'
import { type FrameKind, frameKinds, makeFrame } from './frames.ts'
import type { Link } from './transport.ts'

/** Older requests are refused. Less than half of the client's acknowledgement timeout. */
const lateMs = 250
/** A queued request starts only if the client was heard this recently. */
const heardWithinMs = 500
/**
 * Window for the fastest transit time, which is the baseline for delays. Long, so that a spell of
 * overload does not shift the baseline.
 */
const spanMs = 60_000
/** Longer replies are streamed, with flow control. */
const wholeBytesMax = 64 * 1024
/** Limit of concurrent requests. */
const servedMax = 16_384

/** Measures a frame's delay relative to the fastest recent one, which needs no common clock. */
export class Lateness {
  #spanFromMs = Number.NEGATIVE_INFINITY
  #least = Number.POSITIVE_INFINITY
  #leastBefore = Number.POSITIVE_INFINITY
  #first: number | undefined

  /** `sentMs` is a 32-bit count of the sender's clock. */
  of(sentMs: number, nowMs: number): number {
    const between = Math.trunc(nowMs) - sentMs
    this.#first ??= between
    // Signed 32-bit difference to the first sample, since the counter wraps.
    const wayMs = (between - this.#first) | 0
    if (nowMs - this.#spanFromMs > spanMs) {
      this.#spanFromMs = nowMs
      this.#leastBefore = this.#least
      this.#least = Number.POSITIVE_INFINITY
    }
    this.#least = Math.min(this.#least, wayMs)
    return wayMs - Math.min(this.#least, this.#leastBefore)
  }
}

/** Takes a request, whose `head` is valid during this call. */
export type ServedHandler = (served: Served) => void

/** A request of another node, from its arrival to its end. */
export class Served {
  readonly from: NodeId
  readonly head: Buffer
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  readonly id: number
  /** Called when the client cancels or disconnects. */
  left: () => void = () => undefined
  /** Called when the request is over and its answer is written. */
  ended: () => void = () => undefined
  /** Called when the client wants a queued request back. */
  recalled: () => void = () => undefined
  hasBegun = true
  isOver = false
  inflow: Inflow | undefined
  outflow: Outflow | undefined
  readonly #serving: IncomingRequests

  constructor(
    serving: IncomingRequests,
    id: number,
    head: Buffer,
    body: Uint8Array | null,
    inflow: Inflow | undefined,
  ) {
    this.#serving = serving
    this.from = serving.from
    this.id = id
    this.head = head
    this.inflow = inflow
    this.body = inflow?.stream ?? body
  }

  /** Tells the client that the request is queued, and can be recalled. */
  waits(): void {
    this.hasBegun = false
    this.#serving.tell(frameKinds.waits, this.id)
  }

  /** Marks the start. False if the request must not start: the client may have gone elsewhere. */
  begins(): boolean {
    if (this.isOver) return false
    if (!this.hasBegun) {
      this.#serving.tell(frameKinds.taken, this.id)
      if (!this.#serving.isHeard) return false
      this.hasBegun = true
    }
    this.inflow?.want()
    return true
  }

  /** `head` is Latin-1. */
  reply(head: string, body: Uint8Array | Pieces): void {
    if (this.isOver) return body instanceof Uint8Array ? undefined : body.leave()
    this.#serving.reply(this, head, body)
  }

  /** With `hasBegun` the request may have had effects, and must not be retried. */
  fail(error: FndError, hasBegun = true): void {
    if (!this.isOver) this.#serving.fail(this, error, hasBegun)
  }
}

export class IncomingRequests {
  readonly from: NodeId
  readonly #link: Link
  readonly #handlers: ReadonlyMap<number, ServedHandler>
  readonly #served = new Map<number, Served>()
  readonly #lateness = new Lateness()
  /** Requests in the chunk that is being read. */
  #came: { readonly served: Served; readonly handler: ServedHandler; readonly ackByMs: number }[] =
    []
  #heardMs = 0

  constructor(link: Link, from: NodeId, handlers: ReadonlyMap<number, ServedHandler>) {
    this.#link = link
    this.from = from
    this.#handlers = handlers
  }

  get isHeard(): boolean {
    return performance.now() - this.#heardMs < heardWithinMs
  }

  tell(kind: FrameKind, id: number): void {
    // Written at once: the client must be told before the request starts.
    this.#link.write(numbersFrame(kind, id))
  }

  /** Returns false for a malformed or unexpected frame. */
  receive(kind: FrameKind, payload: Buffer): boolean {
    if (kind === frameKinds.open) return this.#open(payload)
    if (payload.length < 4) return false
    const number = payload.readUInt32LE(0)
    if (kind === frameKinds.clock) {
      this.#ackDeadline(number)
      this.#link.writeSoon(makeFrame(frameKinds.alive))
      return true
    }
    const served = this.#served.get(number)
    switch (kind) {
      case frameKinds.piece:
        return served?.inflow?.receive(payload.subarray(4)) ?? true
      case frameKinds.bodyEnd:
        served?.inflow?.end()
        return true
      case frameKinds.credit:
        served?.outflow?.grant(payload.readUInt32LE(4))
        return true
      case frameKinds.cancel:
        if (served !== undefined) this.#leave(served, 'whoever asked has left')
        return true
      case frameKinds.recall:
        if (served !== undefined && !served.hasBegun) served.recalled()
        return true
      default:
        return false
    }
  }

  /** The time by which a frame that was sent at `sentMs` must be acknowledged. */
  #ackDeadline(sentMs: number): number {
    const nowMs = performance.now()
    const leftMs = lateMs - this.#lateness.of(sentMs, nowMs)
    if (leftMs >= 0) this.#heardMs = nowMs
    return nowMs + leftMs
  }

  #tooLate(): FndError {
    return new FndError('peer-unreachable', { detail: `node ${this.from} was heard too late` })
  }

  #open(payload: Buffer): boolean {
    const opened = parseOpen(payload)
    const handler = this.#handlers.get(opened?.service ?? 0)
    if (opened === undefined) return false
    const { id, sentMs, form, head, body } = opened
    const deadlineMs = this.#ackDeadline(sentMs)
    const ackByMs = opened.service === services.invoke ? deadlineMs : Number.POSITIVE_INFINITY
    if (handler === undefined || this.#served.size >= servedMax) {
      const refusal = handler === undefined ? new FndError('peer-method-unknown') : this.#tooLate()
      this.#link.writeSoon(failedFrame(id, false, refusal))
      return true
    }
    const inflow =
      form === bodyForms.pieces ? new Inflow(this.#link, id, 0, () => undefined) : undefined
    const whole = form === bodyForms.whole ? Uint8Array.prototype.slice.call(body) : null
    const served = new Served(this, id, head, whole, inflow)
    this.#served.set(id, served)
    this.#came.push({ served, handler, ackByMs })
    return true
  }

  /** Acknowledges the requests of the chunk just read, then starts them. */
  flush(): void {
    const came = this.#came
    if (came.length === 0) return
    this.#came = []
    this.#link.write(numbersFrame(frameKinds.taken, ...came.map(({ served }) => served.id)))
    // The clock is read after the write, because this process may stall at any point before it.
    const ackedMs = performance.now()
    for (const { served, handler, ackByMs } of came) {
      if (ackedMs > ackByMs) served.fail(this.#tooLate(), false)
      else if (!served.isOver) handler(served)
    }
  }

  reply(served: Served, head: string, body: Uint8Array | Pieces): void {
    const { id } = served
    const isWhole = body instanceof Uint8Array
    if (isWhole && body.length <= wholeBytesMax) {
      this.#link.writeSoon(replyFrame(id, bodyForms.whole, head, body))
      return this.#end(served)
    }
    this.#link.writeSoon(replyFrame(id, bodyForms.pieces, head, null))
    const pieces = isWhole ? onePiece(body) : body
    const outflow = new Outflow(this.#link, id, pieces, windowBytes)
    served.outflow = outflow
    outflow.run().then(
      () => this.#end(served),
      (cause: unknown) => {
        const known = cause instanceof FndError ? cause : undefined
        this.fail(served, known ?? new FndError('peer-outcome-unknown', { cause }), true)
      },
    )
  }

  fail(served: Served, error: FndError, hasBegun: boolean): void {
    if (served.isOver) return
    this.#link.writeSoon(failedFrame(served.id, hasBegun, error))
    this.#end(served)
  }

  #end(served: Served): void {
    if (served.isOver) return
    served.isOver = true
    this.#served.delete(served.id)
    served.ended()
    served.inflow?.fail(new FndError('peer-outcome-unknown', { detail: 'it was answered' }))
    served.outflow?.stop()
  }

  #leave(served: Served, reason: string): void {
    const { inflow } = served
    served.inflow = undefined
    this.#end(served)
    inflow?.fail(new FndError('peer-outcome-unknown', { detail: `node ${this.from}: ${reason}` }))
    served.left()
  }

  drained(): void {
    for (const { outflow } of this.#served.values()) outflow?.drained()
  }

  closed(reason: string): void {
    for (const served of [...this.#served.values()]) this.#leave(served, reason)
  }
}

function onePiece(body: Uint8Array): Pieces {
  let rest: Uint8Array | undefined = body
  return {
    next: async () => {
      const value = rest
      rest = undefined
      return value === undefined ? { done: true } : { value }
    },
    leave: () => undefined,
  }
}
