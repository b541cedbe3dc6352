/** Decides which snapshots are kept. Pure. */
import type { SnapshotReason, StoredSnapshot } from '../model/volume.ts'

const hourMs = 3_600_000
const latestMax = 5
/** Those that someone asked for, or that precede a change. */
const eventsMax = 10
const periods = [
  // A deploy or a move takes several snapshots within seconds.
  { ms: 60_000, count: 5 },
  { ms: hourMs, count: 24 },
  { ms: 24 * hourMs, count: 7 },
]
/** The snapshots together may take this many times the volume's size limit. */
const limitFactor = 3

/** Returns the numbers to drop. `all` is sorted oldest first, and its last is always kept. */
export function snapshotsToDrop(all: readonly StoredSnapshot[], limitBytes: number): number[] {
  const lastOf = (count: number, reasons: (reason: SnapshotReason) => boolean) =>
    all.filter(({ reason }) => reasons(reason)).slice(-count)
  const wanted = new Set([
    ...all.slice(-latestMax),
    ...lastOf(eventsMax, reason => reason === 'manual'),
    ...lastOf(eventsMax, reason => reason !== 'manual' && reason !== 'periodic'),
    ...periods.flatMap(({ ms, count }) => {
      const lastByPeriod = new Map(all.map(one => [Math.floor(one.atMs / ms), one]))
      return [...lastByPeriod.values()].slice(-count)
    }),
  ])
  // A limit that was set too low by mistake must not cost the history.
  const presentBytes = Object.values(all.at(-1)?.sizes ?? {}).reduce((sum, one) => sum + one, 0)
  const bytesMax = limitFactor * Math.max(limitBytes, presentBytes)
  const counted = new Set<string>()
  let bytes = 0
  for (const snapshot of all.filter(one => wanted.has(one)).reverse()) {
    for (const [hash, size] of Object.entries(snapshot.packs)) {
      if (!counted.has(hash)) bytes += size
      counted.add(hash)
    }
    if (bytes > bytesMax && snapshot !== all.at(-1)) wanted.delete(snapshot)
  }
  return all.filter(one => !wanted.has(one)).map(({ number }) => number)
}
