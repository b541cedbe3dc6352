/** Chooses the snapshot for `fnd volumes restore --at`. Pure. */

import { CliError } from '../../../../base/cli-error.ts'
import {
  parseTimeBound,
  parseTimeOfDay,
  timeBoundExamples,
} from '../../../../base/parse/time-bound.ts'
import { shellWord } from '../../../../base/shell-word.ts'
import type { WireVolumeSnapshot } from '../../../../wire/volumes.ts'

/** This machine's clock may be a little behind the one from which the time was copied. */
const clockErrorMs = 5000

/** Throws `CliError` unless the text is a time that has passed. */
export function parseRestoreTime(given: string, nowMs: number): number {
  const text = given.trim()
  const atMs = parseTimeOfDay(text, nowMs + clockErrorMs) ?? parseTimeBound(text, nowMs)
  if (atMs === undefined) {
    const examples = `14:03:20 (UTC), "14:03:20 UTC", 14:03:20+01:00, ${timeBoundExamples}`
    throw new CliError('usage', `--at takes a time such as ${examples}`)
  }
  if (atMs <= nowMs + clockErrorMs) return atMs
  const [wanted, now] = [atMs, nowMs].map(ms => new Date(ms).toISOString())
  throw new CliError(
    'usage',
    `--at ${text} means ${wanted}, which is in the future; it is ${now}`,
    {
      hint: 'a time is in UTC unless it has an offset, as in 14:03:20+01:00; for an earlier day, add its date',
    },
  )
}

/** Set if the text may be a local time. The local zone is `offsetMinutes` ahead of UTC. */
export function zoneNoteOf(given: string, offsetMinutes: number): string | undefined {
  const text = given.trim()
  const hasNoOffset = /(^|[T ])\d?\d:\d\d(:\d\d)?(\.\d+)?$/i.test(text)
  if (offsetMinutes === 0 || !hasNoOffset) return undefined
  const hoursAndMinutes = new Date(Math.abs(offsetMinutes) * 60_000).toISOString().slice(11, 16)
  const local = `${text}${offsetMinutes > 0 ? '+' : '-'}${hoursAndMinutes}`
  return `note: ${text} is read as UTC; for your local time, pass --at ${shellWord(local)}`
}

/** Returns the last snapshot up to that time. They are sorted by number. Throws `CliError`. */
export function requireSnapshotAt(
  name: string,
  snapshots: readonly WireVolumeSnapshot[],
  atMs: number,
): WireVolumeSnapshot {
  const timeOf = ({ created_at }: WireVolumeSnapshot): number => Date.parse(created_at)
  // The sort is stable, so of a restore's two snapshots, the one with the restored files is later.
  const sorted = snapshots.toSorted((a, b) => timeOf(a) - timeOf(b))
  const found = sorted.findLast(one => timeOf(one) <= atMs)
  if (found !== undefined) return found
  const oldest = sorted[0] ? `; its oldest is from ${sorted[0].created_at}` : ''
  const message = `${name} has no snapshot from before ${new Date(atMs).toISOString()}${oldest}`
  throw new CliError('not-found', message, {
    hint: 'older data is only in backups; see: fnd restore --help',
  })
}
