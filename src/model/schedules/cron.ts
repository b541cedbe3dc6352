/** Cron expressions: their dialects, and the times that they stand for. */
import { adviceFor } from './cron-advice.ts'

export interface Times {
  readonly cron: string
  readonly zone: string
  readonly platform?: string | undefined
}

/** A start that was missed by more than this is skipped. */
const missedMsMax = 3_600_000

const weekdays = ['SUN', 'MON', 'TUE', 'WED', 'THU', 'FRI', 'SAT']
/** The last minute, hour, day, month and weekday. */
const lastValues = [59, 23, 31, 12, 7]

export function fieldsOf(cron: string): string[] {
  return cron.trim().split(/\s+/)
}

/** The expression in fnd's own dialect. */
export function standardCron({ cron, platform }: Omit<Times, 'zone'>): string {
  const fields = fieldsOf(cron)
  if (platform === 'cloudflare') return fromQuartz(fields).join(' ')
  if (!hasOpenStep(cron)) return cron
  const lasts = fields.length > 5 ? [59, ...lastValues, 9999] : lastValues
  return fields.map((field, at) => withRanges(field, lasts[at])).join(' ')
}

/** Whether a step starts at a single value, as in `5/15`. Older releases cannot read that. */
function hasOpenStep(cron: string): boolean {
  return /(?:^|[\s,])\w+\//.test(cron)
}

function withRanges(field: string, last: number | undefined): string {
  return field.replace(/(?<=^|,)(\w+)\//g, `$1-${last}/`)
}

/**
 * Translates five fields as AWS and Cloudflare write them, following Quartz: weekday 1 is Sunday,
 * and a step may start at a single value.
 */
function fromQuartz(fields: readonly string[]): string[] {
  return fields.map((field, at) => {
    const items = withRanges(field.replace('?', '*'), lastValues[at]).split(',')
    return (at === 4 ? items.map(weekdaysFromQuartz) : items).join()
  })
}

function weekdaysFromQuartz(item: string): string {
  const named = item
    .toUpperCase()
    .replace(/^L$/, 'SAT')
    .replace(/(?<![/#\d])\d+/g, digits => weekdays[Number(digits) - 1] ?? `invalid(${digits})`)
  const [from = -1, to = -1] = named.split('-').map(name => weekdays.indexOf(name))
  const wraps = to >= 0 && to < from
  return wraps ? [...weekdays.slice(from), ...weekdays.slice(0, to + 1)].join() : named
}

/**
 * If the expression is AWS's, whose six fields run from the minute to the year, returns the same
 * times in fnd's dialect. AWS requires a `?` in a day field, where fnd has the hour and the month.
 */
export function fromAws(cron: string): string | undefined {
  const wrapped = /^\s*cron\((.*)\)\s*$/.exec(cron)?.[1]
  const fields = fieldsOf(wrapped ?? cron)
  const [, , day, , weekday, year = ''] = fields
  const isAws = wrapped !== undefined || day === '?' || weekday === '?' || /\d{4}/.test(year)
  if (fields.length !== 6 || !isAws) return undefined
  const five = fromQuartz(fields.slice(0, 5))
  return (year === '*' ? five : ['0', ...five, year]).join(' ')
}

/** Returns why the times are invalid, or undefined. */
export function timesError(times: Times): string | undefined {
  const { cron, zone, platform } = times
  try {
    new Intl.DateTimeFormat('en', { timeZone: zone })
  } catch {
    return `has the unknown zone "${zone}"; write one like Europe/Berlin`
  }
  const meant = fromAws(cron)
  if (meant !== undefined) {
    return `has AWS's expression "${cron}", but in fnd six fields begin with seconds; write "${meant}"`
  }
  if (platform === 'cloudflare' && fieldsOf(cron).length !== 5) {
    return `has the cron expression "${cron}", but Cloudflare's have five fields`
  }
  const advice = adviceFor(cron)
  if (advice !== undefined) return `has an invalid cron expression: ${advice}`
  try {
    const isNever = nextStart(times, 0) === Number.POSITIVE_INFINITY
    return isNever ? `has the cron expression "${cron}", which matches no day` : undefined
  } catch (cause) {
    return `has an invalid cron expression: ${(cause as Error).message.replace(/^Cron\w+: /, '')}`
  }
}

/** The first start after `afterMs`; infinite when there is none. */
export function nextStart(times: Times, afterMs: number): number {
  // Loaded on first use, because every command imports this file.
  const { Cron } = require('croner') as typeof import('croner')
  const next = new Cron(standardCron(times), { timezone: times.zone }).nextRun(new Date(afterMs))
  return next?.getTime() ?? Number.POSITIVE_INFINITY
}

/** The first `count` starts after `afterMs`, or as many as there are. */
export function nextStarts(times: Times, afterMs: number, count: number): number[] {
  const nextMs = count > 0 ? nextStart(times, afterMs) : Number.POSITIVE_INFINITY
  return Number.isFinite(nextMs) ? [nextMs, ...nextStarts(times, nextMs, count - 1)] : []
}

/** Returns the start that is due: the latest after `afterMs`, if it is less than an hour old. */
export function dueStart(times: Times, afterMs: number, nowMs: number): number | undefined {
  // Try short spans first, to avoid iterating over a whole hour of a frequent schedule.
  for (const spanMs of [1000, 60_000, missedMsMax]) {
    let last: number | undefined
    let next = nextStart(times, Math.max(afterMs, nowMs - spanMs))
    for (; next <= nowMs; next = nextStart(times, next)) last = next
    if (last !== undefined) return last
  }
  return undefined
}
