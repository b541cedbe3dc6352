/**
 * Counts each call once. The node that runs a call counts it when it ends. A refusal that another
 * node might not repeat is counted only if it reaches the caller, by the node that received it.
 */

import type { ErrorCode } from '../base/errors.ts'
import type { Clock } from '../base/time/clock.ts'
import type { ActiveCall, FinishedCall } from '../exec/calls/active-call.ts'
import type { CallOutcome } from '../exec/calls/call.ts'
import { errorOf } from '../exec/calls/call-error.ts'
import type { CallObserver } from '../exec/observers.ts'
import { retryableElsewhere } from '../lb/placed-call.ts'
import type { Exceptions } from '../logs/exceptions/exceptions.ts'
import { transientRefusals } from '../queue/attempt.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { FailingServices } from './failing-services.ts'
import type { LocalHistory } from './local.ts'
import type { Tally } from './tally.ts'

export interface RecorderDeps {
  readonly history: Pick<LocalHistory, 'tallyOf'>
  readonly exceptions: Pick<Exceptions, 'lookupFor'>
  readonly clock: Pick<Clock, 'nowMs'>
  readonly versionOf: (route: FnRoute) => number | undefined
  readonly failing: Pick<FailingServices, 'count'>
  readonly onError: (fnId: string) => void
}

/** The node that received a call can give these errors without any runner having seen it. */
const countedByReceiver: ReadonlySet<ErrorCode> = new Set([
  ...retryableElsewhere,
  'node-lost',
  'volume-unavailable',
])

/** Refusals of the queue that are not the caller's mistake. */
const queueRefusals: readonly ErrorCode[] = [
  'queue-full',
  'write-overload',
  'disk-full',
  'no-leader',
]

export class Recorder implements CallObserver {
  readonly #deps: RecorderDeps
  /** Attempts of queued calls that run on this node, by function. */
  readonly runningAttempts = new Map<string, number>()

  constructor(deps: RecorderDeps) {
    this.#deps = deps
  }

  queued(): void {
    // A call counts when it ends.
  }

  placed(call: ActiveCall): void {
    this.#countAttempt(call, 1)
  }

  recalled(call: ActiveCall): void {
    this.#countAttempt(call, -1)
  }

  refused(call: ActiveCall, code: ErrorCode): void {
    const { spec, request, respondedMs, arrivedMs } = call
    if ((request.attempt ? transientRefusals : countedByReceiver).has(code)) return
    const tally = this.#deps.history.tallyOf(spec.fnId, spec.appId)
    tally.countCall(respondedMs - arrivedMs, call.waitMs(respondedMs))
    if (code !== 'client-gone') this.#countError(tally, spec.fnId, code, call)
  }

  released(call: ActiveCall, outcome: CallOutcome): void {
    const { spec, respondedMs, arrivedMs } = call
    const { queueMs, startMs, runMs } = call.phases(0)
    const tally = this.#deps.history.tallyOf(spec.fnId, spec.appId)
    // The length of a stream or a WebSocket is no latency.
    const latencyMs = respondedMs > 0 ? respondedMs - arrivedMs : queueMs + startMs + runMs
    tally.countCall(latencyMs, call.waitMs(0))
    if (startMs > 0) tally.coldStarts += 1
    const error = errorOf(call.status, outcome)
    if (error !== undefined) this.#countError(tally, spec.fnId, error, call)
    // The queue repeats its attempts, and reports their failures itself.
    const isResponse = call.request.attempt === undefined && outcome !== 'client-gone'
    if (spec.isService && isResponse) this.#deps.failing.count(spec, error !== undefined)
    this.#countAttempt(call, -1)
  }

  /** The caller of a synchronous call got this error. */
  failed(route: FnRoute, call: FinishedCall, code: ErrorCode): void {
    if (!countedByReceiver.has(code)) return
    const { app, fn } = route
    const { queueMs, startMs, runMs } = call.phases(call.respondedMs)
    const tally = this.#deps.history.tallyOf(fn.id, app.id)
    tally.countCall(queueMs + startMs + runMs, code === 'node-lost' ? 0 : queueMs)
    this.#countError(tally, fn.id, code, undefined, this.#deps.versionOf(route))
  }

  /** The queue did not accept a call. */
  notQueued(fn: FnRoute['fn'], code: ErrorCode): void {
    if (!queueRefusals.includes(code)) return
    const tally = this.#deps.history.tallyOf(fn.id, fn.appId)
    tally.calls += 1
    this.#countError(tally, fn.id, code)
  }

  /** A rate-limited request counts as neither a call nor an error of the function. */
  rateLimited(fn: FnRoute['fn'], calls: number): void {
    this.#deps.history.tallyOf(fn.id, fn.appId).rateLimited += calls
  }

  #countError(
    tally: Tally,
    fnId: string,
    error: string,
    call?: ActiveCall,
    version = call?.spec.version,
  ): void {
    const { clock, exceptions } = this.#deps
    tally.countError(error, clock.nowMs(), call && exceptions.lookupFor(call))
    if (version !== undefined) tally.countErrorOf(version)
    this.#deps.onError(fnId)
  }

  #countAttempt({ request, spec }: ActiveCall, change: 1 | -1): void {
    if (request.attempt === undefined) return
    const count = (this.runningAttempts.get(spec.fnId) ?? 0) + change
    if (count > 0) this.runningAttempts.set(spec.fnId, count)
    else this.runningAttempts.delete(spec.fnId)
  }
}
