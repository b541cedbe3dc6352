/** Shortens a list of snapshots for people. Pure. */

import type { WireVolumeSnapshot } from '../../wire/volumes.ts'

const periodMs = 10 * 60_000
const latestCount = 5

/** Leaves out frequent snapshots, except the latest few and the last of every ten minutes. */
export function withoutMostFrequent(all: readonly WireVolumeSnapshot[]): WireVolumeSnapshot[] {
  const periodOf = ({ created_at }: WireVolumeSnapshot): number =>
    Math.floor(Date.parse(created_at) / periodMs)
  return all.filter((one, index) => {
    const next = all[index + 1]
    if (!one.is_frequent || !next?.is_frequent || index >= all.length - latestCount) return true
    return periodOf(one) !== periodOf(next)
  })
}
