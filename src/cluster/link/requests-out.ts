/**
 * The client side of exchanges. A request may be retried elsewhere only if the peer cannot have
 * started it. So the peer says `ready` when it could start, and waits for `start`. Until that is
 * sent the request can be given up safely; afterwards only the peer can say that it did not start.
 */
import { FndError } from '../../errors.ts'
import { unreachable } from './connection.ts'
import {
  type BodyForm,
  bodyForms,
  numbersFrame,
  openFrame,
  parseReply,
  type Service,
  services,
} from './exchange-frames.ts'
import { failureFrom } from './failure.ts'
import { Inflow, Outflow, type Pieces, windowBytes } from './flow.ts'
import { type FrameKind, frameKinds, makeFrame } from './frames.ts'
import type { Link } from './transport.ts'

/** A request, and the callbacks for its outcome. */
export interface Asker {
  /** Latin-1. */
  readonly requestHead: string
  readonly requestBody: Uint8Array | Pieces | null
  /** The request is queued on the peer, and can be recalled until it starts. */
  waitsThere?(): void
  /** At most once. `head` is valid during this call. The iteration of a body may fail later. */
  replied(head: Buffer, body: Uint8Array | ReadableStream<Uint8Array>): void
  /** Exactly once, and last. `hasBegun`: the other side may have begun with it. */
  ended(error: FndError | undefined, hasBegun: boolean): void
}

const sweepMs = 100
/**
 * A call that has not started is given up when the peer is silent for this long. Counted in sweeps,
 * so that a pause of this process is not blamed on the peer.
 */
const sweepsMax = 6
/** The same for a transfer, which gives a busy node more time. */
const sweepsMaxPatient = 40
/** How long to wait for the last answers of a removed node. */
const retireSweepsMax = 100
/** Sweeps between keepalives while no request waits for its start. */
const keepaliveEvery = 20
/** With more unsent bytes than this, the connection takes no new requests. */
const queueBytesMax = 16 * 1024 * 1024

type State = 'sent' | 'waiting' | 'started'

export class Asked {
  readonly #asking: OutgoingRequests
  readonly id: number
  readonly asker: Asker
  /** Before this sweep the request is not given up. */
  readonly untilSweep: number
  state: State = 'sent'
  outflow: Outflow | undefined
  inflow: Inflow | undefined

  constructor(asking: OutgoingRequests, id: number, asker: Asker, untilSweep: number) {
    this.#asking = asking
    this.id = id
    this.asker = asker
    this.untilSweep = untilSweep
  }

  /** Cancels the request; the asker's `ended` is called synchronously. */
  cancel(): void {
    this.#asking.cancel(this)
  }

  /** Takes the request back if it is still queued; the asker's `ended` reports that. */
  recall(): void {
    this.#asking.recall(this)
  }
}

export class OutgoingRequests {
  readonly #link: Link
  readonly #what: string
  /** Called when the peer stops responding, and when it responds again. */
  readonly #onSilent: (isSilent: boolean) => void
  readonly #asked = new Map<number, Asked>()
  readonly #timer: Timer
  #lastId = 0
  #sweep = 0
  #heardSweep = 0
  isSilent = false
  isRetired = false

  constructor(link: Link, what: string, onSilent: (isSilent: boolean) => void) {
    this.#link = link
    this.#what = what
    this.#onSilent = onSilent
    this.#timer = setInterval(() => this.#look(), sweepMs)
  }

  /** Returns undefined, and never calls `asker`, if the link is not usable now. */
  ask(service: Service, asker: Asker): Asked | undefined {
    const link = this.#link
    if (this.isSilent || this.isRetired || !link.isOpen || link.pendingBytes > queueBytesMax)
      return undefined
    return this.#open(service, asker)
  }

  /** A method starts without confirmation, so it counts as started once it is sent. */
  call(asker: Asker): Asked {
    const asked = this.#open(services.method, asker)
    asked.state = 'started'
    return asked
  }

  #open(service: Service, asker: Asker): Asked {
    const link = this.#link
    this.#lastId = this.#lastId < 0xffff_ffff ? this.#lastId + 1 : 1
    const patience = service === services.invoke ? sweepsMax : sweepsMaxPatient
    const asked = new Asked(this, this.#lastId, asker, this.#sweep + patience)
    this.#asked.set(asked.id, asked)
    const { requestHead: head, requestBody: body } = asker
    const isWhole = body instanceof Uint8Array
    const form: BodyForm =
      body === null ? bodyForms.none : isWhole ? bodyForms.whole : bodyForms.pieces
    link.writeSoon(openFrame({ id: asked.id, service, form, head, body: isWhole ? body : null }))
    if (body !== null && !isWhole) this.#send(asked, body)
    return asked
  }

