/** Decides which snapshots are deleted when a disk is short of space. Pure. */

import type { StoredSnapshot, Volume } from '../../model/volumes/volume.ts'
import { firstUndoPoints } from '../snapshots/retention.ts'

export interface History {
  readonly volume: Volume
  /** Oldest first. */
  readonly snapshots: readonly StoredSnapshot[]
  /** Which snapshots may go. The last is the volume's replica, unless there is only one node. */
  readonly expendable: 'none' | 'older' | 'all'
}

export interface ThinningFacts {
  /** The histories of all volumes, because volumes with equal content share packs. */
  readonly histories: readonly History[]
  /** False for a pack that this node lacks, or that something is reading. */
  readonly canFree: (hash: string) => boolean
  readonly nowMs: number
}

export interface Candidate {
  readonly volume: Volume
  readonly snapshot: StoredSnapshot
}

/** The space that is freed if every expendable snapshot goes. */
export function thinnableBytes(facts: ThinningFacts): number {
  const tally = new PackTally(facts)
  for (const { snapshot } of candidatesOf(facts)) tally.remove(snapshot)
  return tally.freedBytes
}

/** Chooses nothing if the space cannot be freed, because history would be lost for no gain. */
export function planThinning(facts: ThinningFacts, wantedBytes: number): Candidate[] {
  const tally = new PackTally(facts)
  const candidates = candidatesOf(facts)
  for (const { snapshot } of candidates) tally.remove(snapshot)
  if (tally.freedBytes < wantedBytes) return []
  // A pack is free only when all its snapshots are gone. So the plan begins by removing every
  // candidate, and takes back each one that it can afford. That also spares the cheap ones.
  const chosen: Candidate[] = []
  for (const candidate of candidates) {
    tally.add(candidate.snapshot)
    if (tally.freedBytes >= wantedBytes) continue
    tally.remove(candidate.snapshot)
    chosen.unshift(candidate)
  }
  return chosen
}

/** The snapshots that may be deleted, the most valuable first. */
function candidatesOf({ histories, nowMs }: ThinningFacts): Candidate[] {
  const candidates = histories.flatMap(({ volume, snapshots, expendable }) => {
    if (expendable === 'none') return []
    const undoPoints = firstUndoPoints(snapshots, nowMs)
    return (expendable === 'all' ? snapshots : snapshots.slice(0, -1))
      .filter(one => !undoPoints.includes(one) && one.number !== volume.move?.restores)
      .map(snapshot => ({ volume, snapshot }))
  })
  return candidates.sort((a, b) => rankOf(b) - rankOf(a) || b.snapshot.atMs - a.snapshot.atMs)
}

function rankOf({ volume, snapshot }: Candidate): number {
  if (snapshot.number === volume.last?.number) return 4
  if (snapshot.reason === 'manual') return 3
  if (snapshot.reason === 'deploy') return 2
  return snapshot.reason === 'periodic' ? 0 : 1
}

/** Counts the snapshots that use each pack, and the bytes of the packs that none uses any more. */
class PackTally {
  freedBytes = 0
  readonly #users = new Map<string, number>()
  readonly #canFree: ThinningFacts['canFree']

  constructor({ histories, canFree }: ThinningFacts) {
    this.#canFree = canFree
    for (const snapshot of histories.flatMap(({ snapshots }) => snapshots)) this.add(snapshot)
  }

  add({ packs }: StoredSnapshot): void {
    for (const [hash, bytes] of Object.entries(packs)) {
      const users = this.#users.get(hash)
      if (users === 0 && this.#canFree(hash)) this.freedBytes -= bytes
      this.#users.set(hash, (users ?? 0) + 1)
    }
  }

  remove({ packs }: StoredSnapshot): void {
    for (const [hash, bytes] of Object.entries(packs)) {
      const users = (this.#users.get(hash) ?? 0) - 1
      if (users === 0 && this.#canFree(hash)) this.freedBytes += bytes
      this.#users.set(hash, users)
    }
  }
}
