/** Parses durations such as `1h30m`. */

const unitsMs: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
}

/** Converts `500ms`, `90s`, `1h30m`, `7d` or plain seconds to whole milliseconds. */
export function parseDuration(value: unknown): number | undefined {
  if (typeof value !== 'string' && typeof value !== 'number') return undefined
  const text = /^[\d.]+$/.test(String(value)) ? `${value}s` : String(value)
  let totalMs = 0
  const rest = text.replace(/(\d{1,12}(?:\.\d{1,9})?)(ms|s|m|h|d)/gy, (_, count, unit) => {
    totalMs += Number(count) * (unitsMs[unit] ?? 0)
    return ''
  })
  return text !== '' && rest === '' ? Math.round(totalMs) : undefined
}

/** Converts a duration to seconds. Undefined if it is not a whole number of them. */
export function parseSeconds(text: string): number | undefined {
  const ms = parseDuration(text)
  return ms === undefined || ms % 1000 !== 0 ? undefined : ms / 1000
}

/** Like `parseDuration`, for settings whose plain numbers are milliseconds and may be negative. */
export function parseMilliseconds(text: string): number | undefined {
  const plain = text.trim() === '' ? Number.NaN : Number(text)
  if (Number.isNaN(plain)) return parseDuration(text)
  return Number.isSafeInteger(plain) ? plain : undefined
}
