/** The times that `snapshot_every` stands for. */

import { looksLikeCron, type SnapshotTimes, volume } from '../settings/sections/volume.ts'
import { nextStart, timesError } from './cron.ts'

const zone = 'UTC'

export function snapshotTimesError(value: unknown): string | undefined {
  if (looksLikeCron(value)) return timesError({ cron: value, zone })
  return volume.snapshotEvery.type.check(value)
}

/**
 * Returns the wait for the next snapshot after one at `atMs`. Each service of a volume can set its
 * own times, and the earliest wins.
 */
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
