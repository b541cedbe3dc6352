/** Starts spans under the context in a call's headers, at times of the monotonic clock. */
import {
  type Attributes,
  createTraceState,
  isSpanContextValid,
  ROOT_CONTEXT,
  type Span,
  type SpanContext,
  SpanKind,
  SpanStatusCode,
  type Tracer,
  trace,
} from '@opentelemetry/api'
import type { TraceHeaders } from '../http/trace-context.ts'

export interface SpanStart {
  readonly parent: SpanContext | undefined
  readonly startMs: number
  readonly kind?: SpanKind
  readonly attributes?: Attributes
}

/** A later version may append fields; version 00 has none, and ff is invalid. */
const parentPattern = /^(?!ff|00.{54})[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(?:-|$)/

/** Undefined if the header is absent or invalid, which starts a new trace. */
export function contextOf(headers: TraceHeaders | undefined): SpanContext | undefined {
  const [, traceId = '', spanId = '', flags = ''] =
    parentPattern.exec(headers?.traceparent ?? '') ?? []
  const context = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true }
  if (!isSpanContextValid(context)) return undefined
  const state = headers?.tracestate
  return state ? { ...context, traceState: createTraceState(state) } : context
}

/** The headers that make a span the parent of the receiver's spans. */
export function headersOf(span: Span): TraceHeaders {
  const { traceId, spanId, traceFlags, traceState } = span.spanContext()
  const traceparent = `00-${traceId}-${spanId}-0${traceFlags & 1}`
  return { traceparent, tracestate: traceState?.serialize() }
}

export function fnAttributes(appName: string, fnName: string, fnId: string): Attributes {
  return { 'faas.name': `${appName}/${fnName}`, 'fnd.app': appName, 'fnd.fn_id': fnId }
}

/** `Date.now()` has whole milliseconds, so it only corrects an offset that has drifted. */
const driftMsMax = 5

export class Spans {
  readonly #tracer: Tracer
  #offsetMs = performance.timeOrigin

  constructor(tracer: Tracer) {
    this.#tracer = tracer
  }

  start(name: string, options: SpanStart): Span {
    const { parent, startMs, kind = SpanKind.INTERNAL, attributes = {} } = options
    const offsetMs = Date.now() - performance.now()
    if (Math.abs(offsetMs - this.#offsetMs) > driftMsMax) this.#offsetMs = offsetMs
    const context = parent ? trace.setSpanContext(ROOT_CONTEXT, parent) : ROOT_CONTEXT
    const startTime = startMs + this.#offsetMs
    return this.#tracer.startSpan(name, { kind, attributes, startTime }, context)
  }

  /** `error` is an error code, or a status. */
  end(span: Span, endMs: number, error?: string): void {
    if (error !== undefined) {
      span.setAttribute('error.type', error).setStatus({ code: SpanStatusCode.ERROR })
    }
    span.end(endMs + this.#offsetMs)
  }

  /** Converts a time of the wall clock. */
  monotonicMsOf(epochMs: number): number {
    return epochMs - this.#offsetMs
  }
}