  #send(asked: Asked, pieces: Pieces): void {
    const outflow = new Outflow(this.#link, asked.id, pieces, 0)
    asked.outflow = outflow
    outflow.run().catch((cause: unknown) => {
      const error = new FndError('client-gone', { cause })
      if (this.#asked.has(asked.id)) this.#giveUp(asked, error, asked.state === 'started')
    })
  }

  cancel(asked: Asked): void {
    if (!this.#asked.has(asked.id)) return
    this.#giveUp(asked, new FndError('client-gone'), asked.state === 'started')
  }

  recall(asked: Asked): void {
    if (asked.state !== 'waiting') return
    this.#link.writeSoon(numbersFrame(frameKinds.recall, asked.id))
  }

  #giveUp(asked: Asked, error: FndError, hasBegun: boolean): void {
    this.#link.writeSoon(numbersFrame(frameKinds.cancel, asked.id))
    this.#end(asked, error, hasBegun)
  }

  #end(asked: Asked, error: FndError | undefined, hasBegun: boolean): void {
    this.#asked.delete(asked.id)
    asked.outflow?.stop()
    if (error !== undefined) asked.inflow?.fail(error)
    asked.asker.ended(error, hasBegun)
  }

  /** Stops new requests and takes queued ones back. Resolves when all have ended. */
  async retire(): Promise<void> {
    this.isRetired = true
    for (const asked of [...this.#asked.values()]) this.recall(asked)
    const endSweep = this.#sweep + retireSweepsMax
    while (this.#asked.size > 0 && this.#sweep < endSweep) await Bun.sleep(sweepMs)
  }

  drained(): void {
    for (const { outflow } of this.#asked.values()) outflow?.drained()
  }

  closed(reason: string): void {
    clearInterval(this.#timer)
    for (const asked of [...this.#asked.values()]) {
      const hasBegun = asked.state === 'started'
      const detail = `${this.#what}: ${reason}`
      const code = hasBegun ? 'peer-outcome-unknown' : 'peer-unreachable'
      this.#end(asked, new FndError(code, { detail }), hasBegun)
    }
  }

  /** Returns false for a malformed or unexpected frame. */
  receive(kind: FrameKind, payload: Buffer): boolean {
    this.#heardSweep = this.#sweep
    if (this.isSilent) {
      this.isSilent = false
      this.#onSilent(false)
    }
    if (kind === frameKinds.alive) return true
    if (payload.length < 4) return false
    // Frames for a request that is already over are ignored.
    const asked = this.#asked.get(payload.readUInt32LE(0))
    if (asked === undefined) return kind >= frameKinds.open
    switch (kind) {
      case frameKinds.reply:
        return this.#replied(asked, payload)
      case frameKinds.ready:
        asked.state = 'started'
        this.#link.writeSoon(numbersFrame(frameKinds.start, asked.id))
        return true
      case frameKinds.waits:
        asked.state = 'waiting'
        asked.asker.waitsThere?.()
        return true
      case frameKinds.piece:
        return asked.inflow?.receive(payload.subarray(4)) ?? false
      case frameKinds.bodyEnd:
        asked.inflow?.end()
        this.#end(asked, undefined, true)
        return true
      case frameKinds.credit:
        asked.outflow?.grant(payload.readUInt32LE(4))
        return true
      case frameKinds.failed:
        this.#end(asked, failureFrom(payload.subarray(5)), payload[4] !== 0)
        return true
      default:
        return false
    }
  }

  #replied(asked: Asked, payload: Buffer): boolean {
    const reply = parseReply(payload)
    if (reply === undefined || asked.inflow !== undefined) return false
    asked.state = 'started'
    const { form, head, body } = reply
    if (form !== bodyForms.pieces) {
      asked.asker.replied(head, Uint8Array.prototype.slice.call(body))
      this.#end(asked, undefined, true)
      return true
    }
    asked.inflow = new Inflow(this.#link, asked.id, windowBytes, () => this.cancel(asked))
    asked.asker.replied(head, asked.inflow.stream)
    return true
  }

  #look(): void {
    this.#sweep += 1
    let untilSweep = Number.POSITIVE_INFINITY
    for (const asked of this.#asked.values()) {
      if (asked.state !== 'started') untilSweep = Math.min(untilSweep, asked.untilSweep)
    }
    const isDue = Number.isFinite(untilSweep) || this.#sweep % keepaliveEvery === 0
    if (isDue && this.#link.pendingBytes === 0) this.#link.writeSoon(makeFrame(frameKinds.alive))
    if (this.#sweep >= Math.max(untilSweep, this.#heardSweep + sweepsMax)) this.#fallSilent()
  }

  /** Gives up the requests that have not started; the others may still be answered. */
  #fallSilent(): void {
    this.isSilent = true
    this.#onSilent(true)
    for (const asked of [...this.#asked.values()]) {
      if (asked.state === 'started') continue
      this.#giveUp(asked, unreachable(this.#what, 'it does not answer'), false)
    }
  }
}
