/**
 * Recognises calls from the queue and from schedules. It relies only on headers that fnd removes
 * from every incoming request, so a synchronous call cannot pass for one.
 */
import { timeOfId } from '../base/ids/ids.ts'
import { visitorHeader } from '../http/trigger-request.ts'
import type { Call } from './call.ts'
import { inputFrom } from './forms/input.ts'

export interface QueuedCall {
  /** The same in every attempt. */
  readonly id: string
  readonly acceptedMs: number
  readonly attempt: number
  /** The call has a method and a path: it came through a trigger, or its schedule names them. */
  readonly isHttp: boolean
  /** A visitor has chosen to queue the call, so no handler for messages may get it. */
  readonly isVisitors: boolean
  /** Undefined for an HTTP request, even if a schedule sent it. */
  readonly schedule: ScheduledStart | undefined
}

export interface ScheduledStart {
  readonly name: string
  /** Empty if a node of an older release started the call. */
  readonly cron: string
  readonly atMs: number
}

/** Undefined for a synchronous call. */
export function queuedCallOf(call: Call): QueuedCall | undefined {
  const attempt = call.header('fnd-attempt')
  if (attempt === null) return undefined
  const { headers } = call.request
  const id = headers.get('fn-call-id') ?? ''
  const name = headers.get('fnd-schedule')
  const isHttp = call.isTrigger || (name !== null && headers.get('fnd-schedule-http') === '1')
  const cron = headers.get('fnd-schedule-cron') ?? ''
  const atMs = Date.parse(headers.get('fnd-scheduled-at') ?? '')
  const schedule = name === null || isHttp ? undefined : { name, cron, atMs }
  const isVisitors = call.header(visitorHeader) !== null
  return { id, acceptedMs: timeOfId(id), attempt: Number(attempt), isHttp, isVisitors, schedule }
}

/** As `inputFrom`, but JSON is also found under the text types that `curl` and `fetch` assume. */
export async function payloadFrom(call: Call): Promise<unknown> {
  const input = await inputFrom(call)
  const isParsed = /^$|[/+]json/i.test(call.request.headers.get('content-type') ?? '')
  return typeof input === 'string' && !isParsed ? (documentIn(input) ?? input) : input
}

/** The JSON object or array that a text holds. */
export function documentIn(text: string): object | undefined {
  if (!/^\s*[[{]/.test(text)) return undefined
  try {
    return JSON.parse(text)
  } catch (cause) {
    if (cause instanceof SyntaxError) return undefined
    throw cause
  }
}

/** The response after which the queue makes another attempt, if the call has one left. */
export function retryResponse(reason: string, delaySeconds = 0): Response {
  const headers = delaySeconds > 0 ? { 'retry-after': String(Math.ceil(delaySeconds)) } : {}
  return new Response(`${reason}\n`, { status: 503, headers })
}

/** The response after which the call has failed for good. */
export function finalFailureResponse(reason: string): Response {
  return new Response(`${reason}\n`, { status: 422 })
}
