/**
 * The server side of exchanges. A request that the client may retry elsewhere starts only when the
 * client has confirmed it: see `requests-out.ts`.
 */

import { FndError } from '../../../base/errors.ts'
import { contain, reportFault } from '../../../base/faults.ts'
import type { NodeId } from '../../../raft/core/types.ts'
import { type FrameKind, frameKinds, makeFrame } from '../frames.ts'
import type { Link } from '../transport.ts'
import {
  bodyForms,
  failedFrame,
  numbersFrame,
  parseOpen,
  responseFrame,
} from './exchange-frames.ts'
import { type ChunkSource, Inflow, Outflow, wholeOrChunked, windowBytes } from './flow.ts'

/** A slot is held for an unconfirmed request this long, or up to twice as long. */
const confirmMs = 500
/** Limit of concurrent requests. */
const requestsMax = 16_384
const serving = { operation: 'request from a peer' }

/** Handles a request, whose `head` is valid only during this call. */
export type IncomingRequestHandler = (request: IncomingRequest) => void

/** A request from another node, from its arrival until it finishes. */
export class IncomingRequest {
  readonly from: NodeId
  readonly head: Buffer
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  readonly id: number
  /** Called when the client cancels or disconnects. */
  onCancelled: () => void = () => undefined
  /** Called when the request is over and its response is written. */
  onFinished: () => void = () => undefined
  /** Called when the client wants a queued request back. */
  onRecalled: () => void = () => undefined
  /** Set between `confirm` and the client's confirmation. */
  onConfirmed: (() => void) | undefined
  isOver = false
  inflow: Inflow | undefined
  outflow: Outflow | undefined
  readonly #connection: IncomingRequests

  constructor(
    connection: IncomingRequests,
    id: number,
    head: Buffer,
    body: Uint8Array | null,
    inflow: Inflow | undefined,
  ) {
    this.#connection = connection
    this.from = connection.from
    this.id = id
    this.head = head
    this.inflow = inflow
    this.body = inflow?.stream ?? body
  }

  /** Notifies the client that the request is queued, and can be recalled. */
  notifyQueued(): void {
    this.#connection.notify(frameKinds.queued, this.id)
  }

  /** Starts without confirmation: a transfer has no effect unless the client keeps it going. */
  notifyStarted(): void {
    this.#connection.notify(frameKinds.ready, this.id)
  }

  /** Asks the client to confirm the start. `then` is called when it has, or the request is over. */
  confirm(then: () => void): void {
    if (this.isOver) return then()
    this.onConfirmed = then
    this.#connection.confirm(this)
  }

  /** Marks the start. False if the request is over, and must not start. */
  tryStart(): boolean {
    if (this.isOver) return false
    this.inflow?.startReading()
    return true
  }

  /** `head` is Latin-1. */
  respond(head: string, body: Uint8Array | ChunkSource): void {
    if (this.isOver) return body instanceof Uint8Array ? undefined : body.cancel()
    this.#connection.respond(this, head, body)
  }

  /** With `hasBegun` the request may have had effects, and must not be retried. */
  fail(error: FndError, hasBegun = true): void {
    if (!this.isOver) this.#connection.fail(this, error, hasBegun)
  }
}

export class IncomingRequests {
  readonly from: NodeId
  readonly #link: Link
  readonly #handlers: ReadonlyMap<number, IncomingRequestHandler>
  readonly #requests = new Map<number, IncomingRequest>()
  /** Requests in the chunk that is being read. */
  #arrived: { readonly served: IncomingRequest; readonly handler: IncomingRequestHandler }[] = []
  #confirmTimer: Timer | undefined

  constructor(link: Link, from: NodeId, handlers: ReadonlyMap<number, IncomingRequestHandler>) {
    this.#link = link
    this.from = from
    this.#handlers = handlers
  }

  notify(kind: FrameKind, id: number): void {
    this.#link.writeSoon(numbersFrame(kind, id))
  }

