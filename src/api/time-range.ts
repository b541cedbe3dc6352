/** Reads `since` and `until`, which mean the same for logs, history and the audit log. Pure. */
import { invalidParameter } from '../base/errors.ts'
import { parseTimeBound, timeBoundExamples } from '../base/parse/time-bound.ts'

export interface TimeParameters {
  readonly since?: string | undefined
  readonly until?: string | undefined
}

/** An end that is not given is undefined. Throws `FndError`. */
export function timeRangeFrom(given: TimeParameters, nowMs: number) {
  const [sinceMs, untilMs] = [timeFrom(given, 'since', nowMs), timeFrom(given, 'until', nowMs)]
  if ((sinceMs ?? -1) >= (untilMs ?? Infinity))
    throw invalidParameter('since', 'must be earlier than until')
  return { sinceMs, untilMs }
}

function timeFrom(given: TimeParameters, field: keyof TimeParameters, nowMs: number) {
  const text = given[field]
  if (!text) return undefined
  // In a query string, an offset's unescaped plus sign arrives as a space.
  const timeMs = parseTimeBound(text.replace(/(?<=:[\d.]+) (?=\d\d:\d\d$)/, '+'), nowMs)
  if (timeMs !== undefined) return timeMs
  throw invalidParameter(field, `must be a duration or time such as ${timeBoundExamples}`)
}
