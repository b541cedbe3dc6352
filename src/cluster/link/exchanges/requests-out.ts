/**
 * The client side of exchanges. A request may be retried elsewhere only if the peer cannot have
 * started it. So the peer sends `ready` when it could start, and waits for `start`. Until that is
 * sent the request can be aborted safely; afterwards only the peer knows whether it started.
 */

import { FndError } from '../../../base/errors.ts'
import { reportFault } from '../../../base/faults.ts'
import { systemClock } from '../../../base/time/clock.ts'
import { PacedTimer } from '../../../base/time/paced-timer.ts'
import { unreachable } from '../connection.ts'
import { decodeFailure } from '../failure.ts'
import { type FrameKind, frameKinds, makeFrame } from '../frames.ts'
import type { Link } from '../transport.ts'
import {
  type BodyForm,
  bodyForms,
  numbersFrame,
  openFrame,
  parseResponseFrame,
  type Service,
  services,
} from './exchange-frames.ts'
import { type ChunkSource, Inflow, Outflow, windowBytes } from './flow.ts'

/** A request, and the callbacks for its outcome. */
export interface PeerRequest {
  /** Latin-1. */
  readonly requestHead: string
  readonly requestBody: Uint8Array | ChunkSource | null
  /** The request is queued on the peer, and can be recalled until it starts. */
  onPeerQueued?(): void
  /** Called at most once. `head` is valid only during the call. Reading the body may fail later. */
  onPeerResponse(head: Buffer, body: Uint8Array | ReadableStream<Uint8Array>): void
  /** Called exactly once, and last. With `hasBegun`, the peer may have started the request. */
  onPeerFinished(error: FndError | undefined, hasBegun: boolean): void
  /** Reports a bug of `onPeerFinished`, and ends the request in another way. */
  drop?(cause: unknown): void
}

const requesting = { operation: 'request to a peer' }

const sweepMs = 100
/**
 * A call that has not started is aborted when the peer is unresponsive for this long. Counted in
 * sweeps, so that a pause of this process is not blamed on the peer.
 */
const sweepsMax = 6
/** The same for a transfer, which gives a busy node more time. */
const transferSweepsMax = 40
/** How long to wait for the last responses of a removed node. */
const retireSweepsMax = 100
/** Sweeps between keepalives while no request waits for its start. */
const keepaliveEvery = 20
const pace = { busyMs: sweepMs, restMs: keepaliveEvery * sweepMs }
/** With more unsent bytes than this, the connection takes no new requests. */
const queueBytesMax = 16 * 1024 * 1024

type State = 'sent' | 'waiting' | 'started'

export class PendingRequest {
  readonly #connection: OutgoingRequests
  readonly id: number
  readonly request: PeerRequest
  /** The request does not time out before this sweep. */
  readonly untilSweep: number
  state: State = 'sent'
  outflow: Outflow | undefined
  inflow: Inflow | undefined

  constructor(connection: OutgoingRequests, id: number, request: PeerRequest, untilSweep: number) {
    this.#connection = connection
    this.id = id
    this.request = request
    this.untilSweep = untilSweep
  }

  /** Cancels the request; its `onPeerFinished` is called synchronously. */
  cancel(): void {
    this.#connection.cancel(this)
  }

  /** Takes the request back if it is still queued; its `onPeerFinished` reports that. */
  recall(): void {
    this.#connection.recall(this)
  }
}

export class OutgoingRequests {
  readonly #link: Link
  readonly #peerName: string
  /** Called when the peer stops responding, and when it responds again. */
  readonly #onUnresponsive: (isUnresponsive: boolean) => void
  readonly #pending = new Map<number, PendingRequest>()
  readonly #timer: PacedTimer
  #lastId = 0
  #sweep = 0
  #keepaliveMs = performance.now()
  #receivedSweep = 0
  isUnresponsive = false
  isRetired = false

