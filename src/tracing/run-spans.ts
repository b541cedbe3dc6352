/**
 * The spans of a call on the node that runs it: queue, cold start and run. Their parent is in the
 * call's headers, so forwarding and the queue need no format of their own.
 */
import { type Span, type SpanContext, SpanKind } from '@opentelemetry/api'
import type { ErrorCode } from '../base/errors.ts'
import type { ActiveCall } from '../exec/calls/active-call.ts'
import type { CallOutcome } from '../exec/calls/call.ts'
import { errorOf } from '../exec/calls/call-error.ts'
import type { CallObserver } from '../exec/observers.ts'
import { traceIn } from '../http/trace-context.ts'
import { transientRefusals } from '../queue/attempt.ts'
import { contextOf, fnAttributes, headersOf, type Spans } from './spans.ts'

interface Traced {
  readonly parent: SpanContext | undefined
  /** When the call began to wait. */
  readonly startMs: number
  /** The parent, if no node has made a span for this call. */
  readonly own?: Span
  run?: Span
}

export class RunSpans implements CallObserver {
  readonly #spans: Spans
  readonly #calls = new Map<ActiveCall, Traced>()

  constructor(spans: Spans) {
    this.#spans = spans
  }

  queued(): void {
    // The wait becomes a span when its length is known.
  }

  placed(call: ActiveCall): void {
    const traced = this.#calls.get(call) ?? this.#begin(call)
    this.#calls.set(call, traced)
    const { queueMs, startMs } = call.phases(0)
    traced.run = this.#spans.start('run', {
      parent: traced.parent,
      startMs: call.arrivedMs + queueMs + startMs,
      kind: SpanKind.CLIENT,
      attributes: {
        ...attributesOf(call),
        'faas.coldstart': startMs > 0,
        'faas.instance': call.running?.name,
      },
    })
    call.trace = headersOf(traced.run)
  }

  refused(call: ActiveCall, code: ErrorCode): void {
    const known = this.#calls.get(call)
    this.#calls.delete(call)
    // An attempt with a transient refusal has not happened; it is granted again.
    if (call.request.attempt && transientRefusals.has(code) && known === undefined) return
    const traced = known ?? this.#begin(call)
    const error = code === 'client-gone' || code === 'call-moved' ? undefined : code
    this.#phase('queue', traced, traced.startMs, call.respondedMs, error)
    if (traced.own) this.#spans.end(traced.own, call.respondedMs, error)
  }

  released(call: ActiveCall, outcome: CallOutcome): void {
    const traced = this.#calls.get(call)
    this.#calls.delete(call)
    if (traced?.run?.isRecording() !== true) return
    const { queueMs, startMs, runMs } = call.phases(0)
    const waitedMs = call.arrivedMs + queueMs
    this.#phase('queue', traced, traced.startMs, waitedMs)
    if (startMs > 0) this.#phase('cold start', traced, waitedMs, waitedMs + startMs)
    const error = errorOf(call.status, outcome)
    if (call.status > 0) traced.run.setAttribute('http.response.status_code', call.status)
    for (const span of [traced.run, traced.own]) {
      if (span) this.#spans.end(span, waitedMs + startMs + runMs, error)
    }
  }

  #begin(call: ActiveCall): Traced {
    const { spec, request, arrivedMs } = call
    const { attempt } = request
    const parent = contextOf(traceIn(request.headers))
    if (parent !== undefined && attempt === undefined) return { parent, startMs: arrivedMs }
    const dueMs = attempt ? this.#spans.monotonicMsOf(attempt.dueMs) : arrivedMs
    const startMs = Math.min(dueMs, arrivedMs)
    const name = `${attempt ? 'attempt' : 'call'} ${spec.appName}/${spec.fnName}`
    const own = this.#spans.start(name, {
      parent,
      startMs,
      kind: attempt ? SpanKind.CONSUMER : SpanKind.SERVER,
      attributes: { ...attributesOf(call), 'fnd.attempt': attempt?.number },
    })
    return { parent: own.spanContext(), startMs, own }
  }

  #phase(name: string, { parent }: Traced, startMs: number, endMs: number, error?: string): void {
    this.#spans.end(this.#spans.start(name, { parent, startMs }), endMs, error)
  }
}

function attributesOf({ id, spec }: ActiveCall) {
  return { ...fnAttributes(spec.appName, spec.fnName, spec.fnId), 'faas.invocation_id': id }
}
