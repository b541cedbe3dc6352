/**
 * The asking end of exchanges. What matters to whoever asks is whether the other side may have
 * begun with it: only if it has not is it safe to ask elsewhere. So the other side says that it has
 * a request before it begins, and refuses what was on its way for long; and what it did not take in
 * good time is taken back here, once it is certain to be refused there.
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
import { type FrameKind, frameKinds } from './frames.ts'
import type { Link } from './transport.ts'

/** Who asks, and hears what comes of it. */
export interface Asker {
  /** Latin-1. */
  readonly requestHead: string
  readonly requestBody: Uint8Array | Pieces | null
  /** It is there, and has to wait: until it begins it may be recalled. */
  waitsThere(): void
  /** At most once. `head` is valid during this call. The iteration of a body may fail later. */
  replied(head: Buffer, body: Uint8Array | ReadableStream<Uint8Array>): void
  /** Exactly once, and last. `hasBegun`: the other side may have begun with it. */
  ended(error: FndError | undefined, hasBegun: boolean): void
}

/** Between looks at what was not taken yet. */
const sweepMs = 100
/**
 * Looks until a request that is not taken is taken back. Counted in looks and not in time, so that
 * a pause of this process is not blamed on the other. More than twice `lateMs` of the serving end.
 */
const sweepsMax = 6
/** The same for what can be asked for again, so that a busy node is given time. */
const sweepsMaxPatient = 40
/** The same until requests that wait there are taken back, when nothing at all was heard. */
const silentSweepsMax = 10
/** A node that was taken out has ended its calls before; answers may still be on their way. */
const retireSweepsMax = 100
/** Looks between signs of life; more often while requests wait on the other side. */
const clockEvery = 20
const clockEveryWaiting = 2
/** Of what cannot leave: beyond it nothing more is asked for on this connection. */
const queueBytesMax = 16 * 1024 * 1024

type State = 'sent' | 'taken' | 'waiting' | 'replied'

export class Asked {
  readonly #asking: OutgoingRequests
  readonly id: number
  readonly asker: Asker
  /** The look at which it is taken back, if it was not taken. */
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

  /** Nobody wants it any more. The asker hears no more of it but that it ended, in this call. */
  cancel(): void {
    this.#asking.cancel(this)
  }

  /** Takes it back if it still waits there; `ended` tells. */
  recall(): void {
    this.#asking.recall(this)
  }
}

export class OutgoingRequests {
  readonly #link: Link
  readonly #what: string
  /** The other side does not take requests, or does so again. */
  readonly #onSilent: (isSilent: boolean) => void
  readonly #asked = new Map<number, Asked>()
  readonly #timer: Timer
  #lastId = 0
  #sweep = 0
  #heardSweep = 0
  #waiting = 0
  isSilent = false
  isRetired = false

  constructor(link: Link, what: string, onSilent: (isSilent: boolean) => void) {
    this.#link = link
    this.#what = what
    this.#onSilent = onSilent
    this.#timer = setInterval(() => this.#look(), sweepMs)
    this.#tellClock()
  }