  constructor(link: Link, peerName: string, onUnresponsive: (isUnresponsive: boolean) => void) {
    this.#link = link
    this.#peerName = peerName
    this.#onUnresponsive = onUnresponsive
    this.#timer = new PacedTimer(systemClock, 'watching requests to a peer', pace, () =>
      this.#checkTimeouts(),
    )
  }

  /** Returns undefined, and never calls `request`, if the link is not usable now. */
  request(service: Service, request: PeerRequest): PendingRequest | undefined {
    const link = this.#link
    if (this.isUnresponsive || this.isRetired || !link.isOpen || link.pendingBytes > queueBytesMax)
      return undefined
    this.#timer.wake()
    return this.#open(service, request)
  }

  /** A method starts without confirmation, so it counts as started once it is sent. */
  call(request: PeerRequest): PendingRequest {
    const pending = this.#open(services.method, request)
    pending.state = 'started'
    return pending
  }

  #open(service: Service, request: PeerRequest): PendingRequest {
    const link = this.#link
    this.#lastId = this.#lastId < 0xffff_ffff ? this.#lastId + 1 : 1
    const timeoutSweeps = service === services.invoke ? sweepsMax : transferSweepsMax
    const pending = new PendingRequest(this, this.#lastId, request, this.#sweep + timeoutSweeps)
    this.#pending.set(pending.id, pending)
    const { requestHead: head, requestBody: body } = request
    const isWhole = body instanceof Uint8Array
    const form: BodyForm =
      body === null ? bodyForms.none : isWhole ? bodyForms.whole : bodyForms.pieces
    link.writeSoon(openFrame({ id: pending.id, service, form, head, body: isWhole ? body : null }))
    if (body !== null && !isWhole) this.#send(pending, body)
    return pending
  }

  #send(pending: PendingRequest, chunks: ChunkSource): void {
    const outflow = new Outflow(this.#link, pending.id, chunks, 0)
    pending.outflow = outflow
    outflow.run().catch((cause: unknown) => {
      const error = new FndError('client-gone', { cause })
      if (this.#pending.has(pending.id)) this.#abort(pending, error, pending.state === 'started')
    })
  }

  cancel(pending: PendingRequest): void {
    if (!this.#pending.has(pending.id)) return
    this.#abort(pending, new FndError('client-gone'), pending.state === 'started')
  }

  recall(pending: PendingRequest): void {
    if (pending.state !== 'waiting') return
    this.#link.writeSoon(numbersFrame(frameKinds.recall, pending.id))
  }

  #abort(pending: PendingRequest, error: FndError, hasBegun: boolean): void {
    this.#link.writeSoon(numbersFrame(frameKinds.cancel, pending.id))
    this.#finish(pending, error, hasBegun)
  }

  #finish(pending: PendingRequest, error: FndError | undefined, hasBegun: boolean): void {
    this.#pending.delete(pending.id)
    try {
      pending.outflow?.stop()
      if (error !== undefined) pending.inflow?.fail(error)
      pending.request.onPeerFinished(error, hasBegun)
    } catch (cause) {
      if (pending.request.drop === undefined) reportFault(cause, requesting)
      else pending.request.drop(cause)
    }
  }

  /** Stops new requests and takes queued ones back. Resolves when all have finished. */
  async retire(): Promise<void> {
    this.isRetired = true
    for (const pending of [...this.#pending.values()]) this.recall(pending)
    for (let left = retireSweepsMax; left > 0 && this.#pending.size > 0; left--)
      await Bun.sleep(sweepMs)
  }

  drained(): void {
    for (const { outflow } of this.#pending.values()) outflow?.drained()
  }

  closed(reason: string): void {
    this.#timer[Symbol.dispose]()
    for (const pending of [...this.#pending.values()]) {
      const hasBegun = pending.state === 'started'
      const detail = `${this.#peerName}: ${reason}`
      const code = hasBegun ? 'peer-outcome-unknown' : 'peer-unreachable'
      this.#finish(pending, new FndError(code, { detail }), hasBegun)
    }
  }

  /** Returns false for a malformed or unexpected frame. */
  receive(kind: FrameKind, payload: Buffer): boolean {
    this.#receivedSweep = this.#sweep
    if (this.isUnresponsive) {
      this.isUnresponsive = false
      this.#onUnresponsive(false)
    }
    if (kind === frameKinds.alive) return true
    if (payload.length < 4) return false
    // Frames for a request that is already over are ignored.
    const pending = this.#pending.get(payload.readUInt32LE(0))
    if (pending === undefined) return kind >= frameKinds.open
    try {
      return this.#receiveFor(pending, kind, payload)
    } catch (cause) {
      // The connection also carries the requests of other apps, and stays open.
      const error = reportFault(cause, requesting)
      if (this.#pending.has(pending.id)) this.#abort(pending, error, true)
      return true
    }
  }

  #receiveFor(pending: PendingRequest, kind: FrameKind, payload: Buffer): boolean {
    switch (kind) {
      case frameKinds.response:
        return this.#onResponse(pending, payload)
      case frameKinds.ready:
        pending.state = 'started'
        this.#link.writeSoon(numbersFrame(frameKinds.start, pending.id))
        return true
      case frameKinds.queued:
        pending.state = 'waiting'
        pending.request.onPeerQueued?.()
        return true
      case frameKinds.piece:
        return pending.inflow?.receive(payload.subarray(4)) ?? false
      case frameKinds.bodyEnd:
        pending.inflow?.end()
        this.#finish(pending, undefined, true)
        return true
      case frameKinds.credit:
        pending.outflow?.grant(payload.readUInt32LE(4))
        return true
      case frameKinds.failed:
        this.#finish(pending, decodeFailure(payload.subarray(5)), payload[4] !== 0)
        return true
      default:
        return false
    }
  }

  #onResponse(pending: PendingRequest, payload: Buffer): boolean {
    const response = parseResponseFrame(payload)
    if (response === undefined || pending.inflow !== undefined) return false
    pending.state = 'started'
    const { form, head, body } = response
    if (form !== bodyForms.pieces) {
      pending.request.onPeerResponse(head, Uint8Array.prototype.slice.call(body))
      this.#finish(pending, undefined, true)
      return true
    }
    pending.inflow = new Inflow(this.#link, pending.id, windowBytes, () => this.cancel(pending))
    pending.request.onPeerResponse(head, pending.inflow.stream)
    return true
  }

  /** Returns whether a request waits for its start. */
  #checkTimeouts(): boolean {
    this.#sweep += 1
    let untilSweep = Number.POSITIVE_INFINITY
    for (const pending of this.#pending.values()) {
      if (pending.state !== 'started') untilSweep = Math.min(untilSweep, pending.untilSweep)
    }
    const isWaiting = Number.isFinite(untilSweep)
    const isDue =
      isWaiting || this.#timer.isResting || performance.now() - this.#keepaliveMs >= pace.restMs
    if (isDue && this.#link.pendingBytes === 0) {
      this.#keepaliveMs = performance.now()
      this.#link.writeSoon(makeFrame(frameKinds.alive))
    }
    if (this.#sweep >= Math.max(untilSweep, this.#receivedSweep + sweepsMax))
      this.#markUnresponsive()
    return isWaiting
  }

  /** Aborts the requests that have not started; the others may still get a response. */
  #markUnresponsive(): void {
    this.isUnresponsive = true
    this.#onUnresponsive(true)
    for (const pending of [...this.#pending.values()]) {
      if (pending.state === 'started') continue
      this.#abort(pending, unreachable(this.#peerName, 'it does not respond'), false)
    }
  }
}
