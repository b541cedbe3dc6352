/** Converts apps, functions and triggers to the JSON of Fn's API, and parses Fn's timestamps. */
import { parseExact, stringifyExact } from '../../base/parse/json-text.ts'
import { parseTimestamp } from '../../base/parse/timestamp.ts'
import { textResponse } from '../../http/server/response.ts'
import { withoutMarker } from '../../model/network/app-network.ts'
import type { Annotations, App, Fn, Trigger } from '../../model/objects.ts'
import { hiddenValue, invokeKeySetting } from '../../model/settings/settings.ts'
import type { WireApp, WireFn, WireTrigger } from '../../wire/objects.ts'
import type { JsonResponse } from '../../wire/route.ts'

export const invokeEndpointKey = 'fnproject.io/fn/invokeEndpoint'
export const httpEndpointKey = 'fnproject.io/trigger/httpEndpoint'
/** Computed on read, so they are dropped on write. */
export const derivedKeys: ReadonlySet<string> = new Set([invokeEndpointKey, httpEndpointKey])

/** Go's zero time, which Fn's CLI sends for an absent time. */
const zeroTimeMs = Date.parse('0001-01-01T00:00:00Z')

export function timeText(ms: number): string {
  return new Date(ms).toISOString()
}

/**
 * Parses RFC 3339 with up to nine fraction digits into milliseconds. As in Fn, the zero time gives
 * `absent` and `''` gives the epoch. Invalid text gives undefined.
 */
export function parseTime(text: string): number | 'absent' | undefined {
  if (text === '') return 0
  const ms = parseTimestamp(text)
  return ms === zeroTimeMs ? 'absent' : ms
}

export function annotationsToWire(
  annotations: Annotations,
  derived: Readonly<Record<string, string>>,
): Readonly<Record<string, unknown>> | undefined {
  const entries = Object.entries(annotations).map(([key, text]) => [
    key,
    key === invokeKeySetting ? hiddenValue : parseExact(text),
  ])
  entries.push(...Object.entries(derived))
  return entries.length === 0 ? undefined : Object.fromEntries(entries)
}

/** Turns `''` into undefined, which JSON omits. */
function unlessEmpty(text: string): string | undefined {
  return text === '' ? undefined : text
}

export function appToWire(app: App): WireApp {
  return {
    id: app.id,
    name: app.name,
    config: Object.keys(app.config).length === 0 ? undefined : app.config,
    annotations: annotationsToWire(withoutMarker(app.annotations), {}),
    syslog_url: unlessEmpty(app.syslogUrl),
    shape: unlessEmpty(app.shape),
    created_at: timeText(app.createdMs),
    updated_at: timeText(app.updatedMs),
  }
}

/** `base` is the server's address for the derived annotation, or undefined to leave it out. */
export function fnToWire(fn: Fn, base: string | undefined): WireFn {
  const derived = base === undefined ? {} : { [invokeEndpointKey]: `${base}/invoke/${fn.id}` }
  return {
    id: fn.id,
    name: fn.name,
    app_id: fn.appId,
    image: fn.image,
    memory: fn.memoryMb,
    timeout: fn.timeoutS,
    idle_timeout: fn.idleTimeoutS,
    config: fn.config,
    annotations: annotationsToWire(fn.annotations, derived),
    shape: unlessEmpty(fn.shape),
    created_at: timeText(fn.createdMs),
    updated_at: timeText(fn.updatedMs),
  }
}

/** Without `endpoint`, the derived annotation is left out. */
export function triggerToWire(
  trigger: Trigger,
  endpoint: { readonly base: string; readonly appName: string } | undefined,
): WireTrigger {
  const derived =
    endpoint === undefined
      ? {}
      : { [httpEndpointKey]: `${endpoint.base}/t/${endpoint.appName}${shownPath(trigger)}` }
  return {
    id: trigger.id,
    name: trigger.name,
    app_id: trigger.appId,
    fn_id: trigger.fnId,
    type: trigger.type,
    source: trigger.source,
    annotations: annotationsToWire(trigger.annotations, derived),
    created_at: timeText(trigger.createdMs),
    updated_at: timeText(trigger.updatedMs),
  }
}

/** Returns the source as a URL path that can be called as it is, without a trailing `/*`. */
export function shownPath({ source }: Trigger): string {
  const path = source.endsWith('/*') ? source.slice(0, -2) : source
  // Sources are compared after decoding. Escape what URLs forbid, then what shells or curl expand.
  return path
    .replace(/[%?#\\\s]/g, encodeURIComponent)
    .replace(/[!"$&'();<>[\]`{|}]/g, sign => `%${sign.charCodeAt(0).toString(16).toUpperCase()}`)
}

/** Shared headers: a `Response` copies them faster than it reads a plain object. */
const jsonHeaders = new Headers({ 'content-type': 'application/json; charset=utf-8' })

/** Builds a successful response in Fn's format. */
export function jsonResponse<const Body extends object>(
  body: Body,
  status = 200,
): JsonResponse<Body> {
  const text = `${stringifyExact(body)}\n`
  return textResponse(text, { status, headers: jsonHeaders }) as JsonResponse<Body>
}

/** Leaves out the line break at the end, for the routes that never had one. */
export function bareJsonResponse<const Body>(body: Body, init?: ResponseInit): JsonResponse<Body> {
  return Response.json(body, init) as JsonResponse<Body>
}

export function withHeaders<R extends Response>(
  response: R,
  headers: Readonly<Record<string, string>>,
): R {
  for (const [name, value] of Object.entries(headers)) response.headers.set(name, value)
  return response
}

export const noStore = { 'cache-control': 'no-store' }

/** The last one keeps nginx from holding lines back. */
export const jsonLinesHeaders = {
  'content-type': 'application/x-ndjson',
  'cache-control': 'no-store',
  'x-accel-buffering': 'no',
}
