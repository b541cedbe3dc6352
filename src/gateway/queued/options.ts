/** Parses the options of a queued call, from headers or from a line of a batch. Pure. */

import { FndError } from '../../base/errors.ts'
import { parseDuration } from '../../base/parse/duration.ts'
import { isHttpUrl } from '../../model/settings/setting-types.ts'
import type { CallOptions } from '../../queue/intake.ts'

/** Maps each field of a batch line to its header. */
export const optionHeaders = {
  delay: 'Fnd-Delay',
  not_before: 'Fnd-Not-Before',
  key: 'Fnd-Key',
  idempotency_key: 'Idempotency-Key',
  callback: 'Fnd-Callback',
} as const

export type OptionName = keyof typeof optionHeaders

export interface OptionSource {
  /** Null or undefined when it is not given. */
  value(name: OptionName): unknown
  /** The option's name as the caller wrote it, for error messages. */
  field(name: OptionName): string
}

const delayMsMax = 366 * 86_400_000
const keyLengthMax = 256
const urlLengthMax = 2048
/** RFC 3339 or an HTTP date. A time without a zone could mean a different moment on each node. */
const timePattern =
  /^(\d{4}-\d\d-\d\d[T ][\d:.]+(Z|[+-]\d\d:?\d\d)|\w{3}, [\w :]{20} (GMT|[+-]\d{4}))$/i

export function invalidField(field: string, rule: string): FndError {
  return new FndError('invalid-field', { field, message: `${field} ${rule}` })
}

export function readOptions(
  source: OptionSource,
  hosts: readonly string[],
  nowMs: number,
): CallOptions {
  return {
    dueMs: dueMsFrom(source, nowMs),
    orderKey: keyFrom(source, 'key'),
    idempotencyKey: keyFrom(source, 'idempotency_key'),
    callback: callbackFrom(source, hosts),
  }
}

/** If both `delay` and `not_before` are given, the later one applies. */
function dueMsFrom(source: OptionSource, nowMs: number): number {
  const delay = source.value('delay') ?? undefined
  const delayMs = delay === undefined ? 0 : parseDuration(delay)
  if (delayMs === undefined || delayMs > delayMsMax) {
    throw invalidField(source.field('delay'), 'must be a time such as 90s, 15m or 2d, up to a year')
  }
  const dueMs = delayMs === 0 ? 0 : nowMs + delayMs
  const time = source.value('not_before') ?? undefined
  if (time === undefined) return dueMs
  const timeMs = typeof time === 'string' && isTime(time) ? Date.parse(time) : Number.NaN
  if (timeMs <= nowMs + delayMsMax) return Math.max(dueMs, timeMs)
  const rule = 'must be a date with a zone, such as 2027-01-31T07:00:00Z, up to a year ahead'
  throw invalidField(source.field('not_before'), rule)
}

/** `Date.parse` alone takes 31 February for a day in March. */
function isTime(text: string): boolean {
  const [day] = /^\d{4}-\d\d-\d\d/.exec(text) ?? []
  return timePattern.test(text) && (day === undefined || new Date(day).toJSON()?.startsWith(day))
}

function keyFrom(source: OptionSource, name: OptionName): string | undefined {
  const key = source.value(name) ?? undefined
  if (key === undefined) return undefined
  if (typeof key === 'number')
    throw invalidField(source.field(name), 'must be text; put it in quotes')
  if (typeof key === 'string' && /^[^\n]+$/.test(key) && key.length <= keyLengthMax) return key
  throw invalidField(source.field(name), `must be one line of 1 to ${keyLengthMax} characters`)
}

function callbackFrom(source: OptionSource, hosts: readonly string[]): string | undefined {
  const text = source.value('callback') ?? undefined
  if (text === undefined) return undefined
  const field = source.field('callback')
  if (typeof text !== 'string' || text.length > urlLengthMax || !isHttpUrl(text)) {
    throw invalidField(field, 'must be an http or https URL')
  }
  const { href, host, hostname, port, protocol } = new URL(text)
  const names = [host, `${hostname}:${port || (protocol === 'https:' ? 443 : 80)}`]
  const matches = (allowed: string) =>
    names.some(name => (allowed[0] === '*' ? name.endsWith(allowed.slice(1)) : name === allowed))
  if (hosts.some(matches)) return href
  throw new FndError('callback-forbidden', { field, detail: `${field} names ${host}` })
}
