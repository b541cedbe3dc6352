/** One attempt on this node: it calls the function, or posts a delivery, and takes the answer. */
import { AssertionError, type ErrorCode, FndError } from '../errors.ts'
import type { ActiveCall, AnsweredCall, CallAsker } from '../exec/active-call.ts'
import type { Reply } from '../http/exchange.ts'
import type { Content } from '../store/queue/commands.ts'
import type { CallRow } from '../store/queue/rows.ts'
import { type Contents, noBytes } from './contents.ts'
import type { Grant } from './dispatch.ts'
import { answerHead, decodeHead, type Envelope, headerPairs } from './envelope.ts'
import type { Policy } from './policy.ts'

export interface AttemptResult {
  /** The function's own status; 0 when there was no answer. */
  readonly status: number
  readonly error: string
  readonly retryAfter?: string | undefined
  readonly answer?: Content | undefined
}

export interface AttemptParts {
  readonly contents: Contents
  /** Called once. Without a result the attempt did not begin, which is no failure. */
  readonly finished: (attempt: Attempt, result: AttemptResult | undefined) => void
  /** Whether this node would know it, had the call ended elsewhere. */
  readonly isCurrent: () => boolean
  readonly hindered: (attempt: Attempt, reason: FndError) => void
  readonly began: (attempt: Attempt) => void
}

const ordinary: readonly ErrorCode[] = ['busy', 'call-moved', 'shutting-down']
/** Refusals that say nothing about the call: it may run later, or elsewhere. */
const passing: ReadonlySet<ErrorCode> = new Set([
  ...ordinary,
  'bundle-unreachable',
  'peer-unreachable',
  'docker-unavailable',
  'docker-disk-full',
  'disk-full',
])
const deliveryTimeoutMs = 30_000

export class Attempt implements CallAsker {
  readonly #parts: AttemptParts
  readonly grant: Grant
  readonly row: CallRow
  readonly request: Content
  readonly envelope: Envelope
  readonly policy: Policy
  body: Uint8Array | ReadableStream<Uint8Array> = noBytes
  /** 0 until it has a place. */
  startedMs = 0
  isOver = false
  /** Set while it waits in the pool. */
  waiting: ActiveCall | undefined
  #stop: AbortController | undefined

  constructor(parts: AttemptParts, grant: Grant, row: CallRow, request: Content, policy: Policy) {
    this.#parts = parts
    this.grant = grant
    this.row = row
    this.request = request
    this.envelope = decodeHead(request.head)
    this.policy = policy
  }

  get callId(): string {
    return this.grant.id
  }

  get headers(): string {
    const { lines } = this.envelope
    const prefix = lines.startsWith('fn-intent: httprequest') ? 'fn-http-h-' : ''
    return `${lines}${prefix}fnd-attempt: ${this.grant.attempt}\r\n`
  }

  get length(): number | undefined {
    return this.request.file?.bytes
  }

  get timeoutMs(): number | undefined {
    return this.policy.timeoutMs
  }

  /** Made on demand: short calls end before anybody listens. */
  get caller(): AbortController {
    this.#stop ??= new AbortController()
    return this.#stop
  }

  /** Calls `send` when the body is at hand; for an inline body, at once. */
  open(send: () => void): void {
    this.body = this.request.body
    if (this.request.file === undefined) return send()
    this.#parts.contents.open(this.request).then(
      body => {
        this.body = body
        send()
      },
      error => this.fail(error),
    )
  }

  waits(call: ActiveCall): void {
    this.waiting = call
  }

  begins(): boolean {
    this.waiting = undefined
    if (this.#stop?.signal.aborted === true || !this.#parts.isCurrent()) return false
    this.startedMs = Date.now()
    this.#parts.began(this)
    return true
  }

  answered(_call: AnsweredCall, reply: Reply): void {
    const { status, retryAfter, head } = answerHead(reply.headers)
    const error = status < 400 ? '' : `The function answered with status ${status}`
    this.#parts.contents.store(head, reply.body).then(
      answer => this.#parts.finished(this, { status, error, retryAfter, answer }),
      cause => {
        if (cause.fault === 'timed-out') return this.fail(new FndError('call-timeout'))
        if (cause.code !== 'request-body-too-large') return this.fail(cause)
        // The work is done, and running it again would not make the response fit.
        const reason = `The response was not kept: ${cause.detail}`
        this.#parts.finished(this, { status, error: reason, retryAfter })
      },
    )
  }

  failed(_call: AnsweredCall, error: FndError): void {
    this.fail(error)
  }

  fail(error: Error): void {
    if (error instanceof AssertionError) throw error
    const isPassing = this.startedMs === 0 && error instanceof FndError && passing.has(error.code)
    if (isPassing && !ordinary.includes(error.code)) this.#parts.hindered(this, error)
    this.#parts.finished(this, isPassing ? undefined : { status: 0, error: error.message })
  }

  /** Redirects are not followed: they could lead past the hosts that the operator allowed. */
  async deliver(url: string): Promise<void> {
    if (!this.begins()) return this.#parts.finished(this, undefined)
    const { body, length } = this
    const headers = new Headers(headerPairs(this.request.head))
    headers.set('fn-call-id', this.callId)
    if (length !== undefined) headers.set('content-length', String(length))
    const signal = AbortSignal.any([this.caller.signal, AbortSignal.timeout(deliveryTimeoutMs)])
    let response: Response
    try {
      response = await fetch(url, { method: 'POST', headers, body, signal, redirect: 'error' })
      await response.body?.cancel()
    } catch (cause) {
      return this.fail(cause as Error)
    }
    const { status } = response
    const error = status < 400 ? '' : `The receiver answered with status ${status}`
    const retryAfter = response.headers.get('retry-after') ?? undefined
    this.#parts.finished(this, { status, error, retryAfter })
  }
}
