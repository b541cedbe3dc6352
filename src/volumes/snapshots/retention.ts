/** Decides which snapshots are kept. Pure. */
import { numbersOfRow, packsOfRow, type SnapshotRow } from '../../model/volumes/snapshot-rows.ts'
import type { PackSizes, SnapshotReason, StoredSnapshot } from '../../model/volumes/volume.ts'

const hourMs = 3_600_000
export const frequentKeptMs = hourMs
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

/** The rows whose last snapshot is kept whether or not it is a frequent one, if there is room. */
export function lastingRows(all: readonly SnapshotRow[], nowMs: number): Set<SnapshotRow> {
  const lastOf = (count: number, reasons: (reason: SnapshotReason) => boolean) =>
    all.filter(({ reason }) => reasons(reason)).slice(-count)
  return new Set([
    ...undoPoints(all, nowMs).slice(-undoPointsMax),
    ...searched(all, nowMs).filter(({ isFrequent }) => !isFrequent),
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
}

/** Returns the numbers to drop. `all` is sorted oldest first, and its last is always kept. */
export function snapshotsToDrop(
  all: readonly SnapshotRow[],
  limitBytes: number,
  nowMs: number = all.at(-1)?.atMs ?? 0,
): number[] {
  // A limit that was set too low by mistake must not cost the history.
  const presentBytes = Object.values(all.at(-1)?.sizes ?? {}).reduce((sum, one) => sum + one, 0)
  const stillFits = countUpTo(limitFactor * Math.max(limitBytes, presentBytes))
  const newestFirst = all.toReversed()
  const lasting = lastingRows(all, nowMs)
  const kept = new Set(firstUndoPoints(all, nowMs).map(({ number }) => number))
  for (const row of newestFirst.filter(one => lasting.has(one)))
    if (stillFits(row.packs) || row === all.at(-1)) kept.add(row.number)
  // Frequent snapshots get only the space that the others leave.
  const mayBeRestored = new Set(searched(all, nowMs))
  // The snapshot of a backup takes the place of a frequent one, and must not leave a gap.
  const periodic = newestFirst.filter(({ reason }) => reason === 'periodic')
  for (const row of periodic.some(({ isFrequent }) => isFrequent) ? periodic : []) {
    const isWanted = nowMs - row.atMs <= frequentKeptMs || mayBeRestored.has(row)
    if (isWanted && stillFits(packsOfRow(row))) for (const one of numbersOfRow(row)) kept.add(one)
  }
  return all.flatMap(numbersOfRow).filter(number => !kept.has(number))
}

/** Returns a function that adds packs to a total, and says whether that is within the limit. */
function countUpTo(bytesMax: number): (packs: PackSizes) => boolean {
  const counted = new Set<string>()
  let bytes = 0
  return packs => {
    for (const [hash, size] of Object.entries(packs)) {
      if (!counted.has(hash)) bytes += size
      counted.add(hash)
    }
    return bytes <= bytesMax
  }
}
