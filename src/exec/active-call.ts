import type { FndError } from '../errors.ts'
import type { Exchange, Exchanger, ExchangeSink, Reply } from '../http/exchange.ts'
import type { ExchangeFault } from '../http/exchange-error.ts'
import type { TriggerRequest } from '../http/trigger-request.ts'
import { isAccepted, isHandshake, upgradeLines } from '../http/websocket/handshake.ts'
import { type CallEnd, CallLife, type Phases } from './call.ts'
import type { FnSpec, Instance } from './driver.ts'
import type { InstanceId } from './pool/pool.ts'
import { ticketLine } from './tickets.ts'

/**
 * A request to a function, with callbacks for its outcome, which comes once; a streamed body may
 * go on after that. Its fields are read when the call gets its slot.
 */
export interface CallAsker {
  /** The id of a call that got one earlier, on another node or in the queue. */
  readonly callId?: string
  /** Replaces the function's own time limit. */
  readonly timeoutMs?: number | undefined
  /** Header lines for the function, each ended by `\r\n`, without framing and hop-by-hop ones. */
  readonly headers: string
  /** What `headers` says, where it is at hand: an app's call then needs no translation. */
  readonly trigger?: TriggerRequest | undefined
  readonly body: Uint8Array | ReadableStream<Uint8Array> | null
  /** Declared length of a streamed body; undefined for chunked. */
  readonly length: number | undefined
  readonly caller: Caller
  answered(call: AnsweredCall, reply: Reply): void
  failed(call: AnsweredCall, error: FndError): void
  /** The call is queued, and can be withdrawn until it gets a slot. */
  waits?(call: ActiveCall): void
  /** The call got a slot, which is held for it until it calls `then`. */
  confirm?(then: () => void): void
  /** The call is about to start. Returning false fails it as `call-moved`. */
  begins?(call: ActiveCall): boolean
}

/** A finished call's id and timings, wherever it ran. */
export interface AnsweredCall {
  readonly id: string
  /** When its answer or its failure was there; 0 before. */
  readonly answeredMs: number
  phases(nowMs: number): Phases
}

/**
 * The client of a call, such as a `Request`. The signal fires when the caller goes away, and is
 * made when it is first asked for, which costs more than the rest of a short call.
 */
export interface Caller {
  readonly signal: AbortSignal
}

/** An instance from its start to its end. */
export interface Running {
  readonly id: InstanceId
  /** The instance's id in logs, the API and drivers. */
  readonly name: string
  readonly spec: FnSpec
  readonly starting: AbortController
  /** `instance` and `client` are set when the instance is ready. */
  instance: Instance | null
  client: Exchanger | null
  readonly startedMs: number
  readyMs: number
  /** The instance takes no more calls, and is stopped after its last one. */
  isUnfit: boolean
}

/** What a call needs of the runner. */
interface CallKeeper {
  replied(call: ActiveCall, reply: Reply): void
  release(call: ActiveCall, end: CallEnd): void
}

const endOfFault = {
  refused: 'closed-before-head',
  'bad-reply': 'garbage',
  'head-too-large': 'head-too-large',
  'body-too-large': 'body-too-large',
  aborted: 'client-gone',
  'timed-out': 'timed-out',
} as const

/** One call, from its arrival to its end. Times are on the monotonic clock. */
export class ActiveCall extends CallLife implements ExchangeSink, AnsweredCall {
  readonly id: string
  readonly spec: FnSpec
  readonly asker: CallAsker
  /** `open` once the function has accepted the handshake; from then on it has no deadline. */
  webSocket: 'none' | 'asked' | 'open' = 'none'
  /** The caller left. */
  isAbandoned = false
  /** Whether the runner listens to the caller's signal. */
  isWatched = false
  /** Infinite until it has a slot. */
  deadlineMs = Number.POSITIVE_INFINITY
  /** Where `CallList` keeps it; -1 when it does not. */
  position = -1
  /** When its answer or its failure was there for the caller; 0 before. */
  answeredMs = 0
  running: Running | null = null
  /** Set while an exchange is under way. */
  exchange: Exchange | null = null
  /** The asker was told that the call begins, and hears nothing of further placements. */
  wasRecalled = false
  #ticket = 0
  readonly #keeper: CallKeeper

  constructor(keeper: CallKeeper, id: string, spec: FnSpec, asker: CallAsker, arrivedMs: number) {
    super(arrivedMs)
    this.#keeper = keeper
    this.id = id
    this.spec = spec
    this.asker = asker
  }

  /** Sends the call. `own` is fnd's own header lines. */
  send(client: Exchanger, own: string): Exchange {
    const { asker } = this
    const { trigger } = asker
    const isUpgrade = isHandshake(asker)
    // A streamed body cannot be sent again. The frames of a WebSocket are not read yet.
    const isRepeatable = isUpgrade || asker.body === null || asker.body instanceof Uint8Array
    this.#ticket = isRepeatable ? (this.running?.instance?.tickets?.issue() ?? 0) : 0
    const lines = this.#ticket === 0 ? own : own + ticketLine(this.#ticket)
    if (trigger !== undefined && client.exchangeTrigger !== undefined) {
      return client.exchangeTrigger(lines, trigger, asker, this)
    }
    const start = `POST /call HTTP/1.1\r\nhost: localhost\r\n${lines}`
    const { headers } = asker
    if (!isUpgrade) return client.exchange(start + headers, asker, this)
    if (client.takesWebSockets !== true) {
      return client.exchange(start + headers.slice(upgradeLines.length), { body: null }, this)
    }
    this.webSocket = 'asked'
    return client.exchange(start + headers, { body: null, frames: asker.body }, this)
  }

  /** Takes the call back from its instance. False when the function may have begun it. */
  recall(): boolean {
    const tickets = this.running?.instance?.tickets
    if (tickets?.isChecked !== true || !tickets.take(this.#ticket)) return false
    this.requeue()
    this.wasRecalled = true
    this.running = null
    this.deadlineMs = Number.POSITIVE_INFINITY
    this.exchange?.abort('aborted')
    return true
  }

  replied(reply: Reply): void {
    const tickets = this.running?.instance?.tickets
    // An answer with an unused ticket shows a way past the worker's check.
    if (tickets?.take(this.#ticket) === true) tickets.isChecked = false
    if (this.webSocket === 'asked' && isAccepted(reply)) {
      this.webSocket = 'open'
      this.deadlineMs = Number.POSITIVE_INFINITY
    }
    this.#keeper.replied(this, reply)
  }

  exchangeEnded(status: number, fault: ExchangeFault | null): void {
    this.exchange = null
    // A recalled call has no slot to give back.
    if (this.running === null) return
    if (fault !== null) this.running.instance?.tickets?.take(this.#ticket)
    // However a WebSocket ends, its call was served.
    if (this.webSocket === 'open') return this.#keeper.release(this, 200)
    this.#keeper.release(this, fault === null ? status : endOf(status, fault))
  }
}

function endOf(status: number, fault: ExchangeFault): CallEnd {
  if (fault !== 'closed') return endOfFault[fault]
  return status === 0 ? 'closed-before-head' : 'closed-in-body'
}
