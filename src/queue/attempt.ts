/** One attempt on this node: a call of the function, a scheduled command, or a delivery. */

import { AssertionError, type ErrorCode, FndError } from '../base/errors.ts'
import { reportFault, type Unit } from '../base/faults.ts'
import { trustSystemCas } from '../base/system-cas.ts'
import type { ActiveCall, CallRequest, FinishedCall } from '../exec/calls/active-call.ts'
import type { CallEnd } from '../exec/calls/call-end.ts'
import type { FnResponse } from '../http/client/exchange.ts'
import { ExchangeError } from '../http/client/exchange-error.ts'
import { type TraceHeaders, traceIn } from '../http/trace-context.ts'
import type { Fn } from '../model/objects.ts'
import { commandPolicyOf, type Policy } from '../model/queue/retry-policy.ts'
import type { Content } from '../store/queue/commands.ts'
import type { CallRow } from '../store/queue/rows.ts'
import { type Contents, noBytes } from './contents.ts'
import type { Grant } from './dispatch.ts'
import {
  decodeHead,
  type Envelope,
  encodeHead,
  headerPairs,
  storedResponseHead,
} from './envelope.ts'
import type { RunCommand } from './schedules/command-run.ts'
import { commandEnvOf, methodHintOf, redirectErrorOf } from './schedules/scheduled-call.ts'
import { type Isolation, type Suspicion, suspicionOf } from './suspicion.ts'

export interface AttemptResult extends CallEnd {
  /** The function's own status; 0 when there was no response. */
  readonly status: number
  readonly error: string
  readonly exception?: string | undefined
  readonly retryAfter?: string | undefined
  readonly response?: Content | undefined
  readonly isFinalFailure?: boolean
}

export interface AttemptDeps {
  readonly contents: Contents
  readonly endOf: (call: ActiveCall) => Promise<CallEnd>
  readonly exceptionOf: (call: ActiveCall) => Promise<string | undefined>
  /** Called once, when its code has stopped. Without a result it did not begin. */
  readonly onFinished: (attempt: Attempt, result: AttemptResult | undefined) => void
  /** Whether this node is up to date enough to know if the call has finished elsewhere. */
  readonly isCurrent: () => boolean
  /** Asked when it gets a slot, which may be long after it was granted. */
  readonly mayStart: (attempt: Attempt) => boolean
  readonly onBlocked: (attempt: Attempt, reason: FndError) => void
  readonly onStarted: (attempt: Attempt) => void
  /** Runs a step, and ends the attempt if that throws. */
  readonly guard: (attempt: Attempt, step: () => void) => void
  readonly unitOf: (attempt: Attempt) => Unit
}

const routineRefusals: readonly ErrorCode[] = [
  'busy',
  'quota-reached',
  'call-moved',
  'volume-busy',
  'shutting-down',
  'safe-mode',
  'fn-stopped',
]
/** Refusals that say nothing about the call: it may run later, or elsewhere. */
export const transientRefusals: ReadonlySet<ErrorCode> = new Set([
  ...routineRefusals,
  'bundle-unreachable',
  'bundle-damaged',
  'peer-unreachable',
  'docker-unavailable',
  'docker-disk-full',
  'volume-unavailable',
  'volume-full',
  'disk-full',
])
const deliveryTimeoutMs = 30_000
const timedOut: AttemptResult = { status: 0, error: new FndError('call-timeout').message }

const commandDone: AttemptResult = {
  status: 200,
  error: '',
  response: { head: encodeHead(''), body: noBytes },
}

