/** Says how to write times that were given in another notation than cron's. Pure. */
import { parseDuration } from '../../base/parse/duration.ts'

const longNames = new RegExp(
  `\\b(?:${[
    '(?:sun|mon|tues|wednes|thurs|fri|satur)day',
    'january|february|march|april|june|july|august|september|october|november|december',
  ].join('|')})\\b`,
  'gi',
)

/** Each unit, how many of it make the next one, and the fields around its own. */
const units = [
  { ms: 1000, count: 60, before: '', after: ' * * * * *' },
  { ms: 60_000, count: 60, before: '', after: ' * * * *' },
  { ms: 3_600_000, count: 24, before: '0 ', after: ' * * *' },
  { ms: 86_400_000, count: 1, before: '0 0 ', after: ' * *' },
]

/** Undefined if the text is in no known notation. No valid expression gets advice. */
export function adviceFor(given: string): string | undefined {
  const text = given.trim()
  // The cron parser would take a text with a colon for a date.
  if (text.includes(':')) return timeAdvice(text)
  if (/^(?:rate\s*\(|@?every\b)/i.test(text)) return intervalAdvice(text)
  const short = text.replace(longNames, name => name.slice(0, 3).toUpperCase())
  return short === text ? undefined : `names have three letters; write "${short}"`
}

function timeAdvice(text: string): string {
  const [, hour, minute] = /^([01]?\d|2[0-3]):([0-5]\d)$/.exec(text) ?? []
  return hour === undefined
    ? 'the minute and the hour are separate fields, as in "30 7 * * *" for 7:30 every day'
    : `write ${text} as "${Number(minute)} ${Number(hour)} * * *"`
}

function intervalAdvice(text: string): string {
  const duration = text
    .toLowerCase()
    .replace(/^(?:rate|@?every)|[\s()]/g, '')
    .replace(/(s)econds?|(m)inutes?|(h)ours?|(d)ays?/g, '$1$2$3$4')
  const intervalMs = parseDuration(duration) ?? 0
  const unit = units.findLast(({ ms }) => intervalMs >= ms)
  const step = intervalMs / (unit?.ms ?? 1)
  if (unit === undefined || !Number.isInteger(step) || unit.count % step !== 0) {
    return 'an interval must divide a minute, an hour or a day, as in "*/5 * * * *" for 5 minutes'
  }
  return `write ${text} as "${unit.before}${step === 1 ? '*' : `*/${step}`}${unit.after}"`
}
