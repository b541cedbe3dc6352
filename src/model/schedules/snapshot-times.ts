/** The values of `snapshot_every`. Pure. */

import { parseDuration } from '../../base/parse/duration.ts'
import { duration, type SettingType } from '../setting-types.ts'
import { nextStart, timesError } from './cron.ts'

/** An interval in milliseconds, or a cron expression. */
export type SnapshotTimes = number | string

const zone = 'UTC'
const interval = duration('1s', '30d')

function isCron(value: unknown): value is string {
  return typeof value === 'string' && /^@|\S\s+\S/.test(value)
}

export const snapshotTimes: SettingType<string, SnapshotTimes> = {
  placeholder: 'when',
  range: `${interval.range}, or a cron expression`,
  syntax: 'a duration such as 1h, or a cron expression such as "0 3 * * *"',
  parse: text => (isCron(text) ? text : interval.parse(text)),
  check(value) {
    if (isCron(value)) return timesError({ cron: value, zone })
    const error = interval.check(value)
    return error && `${error}, or a cron expression`
  },
  read: stored => (isCron(stored) ? stored : parseDuration(stored)),
}

/** The wait for the next snapshot after one at `atMs`. Each service of a volume can ask for it. */
export function waitAfterMs(all: readonly SnapshotTimes[], atMs: number): number {
  const waitOf = (one: SnapshotTimes): number =>
    typeof one === 'number' ? one : nextStart({ cron: one, zone }, atMs) - atMs
  return Math.min(...all.map(waitOf))
}

/** The time between the next two snapshots. */
export function intervalMsOf(all: readonly SnapshotTimes[], nowMs: number): number {
  const nextMs = nowMs + waitAfterMs(all, nowMs)
  return Number.isFinite(nextMs) ? waitAfterMs(all, nextMs) : nextMs
}