export class Attempt implements CallRequest {
  readonly #deps: AttemptDeps
  readonly grant: Grant
  readonly row: CallRow
  readonly request: Content
  readonly envelope: Envelope
  policy: Policy
  readonly suspicion: Suspicion
  readonly attempt: NonNullable<CallRequest['attempt']>
  isolation: Isolation
  needsSlot = false
  /** When its wait began, by `performance.now()`. */
  readyMs = 0
  /** Set when it is admitted to the pool. */
  earlierWaitMs = 0
  body: Uint8Array | ReadableStream<Uint8Array> = noBytes
  bearerToken = ''
  /** 0 until it has a slot. */
  startedMs = 0
  isOver = false
  /** The call was cancelled, or the attempt's grant was revoked. */
  isAborted = false
  /** Set while it waits in the pool. */
  waiting: ActiveCall | undefined
  #call: ActiveCall | undefined
  #abort: AbortController | undefined
  #commandInterruption: string | undefined

  constructor(deps: AttemptDeps, grant: Grant, row: CallRow, request: Content, policy: Policy) {
    this.#deps = deps
    this.grant = grant
    this.row = row
    this.request = request
    this.envelope = decodeHead(request.head)
    this.policy = policy
    this.suspicion = suspicionOf(row)
    this.attempt = { number: grant.attempt, dueMs: Math.max(row.dueMs, row.keptMs) }
  }

  get isIsolated(): boolean {
    return this.isolation === 'instance'
  }

  get callId(): string {
    return this.grant.id
  }

  get headers(): string {
    const { lines } = this.envelope
    const prefix = lines.startsWith('fn-intent: httprequest') ? 'fn-http-h-' : ''
    const token = this.bearerToken && `${prefix}authorization: Bearer ${this.bearerToken}\r\n`
    return `${lines}${token}${prefix}fnd-attempt: ${this.grant.attempt}\r\n`
  }

  /** The trace context that the function received, which the calls that follow continue. */
  get trace(): TraceHeaders | undefined {
    return this.#call?.trace ?? traceIn(this.envelope.lines)
  }

  /** Why fnd stopped its instance while it ran. */
  get interruption(): string | undefined {
    return this.#call?.interruption ?? this.#commandInterruption
  }

