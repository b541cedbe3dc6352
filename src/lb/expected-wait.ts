/**
 * How long a call would wait on each node: in line behind the calls there, or for an instance to
 * start. Busy cores and an eviction make a start dearer, but rule no node out, so a wait that is
 * long enough always reaches a node with memory. Pure.
 */
import { crowdedShare, hasSpareCores } from './busy-cores.ts'
import type { NodeCandidate } from './candidate.ts'

/** The assumed time of a start, of a process or a container. */
export const coldMs = 100
/** What is left of a start that is under way. */
const restOfStartMs = 0.8 * coldMs
/**
 * A function that starts on a further node has more cold starts later. While one of its nodes has
 * memory left, a call must have waited this long first, which is enough to sit out a burst.
 */
const furtherNodeMs = 2000
const never = Number.POSITIVE_INFINITY

export interface Soonest {
  readonly node: NodeCandidate
  readonly waitMs: number
}

/**
 * The first of the nodes with the shortest expected wait; undefined if none can run the call.
 * `waitedMs` is how long the call has waited already.
 */
export function soonestOf(
  candidates: readonly NodeCandidate[],
  waitedMs: number,
  isWanted: (each: NodeCandidate) => boolean = () => true,
): Soonest | undefined {
  let soonest: Soonest | undefined
  for (const node of candidates) {
    if (node.exclusion !== undefined || !isWanted(node)) continue
    const isFurther = !isInUse(node) && candidates.some(used => canGrowInstead(used, node))
    if (isFurther && waitedMs < furtherNodeMs) continue
    // Among equal waits, a node that is in use comes first.
    const waitMs = expectedWaitMs(node) + (isFurther ? 1 : 0)
    if (waitMs < (soonest?.waitMs ?? never)) soonest = { node, waitMs }
  }
  return soonest
}

/** Whether a call would join a line. Only the pool there knows if it would start an instance. */
export function hasLine({ hasInstances, free, paused, startingSlots }: NodeCandidate): boolean {
  return hasInstances && free + paused === 0 && startingSlots <= 0
}

/**
 * Whether a call that waits at a node should leave it to the pool there to add instances. The wait
 * that such a node expects is far too long, since it assumes the present number of them.
 */
export function shouldAwaitGrowth(at: NodeCandidate, waitedMs: number): boolean {
  return canGrow(at) && (at.busy < crowdedShare || waitedMs < furtherNodeMs)
}

function expectedWaitMs(node: NodeCandidate): number {
  if (node.free + node.paused > 0) return 0
  if (!node.hasInstances) return startMsOn(node)
  // This node's wait counts half, since the figures of the others are stale.
  const inLineMs = node.isLocal ? node.waitMs / 2 : node.waitMs
  // Calls that wait without a start show that the pool there starts no further instance.
  return node.startingSlots < 0 ? inLineMs : Math.min(inLineMs, startMsOn(node))
}

function startMsOn({ startingSlots, busy, hasMemory, idleMs, isAtLimit }: NodeCandidate): number {
  if (startingSlots > 0) return restOfStartMs
  if (isAtLimit) return never
  const startMs = busy < crowdedShare ? coldMs : 2 * coldMs
  if (hasMemory) return startMs
  // The instance that has been idle for longest is missed the least.
  return idleMs === undefined ? never : startMs + coldMs / (2 + idleMs / 1000)
}

function isInUse({ hasInstances, paused, startingSlots }: NodeCandidate): boolean {
  return hasInstances || paused > 0 || startingSlots > 0
}

function canGrow({ exclusion, hasInstances, hasMemory, isAtLimit }: NodeCandidate): boolean {
  return exclusion === undefined && hasInstances && hasMemory && isAtLimit !== true
}

function canGrowInstead(used: NodeCandidate, further: NodeCandidate): boolean {
  return canGrow(used) && !hasSpareCores(further.busy, used.busy)
}
