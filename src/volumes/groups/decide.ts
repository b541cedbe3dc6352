/** What the leader does with the volume of a replica group's member. Pure. */

import type { Volume } from '../../model/volumes/volume.ts'

export interface PlacementFacts {
  readonly isHomeActive: boolean
  /** How many other members are on the volume's home. */
  readonly besideCount: number
  /** How many members are on the best other node. Undefined if no node can take the volume. */
  readonly targetCount: number | undefined
  /** The time since a move of the volume was last tried. */
  readonly triedAgoMs: number
}

/** `leave` is a move off a drained node, and `spread` one away from other members. */
export type MemberStep = 'leave' | 'spread' | 'park' | 'unpark'

const leaveRetryMs = 5000
/** Longer, because nobody waits for a `spread` move, and each try may copy the whole volume. */
const spreadRetryMs = 300_000

export function memberStep(
  { phase, failure, isParked }: Pick<Volume, 'phase' | 'failure' | 'isParked'>,
  { isHomeActive, besideCount, targetCount = Infinity, triedAgoMs }: PlacementFacts,
): MemberStep | undefined {
  if (phase !== 'open') return undefined
  const isDue = failure === undefined || triedAgoMs >= (isHomeActive ? spreadRetryMs : leaveRetryMs)
  if (isHomeActive) {
    if (isParked) return 'unpark'
    return isDue && targetCount < besideCount ? 'spread' : undefined
  }
  if (targetCount > 0 && besideCount === 0) return isParked ? undefined : 'park'
  // Stopping several members could cost the quorum, so all but the last move beside others.
  return isDue && Number.isFinite(targetCount) ? 'leave' : undefined
}
