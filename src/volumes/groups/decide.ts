/** What the leader does with the volume of a replica group's member. Pure. */

import type { Volume } from '../../model/volume.ts'

export interface PlacementFacts {
  readonly isHomeActive: boolean
  /** How many other members are on its home. */
  readonly besideCount: number
  /** The same for the best other node; undefined if none can take the volume. */
  readonly targetCount: number | undefined
  /** The time since a move of it was last tried. */
  readonly triedAgoMs: number
}

/** `leave` is a move off a drained node, and `spread` one away from other members. */
export type MemberStep = 'leave' | 'spread' | 'park' | 'unpark'

const leaveRetryMs = 5000
/** Nobody waits for such a move, and each try may copy the whole volume. */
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
