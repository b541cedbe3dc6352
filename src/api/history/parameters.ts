/** Reads the query strings of the history's routes. Pure. */

import { invalidParameter } from '../../base/errors.ts'
import { parseDuration } from '../../base/parse/duration.ts'
import { dayMs, hourMs, keptMs, minuteMs, rangeOf } from '../../history/query.ts'
import { limitDefault, limitMax } from '../../wire/fields.ts'
import { type TimeParameters, timeRangeFrom } from '../time-range.ts'

type Text = string | undefined

/** The range is cut to what can exist: from the oldest hour that is kept until now. */
export function seriesRange(given: TimeParameters & { step?: Text }, nowMs: number) {
  const wanted = timeRangeFrom(given, nowMs)
  const endMs = wanted.untilMs ?? nowMs
  const startMs = wanted.sinceMs ?? endMs - hourMs
  if (startMs > endMs) throw invalidParameter('since', 'must not be later than now')
  const clamp = (ms: number) => Math.min(nowMs, Math.max(ms, nowMs - keptMs[hourMs]))
  const [sinceMs, untilMs] = [clamp(startMs), clamp(endMs)]
  const hasMinutes = nowMs - sinceMs < keptMs[minuteMs]
  const stepMs = given.step ? parseDuration(given.step) : hasMinutes ? minuteMs : hourMs
  if (!stepMs || stepMs % minuteMs !== 0 || stepMs > keptMs[hourMs]) {
    throw invalidParameter('step', 'must be whole minutes up to 32d, such as 1m, 15m or 6h')
  }
  if (stepMs % hourMs !== 0 && !hasMinutes) {
    throw invalidParameter(
      'step',
      'must be whole hours for this range, because minutes are kept for a day',
    )
  }
  const range = rangeOf(sinceMs, untilMs, stepMs)
  if (endMs < nowMs - keptMs[hourMs] || startMs > nowMs) return { ...range, toMs: range.fromMs }
  return range
}

/** Windows of over an hour are read from the hours, of which there are fewer. */
export function windowRange(text: Text, nowMs: number) {
  const windowMs = parseDuration(text || '5m')
  if (windowMs === undefined || windowMs < minuteMs || windowMs > dayMs) {
    throw invalidParameter('window', 'must be a duration from 1m to 24h')
  }
  return rangeOf(nowMs - windowMs, nowMs, windowMs > hourMs ? hourMs : minuteMs)
}

export function limitFrom(text: Text): number {
  if (!text) return limitDefault
  if (/^[1-9]\d*$/.test(text) && Number(text) <= limitMax) return Number(text)
  throw invalidParameter('limit', `must be a whole number from 1 to ${limitMax}`)
}
