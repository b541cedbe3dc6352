/** Decides which snapshots are kept. Pure. */
import type { SnapshotReason, StoredSnapshot } from '../../model/volumes/volume.ts'

const hourMs = 3_600_000
const latestMax = 5
/** How many snapshots of each kind are kept that someone asked for, or that precede a change. */
const eventsMax = 10
const periods = [
  // A deploy or a move takes several snapshots within seconds.
  { ms: 60_000, count: 5 },
  { ms: hourMs, count: 24 },
  { ms: 24 * hourMs, count: 7 },
]
/** The snapshots together may take this many times the volume's size limit. */
const limitFactor = 3
/** Restores that follow each other within this time are one search for the right snapshot. */
const searchGapMs = hourMs
const undoMs = 7 * 24 * hourMs
const undoPointsMax = 30

/** The snapshots with the files from before a recent restore. `all` is sorted oldest first. */
function undoPoints(all: readonly StoredSnapshot[], nowMs: number): StoredSnapshot[] {
  return all.filter(({ reason, atMs }, index) => {
    // A restore adds two snapshots of one instant. The second only repeats the restored one.
    const before = all[index - 1]
    const isRepetition = before?.reason === 'restore' && before.atMs === atMs
    return reason === 'restore' && !isRepetition && nowMs - atMs < undoMs
  })
}

/** The undo point from before each recent search. Only an operator may delete these snapshots. */
export function firstUndoPoints(all: readonly StoredSnapshot[], nowMs: number): StoredSnapshot[] {
  const points = undoPoints(all, nowMs)
  return points.filter(
    ({ atMs }, index) => atMs - (points[index - 1]?.atMs ?? -Infinity) > searchGapMs,
  )
}

/** The snapshots from before an ongoing search, any of which the operator may restore next. */
function searched(all: readonly StoredSnapshot[], nowMs: number): StoredSnapshot[] {
  const lastMs = undoPoints(all, nowMs).at(-1)?.atMs ?? -Infinity
  const first = firstUndoPoints(all, nowMs).at(-1)
  return first && nowMs - lastMs <= searchGapMs ? all.slice(0, all.indexOf(first)) : []
}

/** Returns the numbers to drop. `all` is sorted oldest first, and its last is always kept. */
export function snapshotsToDrop(all: readonly StoredSnapshot[], limitBytes: number): number[] {
  const lastOf = (count: number, reasons: (reason: SnapshotReason) => boolean) =>
    all.filter(({ reason }) => reasons(reason)).slice(-count)
  const nowMs = all.at(-1)?.atMs ?? 0
  const wanted = new Set([
    ...undoPoints(all, nowMs).slice(-undoPointsMax),
    ...searched(all, nowMs),
    ...lastOf(latestMax, reason => reason !== 'restore'),
    ...lastOf(eventsMax, reason => reason === 'manual'),
    ...lastOf(eventsMax, reason => reason === 'restore'),
    ...lastOf(eventsMax, reason => reason === 'deploy'),
    // Restores are counted separately, so that a search does not displace the wanted snapshot.
    ...lastOf(eventsMax, reason => !['manual', 'deploy', 'periodic', 'restore'].includes(reason)),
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
  for (const snapshot of firstUndoPoints(all, nowMs)) wanted.add(snapshot)
  return all.filter(one => !wanted.has(one)).map(({ number }) => number)
}
