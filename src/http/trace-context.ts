/** The headers of W3C Trace Context, in the header lines and fields of a call. Pure. */
import { callerPrefix, type TriggerRequest } from './trigger-request.ts'

export interface TraceHeaders {
  readonly traceparent: string
  readonly tracestate?: string | undefined
}

const parentLine = /^(?:fn-http-h-)?traceparent: (.*)\r$/m
const stateLine = /^(?:fn-http-h-)?tracestate: (.*)\r$/m
const traceLines = /^(?:fn-http-h-)?trace(?:parent|state): .*\r\n/gm

export function traceIn(lines: string): TraceHeaders | undefined {
  const traceparent = parentLine.exec(lines)?.[1]
  return traceparent ? { traceparent, tracestate: stateLine.exec(lines)?.[1] } : undefined
}

/** `get` returns the value of a header. */
export function traceFrom(get: (name: string) => string | null): TraceHeaders | undefined {
  const [traceparent, tracestate] = [get('traceparent'), get('tracestate')]
  if (!traceparent) return undefined
  return tracestate ? { traceparent, tracestate } : { traceparent }
}

/** Replaces the trace context in the header lines of a call. */
export function linesWithTrace(lines: string, { traceparent, tracestate }: TraceHeaders): string {
  const prefix = /^fn-intent: httprequest\r$/m.test(lines) ? callerPrefix : ''
  const state = tracestate ? `${prefix}tracestate: ${tracestate}\r\n` : ''
  return `${lines.replace(traceLines, '')}${prefix}traceparent: ${traceparent}\r\n${state}`
}

export function triggerWithTrace(trigger: TriggerRequest, trace: TraceHeaders): TriggerRequest {
  const isTrace = (name: string | undefined) => name === 'traceparent' || name === 'tracestate'
  const fields = trigger.fields.filter((_, at) => !isTrace(trigger.fields[at - (at % 2)]))
  fields.push('traceparent', trace.traceparent)
  if (trace.tracestate) fields.push('tracestate', trace.tracestate)
  return { ...trigger, fields }
}
