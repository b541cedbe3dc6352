/** Parses the ends of a time range, as in `--since 2h`. */
import { parseDuration } from './duration.ts'
import { parseTimestamp } from './timestamp.ts'

export const timeBoundExamples =
  '2h, 2026-01-31, "2026-01-31 10:00" (UTC) or 2026-01-31T10:00:00+01:00'

const timePattern =
  /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:\d\d)(:\d\d)?(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)?)?$/

/** Turns a zone as `date` writes it, such as ` UTC` or ` +0100`, into that of ISO 8601. */
function withIsoZone(text: string): string {
  return text
    .toUpperCase()
    .replace(/(?<=\d) ?(UTC|GMT)$/, 'Z')
    .replace(/(?<=:\d\d(?:\.\d+)?) ?([+-]\d\d):?(\d\d)$/, '$1:$2')
}

/** A duration counts back from `nowMs`. A date or time without an offset is in UTC. */
export function parseTimeBound(text: string, nowMs: number): number | undefined {
  // A plain number could be a year, an hour or a Unix time.
  const agoMs = /[a-z]$/.test(text) ? parseDuration(text) : undefined
  if (agoMs !== undefined) return Math.max(nowMs - agoMs, 0)
  const [, day, time = '00:00', seconds = ':00', fraction = '0', zone = 'Z'] =
    timePattern.exec(withIsoZone(text)) ?? []
  if (day === undefined) return undefined
  const ms = parseTimestamp(`${day}T${time}${seconds}.${fraction}${zone}`)
  return ms === undefined ? undefined : Math.max(ms, 0)
}

const timeOfDayPattern = /^(\d?\d)(:\d\d(?::\d\d)?(?:\.\d{1,9})?(?:Z|[+-]\d\d:\d\d)?)$/
const dayMs = 86_400_000
/** No zone is so far ahead of UTC that its local time could be mistaken for one this recent. */
const lastNightMsMax = 6 * 3_600_000

/**
 * Parses a time without a date, which is in UTC unless it has an offset. It is today's in that
 * zone, and so may lie in the future. Shortly after midnight, it can also be yesterday evening's.
 */
export function parseTimeOfDay(text: string, nowMs: number): number | undefined {
  const [, hour, rest = ''] = timeOfDayPattern.exec(withIsoZone(text)) ?? []
  if (hour === undefined) return undefined
  const offset = /[+-].+/.exec(rest)?.[0] ?? 'Z'
  const offsetMs = -Date.parse(`1970-01-01T00:00:00${offset}`)
  if (Number.isNaN(offsetMs)) return undefined
  const today = new Date(nowMs + offsetMs).toISOString().slice(0, 10)
  const ms = parseTimeBound(`${today}T${hour.padStart(2, '0')}${rest}`, nowMs)
  return ms !== undefined && ms > nowMs && nowMs - (ms - dayMs) <= lastNightMsMax ? ms - dayMs : ms
}
