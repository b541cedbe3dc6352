/** Decides which snapshots are deleted when a disk is short of space. Pure. */

import { numbersOfRow, packsOfRow, type SnapshotRow } from '../../model/volumes/snapshot-rows.ts'
import type { PackSizes, Volume } from '../../model/volumes/volume.ts'
import { firstUndoPoints, lastingRows } from '../snapshots/retention.ts'

/** Which snapshots may go. Each value includes those before it. */
export const reaches = ['none', 'frequent', 'older', 'all'] as const
export type Reach = (typeof reaches)[number]

export interface History {
  readonly volume: Volume
  /** Oldest first. */
  readonly snapshots: readonly SnapshotRow[]
  /** The last snapshot is the volume's replica, unless there is only one node. */
  readonly expendable: Reach
}

export interface ThinningFacts {
  /** The histories of all volumes, because volumes with equal content share packs. */
  readonly histories: readonly History[]
  /** False for a pack that this node lacks, or that something is reading. */
  readonly canFree: (hash: string) => boolean
  readonly nowMs: number
}

/** One snapshot, or the frequent ones of a minute, which are deleted together. */
export interface Candidate {
  readonly volume: Volume
  readonly numbers: readonly number[]
  readonly packs: PackSizes
  readonly atMs: number
  /** Set if they would expire within an hour anyway. */
  readonly isFrequent: boolean
  /** Those of the lowest rank go first. */
  readonly rank: number
  readonly isExpendable: boolean
}

/** The space that is freed if every expendable snapshot goes. */
export function thinnableBytes(facts: ThinningFacts): number {
  return removeExpendable(facts).tally.freedBytes
}

/** Chooses nothing if the space cannot be freed, because history would be lost for no gain. */
export function planThinning(facts: ThinningFacts, wantedBytes: number): Candidate[] {
  const { tally, candidates } = removeExpendable(facts)
  if (tally.freedBytes < wantedBytes) return []
  // A pack is free only when all its snapshots are gone. So the plan begins by removing every
  // candidate, and takes back each one that it can afford. That also spares the cheap ones.
  const chosen: Candidate[] = []
  for (const candidate of candidates) {
    tally.add(candidate)
    if (tally.freedBytes >= wantedBytes) continue
    tally.remove(candidate)
    chosen.unshift(candidate)
  }
  return chosen
}

/** Also returns the snapshots that may be deleted, the most valuable first. */
function removeExpendable(facts: ThinningFacts): { tally: PackTally; candidates: Candidate[] } {
  const all = facts.histories.flatMap(history => candidatesOf(history, facts.nowMs))
  const tally = new PackTally(facts.canFree)
  for (const one of all) tally.add(one)
  const candidates = all.filter(({ isExpendable }) => isExpendable)
  for (const one of candidates) tally.remove(one)
  return { tally, candidates: candidates.sort((a, b) => b.rank - a.rank || b.atMs - a.atMs) }
}

function candidatesOf({ volume, snapshots, expendable }: History, nowMs: number): Candidate[] {
  const undoPoints = firstUndoPoints(snapshots, nowMs)
  const lasting = lastingRows(snapshots, nowMs)
  return snapshots.flatMap(row => {
    const describe = (numbers: number[], packs: PackSizes, reach: Reach): Candidate => {
      const isProtected = undoPoints.includes(row) || numbers.includes(volume.move?.restores ?? 0)
      const isExpendable = !isProtected && reaches.indexOf(reach) <= reaches.indexOf(expendable)
      const isFrequent = reach === 'frequent'
      const rank = isFrequent ? -1 : rankOf(volume, row)
      return { volume, numbers, packs, atMs: row.atMs, isFrequent, rank, isExpendable }
    }
    const numbers = numbersOfRow(row)
    if (row.isFrequent && !lasting.has(row)) return describe(numbers, packsOfRow(row), 'frequent')
    const last = describe([row.number], row.packs, row === snapshots.at(-1) ? 'all' : 'older')
    return row.earlier ? [last, describe(numbers.slice(0, -1), packsOfRow(row), 'frequent')] : last
  })
}

function rankOf(volume: Volume, { number, reason }: SnapshotRow): number {
  if (number === volume.last?.number) return 4
  if (reason === 'manual') return 3
  if (reason === 'deploy') return 2
  return reason === 'periodic' ? 0 : 1
}

/** Counts the snapshots that use each pack, and the bytes of the packs that none uses any more. */
class PackTally {
  freedBytes = 0
  readonly #users = new Map<string, number>()
  readonly #canFree: ThinningFacts['canFree']

  constructor(canFree: ThinningFacts['canFree']) {
    this.#canFree = canFree
  }

  add({ packs }: Candidate): void {
    for (const [hash, bytes] of Object.entries(packs)) {
      const users = this.#users.get(hash)
      if (users === 0 && this.#canFree(hash)) this.freedBytes -= bytes
      this.#users.set(hash, (users ?? 0) + 1)
    }
  }

  remove({ packs }: Candidate): void {
    for (const [hash, bytes] of Object.entries(packs)) {
      const users = (this.#users.get(hash) ?? 0) - 1
      if (users === 0 && this.#canFree(hash)) this.freedBytes += bytes
      this.#users.set(hash, users)
    }
  }
}
