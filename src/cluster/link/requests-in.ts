/**
 * The server side of exchanges. A request that the client may retry elsewhere starts only when the
 * client has confirmed it: see `requests-out.ts`.
 */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import { bodyForms, failedFrame, numbersFrame, parseOpen, replyFrame } from './exchange-frames.ts'
import { Inflow, Outflow, type Pieces, wholeOrPieces, windowBytes } from './flow.ts'
import { type FrameKind, frameKinds, makeFrame } from './frames.ts'
import type { Link } from './transport.ts'

/** A slot is held for an unconfirmed request this long, or up to twice as long. */
const confirmMs = 500
/** Limit of concurrent requests. */
const servedMax = 16_384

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
  /** Set between `confirm` and the client's answer. */
  onConfirmed: (() => void) | undefined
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
    this.#serving.tell(frameKinds.waits, this.id)
  }

  /** Starts without confirmation: a transfer has no effect unless the client keeps it going. */
  started(): void {
    this.#serving.tell(frameKinds.ready, this.id)
  }

  /** Asks the client to confirm the start. `then` is called when it has, or the request is over. */
  confirm(then: () => void): void {
    if (this.isOver) return then()
    this.onConfirmed = then
    this.#serving.confirm(this)
  }

  /** Marks the start. False if the request is over, and must not start. */
  begins(): boolean {
    if (this.isOver) return false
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
  /** Requests in the chunk that is being read. */
  #came: { readonly served: Served; readonly handler: ServedHandler }[] = []
  #confirmTimer: Timer | undefined

  constructor(link: Link, from: NodeId, handlers: ReadonlyMap<number, ServedHandler>) {
    this.#link = link
    this.from = from
    this.#handlers = handlers
  }

  tell(kind: FrameKind, id: number): void {
    this.#link.writeSoon(numbersFrame(kind, id))
  }

  confirm(served: Served): void {
    this.tell(frameKinds.ready, served.id)
    if (this.#confirmTimer === undefined) this.#watch([served])
  }

  /** A client that is paused or cut off must not keep slots from other callers. */
  #watch(unconfirmed: readonly Served[]): void {
    this.#confirmTimer = undefined
    if (unconfirmed.length === 0) return
    this.#confirmTimer = setTimeout(() => {
      if (unconfirmed.some(isUnconfirmed)) this.#refuseUnstarted()
      this.#watch([...this.#served.values()].filter(isUnconfirmed))
    }, confirmMs)
  }

  #refuseUnstarted(): void {
    const error = new FndError('call-moved', { detail: `node ${this.from} did not confirm it` })
    const all = [...this.#served.values()]
    // The queued ones first, or each of them would hold a slot in its turn.
    for (const served of all) served.recalled()
    for (const served of all.filter(isUnconfirmed)) served.fail(error, false)
  }

  /** Returns false for a malformed or unexpected frame. */
  receive(kind: FrameKind, payload: Buffer): boolean {
    if (kind === frameKinds.open) return this.#open(payload)
    if (kind === frameKinds.alive) {
      this.#link.writeSoon(makeFrame(frameKinds.alive))
      return true
    }
    if (payload.length < 4) return false
    const served = this.#served.get(payload.readUInt32LE(0))
    switch (kind) {
      case frameKinds.start:
        if (served !== undefined) resume(served)
        return true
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
        served?.recalled()
        return true
      default:
        return false
    }
  }

  #open(payload: Buffer): boolean {
    const opened = parseOpen(payload)
    const handler = this.#handlers.get(opened?.service ?? 0)
    if (opened === undefined) return false
    const { id, form, head, body } = opened
    if (handler === undefined || this.#served.size >= servedMax) {
      const refusal = new FndError(handler === undefined ? 'peer-method-unknown' : 'busy')
      this.#link.writeSoon(failedFrame(id, false, refusal))
      return true
    }
    const inflow =
      form === bodyForms.pieces ? new Inflow(this.#link, id, 0, () => undefined) : undefined
    const whole = form === bodyForms.whole ? Uint8Array.prototype.slice.call(body) : null
    const served = new Served(this, id, head, whole, inflow)
    this.#served.set(id, served)
    this.#came.push({ served, handler })
    return true
  }

  /** Hands over the requests of the chunk just read, but for those that it also cancelled. */
  flush(): void {
    const came = this.#came
    if (came.length === 0) return
    this.#came = []
    for (const { served, handler } of came) if (!served.isOver) handler(served)
  }

  reply(served: Served, head: string, body: Uint8Array | Pieces): void {
    const { id } = served
    const pieces = body instanceof Uint8Array ? wholeOrPieces(body) : body
    if (pieces instanceof Uint8Array) {
      this.#link.writeSoon(replyFrame(id, bodyForms.whole, head, pieces))
      return this.#end(served)
    }
    this.#link.writeSoon(replyFrame(id, bodyForms.pieces, head, null))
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
    resume(served)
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
    clearTimeout(this.#confirmTimer)
    for (const served of [...this.#served.values()]) this.#leave(served, reason)
  }
}

function isUnconfirmed(served: Served): boolean {
  return served.onConfirmed !== undefined
}

function resume(served: Served): void {
  const { onConfirmed } = served
  served.onConfirmed = undefined
  onConfirmed?.()
}
