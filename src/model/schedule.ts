/** Reads a function's `fnd.io/schedule.<name>` annotations, and computes when they are due. */
import { Cron } from 'croner'
import type { Annotations } from './objects.ts'

export const schedulePrefix = 'fnd.io/schedule.'

export interface Schedule {
  readonly name: string
  readonly cron: string
  readonly zone: string
  readonly body?: unknown
}

/** A start that was missed by more than this is skipped. */
const missedMsMax = 3_600_000

export function schedulesOf(annotations: Annotations): Schedule[] {
  return Object.entries(annotations)
    .filter(([key]) => key.startsWith(schedulePrefix))
    .map(([key, text]) => ({
      zone: 'UTC',
      ...JSON.parse(text),
      name: key.slice(schedulePrefix.length),
    }))
}

/** Returns why a schedule annotation is invalid, or undefined. */
export function scheduleError(key: string, value: unknown): string | undefined {
  if (!/^[\w-]{1,64}$/.test(key.slice(schedulePrefix.length))) {
    return 'must end in a name of letters, digits, - and _'
  }
  const { cron, zone = 'UTC', body: _, ...rest } = Object(value)
  if (
    typeof cron !== 'string' ||
    cron.includes(':') ||
    typeof zone !== 'string' ||
    Object.keys(rest).length > 0
  ) {
    return 'must be like {"cron": "0 7 * * 1-5", "zone": "Europe/Berlin", "body": "text"}'
  }
  try {
    new Intl.DateTimeFormat('en', { timeZone: zone })
  } catch {
    return `has the unknown zone "${zone}"; write one like Europe/Berlin`
  }
  try {
    const isNever = nextStart({ cron, zone }, 0) === Number.POSITIVE_INFINITY
    return isNever ? `has the cron expression "${cron}", which matches no day` : undefined
  } catch (cause) {
    return `has an invalid cron expression: ${(cause as Error).message.replace(/^Cron\w+: /, '')}`
  }
}

type Times = Pick<Schedule, 'cron' | 'zone'>

/** The first start after `afterMs`; infinite when there is none. */
export function nextStart({ cron, zone }: Times, afterMs: number): number {
  const next = new Cron(cron, { timezone: zone }).nextRun(new Date(afterMs))
  return next?.getTime() ?? Number.POSITIVE_INFINITY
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
