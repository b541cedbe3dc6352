/** Classifies how short of space a node's disk is, and what that means for a volume. Pure. */

export interface Room {
  /** What volumes and snapshots may still take. Below zero, an app that grows is stopped. */
  readonly spareBytes: number
  /** The spare space that snapshots leave to the apps, which write faster than fnd can delete. */
  readonly headroomBytes: number
}

/**
 * - `ample`: nothing has to be deleted.
 * - `short`: unused files are deleted, and then older snapshots.
 * - `critical`: a single node also deletes last snapshots, which would not survive its disk anyway.
 */
export type Pressure = 'ample' | 'short' | 'critical'

export function pressureOf(room: Room): Pressure {
  if (room.spareBytes >= room.headroomBytes) return 'ample'
  return room.spareBytes >= criticalBytesOf(room) ? 'short' : 'critical'
}

export function criticalBytesOf({ headroomBytes }: Room): number {
  return headroomBytes / 2
}

/** A volume gets its warning while it can still grow by this share. */
const growthShare = 0.1

export interface OutlookFacts {
  readonly liveBytes: number
  /** The size of the files at the last snapshot. */
  readonly savedBytes: number
  /** What a snapshot could take after older ones have gone. */
  readonly obtainableBytes: number
}

export function isOutgrowingSnapshots(facts: OutlookFacts): boolean {
  const { liveBytes, savedBytes, obtainableBytes } = facts
  const unsavedBytes = Math.max(0, liveBytes - savedBytes)
  // New files take their space twice: in the directory, and in a snapshot.
  return obtainableBytes < unsavedBytes + 2 * growthShare * liveBytes
}
