/**
 * The stored form of a volume's snapshots. Pure.
 *
 * A snapshot lists all its packs, which takes kilobytes, and a busy volume has thousands of
 * frequent snapshots. Those of one minute therefore share the row of the last of them, in which
 * each of the others is stored as its difference from the next.
 */

import type { PackSizes, StoredSnapshot, VolumeSnapshot } from './volume.ts'

interface EarlierSnapshot extends VolumeSnapshot {
  /** The packs that it has and the next snapshot lacks. */
  readonly ownPacks: PackSizes
  /** The packs that the next snapshot has added. */
  readonly lacks: readonly string[]
}

export interface SnapshotRow extends StoredSnapshot {
  /** Oldest first. */
  readonly earlier?: readonly EarlierSnapshot[]
}

const minuteMs = 60_000

/** Whether a new snapshot joins the row of the last one. */
export function sharesRow(last: VolumeSnapshot | undefined, next: VolumeSnapshot): boolean {
  if (!last?.isFrequent || !next.isFrequent) return false
  return Math.floor(last.atMs / minuteMs) === Math.floor(next.atMs / minuteMs)
}

export function appendToRow(row: SnapshotRow, next: StoredSnapshot): SnapshotRow {
  const { packs, earlier = [], ...last } = row
  const ownPacks = Object.fromEntries(
    Object.entries(packs).filter(([hash]) => !(hash in next.packs)),
  )
  const lacks = Object.keys(next.packs).filter(hash => !(hash in packs))
  return { ...next, earlier: [...earlier, { ...last, ownPacks, lacks }] }
}

export function lastOfRow({ earlier: _, ...last }: SnapshotRow): StoredSnapshot {
  return last
}

/** The row's snapshots without their packs, oldest first. */
export function listRow({ packs: _, earlier = [], ...last }: SnapshotRow): VolumeSnapshot[] {
  return [...earlier.map(({ ownPacks: _own, lacks: _lacks, ...snapshot }) => snapshot), last]
}

export function numbersOfRow({ earlier = [], number }: SnapshotRow): number[] {
  return [...earlier.map(one => one.number), number]
}

/** The packs that any of the row's snapshots needs. */
export function packsOfRow({ packs, earlier = [] }: SnapshotRow): PackSizes {
  return Object.assign({}, packs, ...earlier.map(({ ownPacks }) => ownPacks))
}

export function findSnapshot(
  rows: readonly SnapshotRow[],
  number: number,
): StoredSnapshot | undefined {
  const row = rows.find(one => one.number >= number)
  return row && expandRow(row).find(one => one.number === number)
}

/** Undefined if no snapshot of the row is left. */
export function removeFromRow(
  row: SnapshotRow,
  numbers: ReadonlySet<number>,
): SnapshotRow | undefined {
  const kept = expandRow(row).filter(({ number }) => !numbers.has(number))
  return kept.length === 0 ? undefined : kept.reduce(appendToRow)
}

/** The row's snapshots with all their packs, oldest first. */
function expandRow(row: SnapshotRow): StoredSnapshot[] {
  const snapshots = [lastOfRow(row)]
  let { packs } = row
  for (const { ownPacks, lacks, ...snapshot } of row.earlier?.toReversed() ?? []) {
    const shared = Object.entries(packs).filter(([hash]) => !lacks.includes(hash))
    packs = { ...ownPacks, ...Object.fromEntries(shared) }
    snapshots.unshift({ ...snapshot, packs })
  }
  return snapshots
}
