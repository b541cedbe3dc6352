/** Parses timestamps such as `2026-01-31T10:00:00.5+01:00`. */

const pattern = /^(\d{4}-\d\d-\d\d)T(\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)$/

/** Parses RFC 3339 with up to nine fraction digits into milliseconds. Undefined if invalid. */
export function parseTimestamp(text: string): number | undefined {
  const [, day, time, fraction = '', zone] = pattern.exec(text.toUpperCase()) ?? []
  if (day === undefined || !isCalendarDay(day)) return undefined
  // `Temporal.Instant` would refuse 24:00:00 as the end of a day.
  const ms = Date.parse(`${day}T${time}.${fraction.padEnd(3, '0').slice(0, 3)}${zone}`)
  return Number.isNaN(ms) ? undefined : ms
}

/** `Date.parse` takes 30 February for a day in March. */
function isCalendarDay(day: string): boolean {
  try {
    Temporal.PlainDate.from(day)
    return true
  } catch {
    return false
  }
}