  /** Undefined when it cannot be sent now; then `asker` hears nothing. */
  ask(service: Service, asker: Asker): Asked | undefined {
    const link = this.#link
    if (this.isSilent || this.isRetired || !link.isOpen || link.pendingBytes > queueBytesMax)
      return undefined
    this.#lastId = this.#lastId < 0xffff_ffff ? this.#lastId + 1 : 1
    const patience = service === services.invoke ? sweepsMax : sweepsMaxPatient
    const asked = new Asked(this, this.#lastId, asker, this.#sweep + patience)
    this.#asked.set(asked.id, asked)
    const { requestHead: head, requestBody: body } = asker
    const isWhole = body instanceof Uint8Array
    const form: BodyForm =
      body === null ? bodyForms.none : isWhole ? bodyForms.whole : bodyForms.pieces
    const opening = { id: asked.id, sentMs: performance.now(), service, form, head }
    link.writeSoon(openFrame({ ...opening, body: isWhole ? body : null }))
    if (body !== null && !isWhole) this.#send(asked, body)
    return asked
  }

  #send(asked: Asked, pieces: Pieces): void {
    const outflow = new Outflow(this.#link, asked.id, pieces, 0)
    asked.outflow = outflow
    outflow.run().catch((cause: unknown) => {
      const error = new FndError('client-gone', { cause })
      if (this.#asked.has(asked.id)) this.#giveUp(asked, error, asked.state !== 'sent')
    })
  }

  cancel(asked: Asked): void {
    if (!this.#asked.has(asked.id)) return
    const hasBegun = asked.state !== 'sent' && asked.state !== 'waiting'
    this.#giveUp(asked, new FndError('client-gone'), hasBegun)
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
    this.#setState(asked, 'replied')
    asked.outflow?.stop()
    if (error !== undefined) asked.inflow?.fail(error)
    asked.asker.ended(error, hasBegun)
  }

  #setState(asked: Asked, state: State): void {
    if (asked.state === 'waiting') this.#waiting -= 1
    if (state === 'waiting') this.#waiting += 1
    asked.state = state
  }

  /** Nothing more is asked; what waits there is taken back. Resolves when all has ended. */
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
      const hasBegun = asked.state !== 'sent' && asked.state !== 'waiting'
      const detail = `${this.#what}: ${reason}`
      const code = hasBegun ? 'peer-outcome-unknown' : 'peer-unreachable'
      this.#end(asked, new FndError(code, { detail }), hasBegun)
    }
  }

  /** Whether it was one of these, and right. */
  receive(kind: FrameKind, payload: Buffer): boolean {
    this.#heardSweep = this.#sweep
    if (this.isSilent) {
      this.isSilent = false
      this.#onSilent(false)
    }
    if (kind === frameKinds.alive) return true
    if (payload.length < 4) return false
    if (kind === frameKinds.taken) return this.#taken(payload)
    // What nobody waits for any more came too late.
    const asked = this.#asked.get(payload.readUInt32LE(0))
    if (asked === undefined) return kind >= frameKinds.open
    switch (kind) {
      case frameKinds.reply:
        return this.#replied(asked, payload)
      case frameKinds.waits:
        this.#setState(asked, 'waiting')
        asked.asker.waitsThere()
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

  #taken(payload: Buffer): boolean {
    for (let at = 0; at + 4 <= payload.length; at += 4) {
      const asked = this.#asked.get(payload.readUInt32LE(at))
      if (asked !== undefined) this.#setState(asked, 'taken')
    }
    return true
  }

  #replied(asked: Asked, payload: Buffer): boolean {
    const reply = parseReply(payload)
    if (reply === undefined || asked.inflow !== undefined) return false
    this.#setState(asked, 'replied')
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

  #tellClock(): void {
    this.#link.writeSoon(numbersFrame(frameKinds.clock, performance.now()))
  }

  #look(): void {
    this.#sweep += 1
    const isDue = this.#sweep % (this.#waiting > 0 ? clockEveryWaiting : clockEvery) === 0
    if (isDue && this.#link.pendingBytes === 0) this.#tellClock()
    if (this.isSilent) return
    const isUnheard = this.#sweep - this.#heardSweep >= silentSweepsMax
    if (this.#waiting > 0 && isUnheard) return this.#fallSilent()
    for (const { state, untilSweep } of this.#asked.values()) {
      if (state === 'sent' && this.#sweep >= untilSweep) return this.#fallSilent()
    }
  }

  /** What has begun there may still be answered. */
  #fallSilent(): void {
    this.isSilent = true
    this.#onSilent(true)
    for (const asked of [...this.#asked.values()]) {
      if (asked.state !== 'sent' && asked.state !== 'waiting') continue
      this.#giveUp(asked, unreachable(this.#what, 'it does not answer'), false)
    }
  }
}