  confirm(request: IncomingRequest): void {
    this.notify(frameKinds.ready, request.id)
    if (this.#confirmTimer === undefined) this.#watch([request])
  }

  /** A client that is paused or cut off must not keep slots from other callers. */
  #watch(unconfirmed: readonly IncomingRequest[]): void {
    this.#confirmTimer = undefined
    if (unconfirmed.length === 0) return
    this.#confirmTimer = setTimeout(() => {
      if (unconfirmed.some(isUnconfirmed)) this.#refuseUnstarted()
      this.#watch([...this.#requests.values()].filter(isUnconfirmed))
    }, confirmMs)
  }

  #refuseUnstarted(): void {
    const error = new FndError('call-moved', { detail: `node ${this.from} did not confirm it` })
    const all = [...this.#requests.values()]
    // The queued ones first, or each of them would hold a slot in turn.
    for (const request of all) request.onRecalled()
    for (const request of all.filter(isUnconfirmed)) request.fail(error, false)
  }

  /** Returns false for a malformed or unexpected frame. */
  receive(kind: FrameKind, payload: Buffer): boolean {
    if (kind === frameKinds.open) return this.#open(payload)
    if (kind === frameKinds.alive) {
      this.#link.writeSoon(makeFrame(frameKinds.alive))
      return true
    }
    if (payload.length < 4) return false
    const request = this.#requests.get(payload.readUInt32LE(0))
    try {
      return this.#receiveFor(request, kind, payload)
    } catch (cause) {
      if (request === undefined) throw cause
      this.#drop(request, cause)
      return true
    }
  }

  /** The connection also carries the requests of other apps, and stays open. */
  #drop(request: IncomingRequest, cause: unknown): void {
    this.fail(request, reportFault(cause, serving), true)
    contain(serving, () => request.onCancelled())
  }

  #receiveFor(request: IncomingRequest | undefined, kind: FrameKind, payload: Buffer): boolean {
    switch (kind) {
      case frameKinds.start:
        if (request !== undefined) resume(request)
        return true
      case frameKinds.piece:
        return request?.inflow?.receive(payload.subarray(4)) ?? true
      case frameKinds.bodyEnd:
        request?.inflow?.end()
        return true
      case frameKinds.credit:
        request?.outflow?.grant(payload.readUInt32LE(4))
        return true
      case frameKinds.cancel:
        if (request !== undefined) this.#abort(request, 'the client cancelled the request')
        return true
      case frameKinds.recall:
        request?.onRecalled()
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
    if (handler === undefined || this.#requests.size >= requestsMax) {
      const refusal = new FndError(handler === undefined ? 'peer-method-unknown' : 'busy')
      this.#link.writeSoon(failedFrame(id, false, refusal))
      return true
    }
    const inflow =
      form === bodyForms.pieces ? new Inflow(this.#link, id, 0, () => undefined) : undefined
    const whole = form === bodyForms.whole ? Uint8Array.prototype.slice.call(body) : null
    const request = new IncomingRequest(this, id, head, whole, inflow)
    this.#requests.set(id, request)
    this.#arrived.push({ served: request, handler })
    return true
  }

  /** Dispatches the requests of the chunk just read, except those that it also cancelled. */
  flush(): void {
    const arrived = this.#arrived
    if (arrived.length === 0) return
    this.#arrived = []
    for (const { served: request, handler } of arrived) {
      try {
        if (!request.isOver) handler(request)
      } catch (cause) {
        this.#drop(request, cause)
      }
    }
  }

  respond(request: IncomingRequest, head: string, body: Uint8Array | ChunkSource): void {
    const { id } = request
    const pieces = body instanceof Uint8Array ? wholeOrChunked(body) : body
    if (pieces instanceof Uint8Array) {
      this.#link.writeSoon(responseFrame(id, bodyForms.whole, head, pieces))
      return this.#finish(request)
    }
    this.#link.writeSoon(responseFrame(id, bodyForms.pieces, head, null))
    const outflow = new Outflow(this.#link, id, pieces, windowBytes)
    request.outflow = outflow
    outflow.run().then(
      () => this.#finish(request),
      (cause: unknown) => {
        const known = cause instanceof FndError ? cause : undefined
        this.fail(request, known ?? new FndError('peer-outcome-unknown', { cause }), true)
      },
    )
  }

  fail(request: IncomingRequest, error: FndError, hasBegun: boolean): void {
    if (request.isOver) return
    this.#link.writeSoon(failedFrame(request.id, hasBegun, error))
    this.#finish(request)
  }

  #finish(request: IncomingRequest): void {
    if (request.isOver) return
    request.isOver = true
    this.#requests.delete(request.id)
    request.onFinished()
    request.inflow?.fail(
      new FndError('peer-outcome-unknown', { detail: 'the response was already sent' }),
    )
    request.outflow?.stop()
    resume(request)
  }

  #abort(request: IncomingRequest, reason: string): void {
    const { inflow } = request
    request.inflow = undefined
    this.#finish(request)
    inflow?.fail(new FndError('peer-outcome-unknown', { detail: `node ${this.from}: ${reason}` }))
    request.onCancelled()
  }

  drained(): void {
    for (const { outflow } of this.#requests.values()) outflow?.drained()
  }

  closed(reason: string): void {
    clearTimeout(this.#confirmTimer)
    for (const request of [...this.#requests.values()]) {
      contain(serving, () => this.#abort(request, reason))
    }
  }
}

function isUnconfirmed(request: IncomingRequest): boolean {
  return request.onConfirmed !== undefined
}

function resume(request: IncomingRequest): void {
  const { onConfirmed } = request
  request.onConfirmed = undefined
  onConfirmed?.()
}