  /** The attempt's whole wait, once it has started. */
  get waitMs(): number {
    return Math.round(this.#call?.waitMs(0) ?? 0)
  }

  get length(): number | undefined {
    return this.request.file?.bytes
  }

  get timeoutMs(): number | undefined {
    return this.policy.timeoutMs
  }

  /** Created on demand, since short calls finish before anything listens. */
  get caller(): AbortController {
    this.#abort ??= new AbortController()
    return this.#abort
  }

  abort(): void {
    this.isAborted = true
    this.caller.abort()
  }

  /** Calls `send` when the body is available; for an inline body, at once. */
  open(send: () => void): void {
    this.body = this.request.body
    this.#deps.guard(this, () => {
      if (this.request.file === undefined) return send()
      const sendBody = (body: Attempt['body']) => {
        this.body = body
        send()
      }
      this.#watch(this.#deps.contents.open(this.request).then(sendBody, error => this.fail(error)))
    })
  }

  #watch(step: Promise<void>): void {
    step.catch(cause =>
      this.#deps.guard(this, () => {
        throw cause
      }),
    )
  }

  onQueued(call: ActiveCall): void {
    this.waiting = call
  }

  tryStart(call?: ActiveCall): boolean {
    this.waiting = undefined
    if (this.isAborted || !this.#deps.isCurrent()) return false
    if (this.startedMs === 0 && !this.#deps.mayStart(this)) return false
    this.#call = call
    this.startedMs = Date.now()
    this.#deps.onStarted(this)
    return true
  }

  onResponse(_call: FinishedCall, result: FnResponse): void {
    const { status, retryAfter, head } = storedResponseHead(result.headers)
    const hint = status === 405 ? methodHintOf(this.envelope) : ''
    const redirect = redirectErrorOf(this.envelope, status, head)
    const error =
      status < 400 ? (redirect ?? '') : `The function responded with status ${status}${hint}`
    const isFinalFailure = redirect !== undefined
    const stored = this.#deps.contents.store(head, result.body).then(
      response => {
        const isLate = this.#call?.isOverdue === true
        this.#finish(isLate ? timedOut : { status, error, retryAfter, response, isFinalFailure })
      },
      cause => {
        const failure = cause instanceof ExchangeError ? cause.failure : undefined
        if (failure === 'timed-out') return this.fail(new FndError('call-timeout'))
        if (failure === 'closed') return this.fail(new FndError('function-died'))
        if (cause.code !== 'request-body-too-large') return this.fail(cause)
        // The work is done, and running it again would not make the response fit.
        const reason = `The response was not kept: ${cause.detail}`
        this.#deps.onFinished(this, { status, error: reason, retryAfter })
      },
    )
    this.#watch(stored)
  }

  onFailure(_call: FinishedCall, error: FndError): void {
    this.fail(error)
  }

  fail(error: Error): void {
    if (error instanceof AssertionError) reportFault(error, this.#deps.unitOf(this))
    const isTransient =
      this.startedMs === 0 && error instanceof FndError && transientRefusals.has(error.code)
    if (isTransient && !routineRefusals.includes(error.code)) this.#deps.onBlocked(this, error)
    const result = isTransient ? undefined : { status: 0, error: error.message }
    const hasThrown = error instanceof FndError && error.code === 'function-failed'
    if (this.#call === undefined || hasThrown) return this.#finish(result)
    const ended = this.#deps.endOf(this.#call)
    this.#watch(ended.then(end => this.#finish(result && { ...result, ...end })))
  }

  /** Adds to a failure what the function threw. */
  #finish(result: AttemptResult | undefined): void {
    const { onFinished, exceptionOf } = this.#deps
    if (!result?.error || this.#call === undefined || this.isAborted)
      return onFinished(this, result)
    this.#watch(
      exceptionOf(this.#call).then(exception => onFinished(this, { ...result, exception })),
    )
  }

  /** Runs the command of a schedule. A success is recorded like an empty response. */
  runCommand(run: RunCommand, fn: Fn, command: string): void {
    const policy = commandPolicyOf(fn.annotations)
    this.policy = policy
    const running = run({
      fnId: fn.id,
      callId: this.callId,
      command,
      enters: this.envelope.enter === true,
      env: { ...commandEnvOf(this.envelope), FN_CALL_ID: this.callId },
      dueMs: this.attempt.dueMs,
      timeoutMs: policy.timeoutMs,
      signal: this.caller.signal,
      tryStart: () => this.tryStart(),
    })
    const finished = running.then(
      end => {
        this.#commandInterruption = end?.interruption
        const result = end?.error === '' ? commandDone : end && { status: 0, error: end.error }
        this.#deps.onFinished(this, result)
      },
      error => {
        // The command has failed to start, so the attempt has not begun.
        this.startedMs = 0
        this.fail(error)
      },
    )
    this.#watch(finished)
  }

  /** Redirects are not followed: they could lead past the hosts that the operator allowed. */
  deliver(url: string): void {
    this.#watch(this.#deliver(url))
  }

  async #deliver(url: string): Promise<void> {
    if (!this.tryStart()) return this.#deps.onFinished(this, undefined)
    const { body, length } = this
    const headers = new Headers(headerPairs(this.request.head))
    headers.set('fn-call-id', this.callId)
    if (length !== undefined) headers.set('content-length', String(length))
    const signal = AbortSignal.any([this.caller.signal, AbortSignal.timeout(deliveryTimeoutMs)])
    let response: Response
    try {
      if (/^https:/i.test(url)) await trustSystemCas()
      response = await fetch(url, { method: 'POST', headers, body, signal, redirect: 'error' })
      await response.body?.cancel()
    } catch (cause) {
      return this.fail(cause as Error)
    }
    const { status } = response
    const error = status < 400 ? '' : `The receiver responded with status ${status}`
    const retryAfter = response.headers.get('retry-after') ?? undefined
    this.#deps.onFinished(this, { status, error, retryAfter })
  }
}
