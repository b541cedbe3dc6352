/**
 * Decides where a call runs: a pure function of the nodes' known load, listed in the function's
 * rendezvous order, and of one random number.
 *
 * A free local warm slot comes first, because it needs no hop; then a remote one. Without any, the
 * call goes to the node with the shortest expected wait (`expected-wait.ts`), and among equals to
 * the first in the order. So the set of home nodes needs no state: it grows when they are full and
 * shrinks when they are quiet.
 */
import { crowdedShare, hasSpareCores, quietShare, saturatedShare } from './busy-cores.ts'
import type { ExclusionReason, NodeCandidate } from './candidate.ts'
import { coldMs, hasLine, shouldAwaitGrowth, soonestOf } from './expected-wait.ts'

/** How suitable a node is for the next call, best first. */
export type Standing =
  | 'warm'
  /** Would run at once, but on cores that are full. */
  | 'crowded'
  /** Has a paused instance. */
  | 'paused'
  | 'starting'
  /** Could start an instance without taking memory or time from others. */
  | 'room'
  | 'full'
  | ExclusionReason

export const standings: Readonly<Record<Standing, string>> = {
  warm: 'warm',
  crowded: 'warm, cores busy',
  paused: 'paused',
  starting: 'starting',
  room: 'cold, has room',
  full: 'cores or memory full',
  lost: 'cannot be reached',
  silent: 'sends no load reports',
  draining: 'takes no calls',
  refused: 'refused recently',
  asked: 'refused this call',
  unfit: 'has no fitting version of Node or Docker daemon',
}

/** Why a node was chosen. The values appear in metric labels and in the API. */
export type PlacementReason =
  | 'warm-here'
  | 'warm'
  | 'often'
  | 'paused'
  | 'starting'
  | 'home'
  | 'next-home'
  | 'spread'
  | 'soonest'
  | 'make-room'
  | 'affinity'
  | 'volume'

export const reasons: Readonly<Record<PlacementReason, string>> = {
  'warm-here': 'it is warm on the receiving node',
  warm: 'it is warm there',
  paused: 'a paused instance there can resume soonest',
  starting: 'an instance is already starting there',
  home: 'it is not warm anywhere, and that is its home node',
  'next-home': 'it is not warm anywhere, and the nodes preferred for it have no room',
  often: 'so many calls are forwarded that an instance is starting on the receiving node',
  spread: 'it is warm there, but the cores are busy, so another node starts an instance too',
  soonest: 'no slot is free, and waiting there costs less than using another node',
  'make-room': 'no node has room, and that node has the longest-idle instance to evict',
  affinity: "the caller's session is there",
  volume: 'its volume is there',
}

export interface Choice {
  readonly to: NodeCandidate
  readonly why: PlacementReason
  /** A node that should start an instance for later calls. This call does not wait for it. */
  readonly prewarm?: NodeCandidate
}

export function standingOf(candidate: NodeCandidate): Standing {
  if (candidate.exclusion !== undefined) return candidate.exclusion
  if (candidate.free > 0) return candidate.busy < crowdedShare ? 'warm' : 'crowded'
  if (candidate.paused > 0) return 'paused'
  if (candidate.startingSlots > 0) return 'starting'
  return candidate.hasMemory && candidate.busy < crowdedShare ? 'room' : 'full'
}

export interface CallHistory {
  /** This node forwards many calls of the function. */
  readonly isOften?: boolean
  /** How long the call has waited, on a node or in the durable queue. */
  readonly waitedMs?: number | undefined
  readonly hasMoved?: boolean
  /** The call is a queued one, and this node finishes its queued calls within a moment. */
  readonly isInShortBatch?: boolean
}

/** Undefined if no node is eligible. */
export function chooseNode(
  candidates: readonly NodeCandidate[],
  random: number,
  { isOften = false, waitedMs = 0, isInShortBatch = false }: CallHistory = {},
): Choice | undefined {
  const local = candidates.find(isLocal)
  const standing = local === undefined ? 'full' : standingOf(local)
  if (local !== undefined) {
    if (standing === 'warm') return { to: local, why: 'warm-here' }
    if (standing === 'crowded' && local.isQuick) return { to: local, why: 'warm-here' }
    if (standing === 'room' && isOften) {
      const to = chooseNode(candidates, random)?.to
      const isWarm = to !== undefined && to.free > 0
      return isWarm ? { to, why: 'often', prewarm: local } : { to: local, why: 'often' }
    }
  }
  const warm = pickWarm(candidates, random)
  if (local !== undefined && standing === 'crowded') {
    if (warm !== undefined && shouldOffload(local, warm, random)) return { to: warm, why: 'warm' }
    const here = placeCrowded(candidates, random, local)
    if (here?.why !== 'warm-here' || isInShortBatch) return here
    const other = lessLoadedThan(local, candidates)
    return other === undefined ? here : { to: other, why: 'warm' }
  }
  if (warm !== undefined) return { to: warm, why: 'warm' }
  return placeCrowded(candidates, random) ?? placeCold(candidates, waitedMs)
}

function isLocal(each: NodeCandidate): boolean {
  return each.isLocal
}

/** Picks among the warm nodes up to the first quiet one, so that later ones can go cold. */
function pickWarm(candidates: readonly NodeCandidate[], random: number): NodeCandidate | undefined {
  let count = 0
  let first: NodeCandidate | undefined
  for (const each of candidates) {
    if (standingOf(each) !== 'warm') continue
    first ??= each
    count += 1
    if (each.busy < quietShare) break
  }
  return count < 2 ? first : pickOfTwo(candidates, 'warm', count, random)
}

/**
 * Power of two choices among the first `count` nodes with this standing, weighted by running
 * calls. Always taking the better one would send every call to one node until its next report.
 */
function pickOfTwo(
  candidates: readonly NodeCandidate[],
  standing: Standing,
  count: number,
  random: number,
): NodeCandidate | undefined {
  const first = random * count
  const one = Math.floor(first)
  const second = (first - one) * (count - 1)
  const step = Math.floor(second)
  const a = nth(candidates, standing, one)
  const b = nth(candidates, standing, (one + 1 + step) % count)
  if (a === undefined || b === undefined) return a
  return (second - step) * (a.running + b.running + 2) < b.running + 1 ? a : b
}

/** Whether to move this call, with a probability that evens out the two nodes. */
function shouldOffload(from: NodeCandidate, to: NodeCandidate, random: number): boolean {
  // The low digits are independent of those that chose `to`.
  const chance = (random * 4096) % 1
  return chance * (from.running + to.running) < from.running - to.running
}

/**
 * When all cores are full, the node with the fewest calls finishes the next one first. The margin
 * keeps nodes with equal traffic from forwarding calls to each other.
 */
function lessLoadedThan(
  local: NodeCandidate,
  candidates: readonly NodeCandidate[],
): NodeCandidate | undefined {
  if (local.busy < saturatedShare) return undefined
  let least = local
  for (const each of candidates) {
    if (each.running < least.running && standingOf(each) === 'crowded') least = each
  }
  return least.running + 1 < 0.75 * local.running ? least : undefined
}

function nth(
  candidates: readonly NodeCandidate[],
  standing: Standing,
  index: number,
): NodeCandidate | undefined {
  let left = index
  for (const each of candidates) {
    if (standingOf(each) !== standing) continue
    if (left === 0) return each
    left -= 1
  }
  return undefined
}

/** Places a call whose warm nodes all have busy cores, and prewarms it where cores are spare. */
function placeCrowded(
  candidates: readonly NodeCandidate[],
  random: number,
  local?: NodeCandidate,
): Choice | undefined {
  let count = 0
  let running = 0
  let busy = 1
  let isGrowing = false
  for (const each of candidates) {
    const standing = standingOf(each)
    if (standing === 'starting' || standing === 'warm') isGrowing = true
    if (standing !== 'crowded') continue
    count += 1
    running = Math.max(running, each.running)
    busy = Math.min(busy, each.busy)
  }
  if (count === 0) return undefined
  const to = local ?? pickOfTwo(candidates, 'crowded', count, random)
  if (to === undefined) return undefined
  // A function that runs one call now and then is not what fills the cores, and stays.
  const spare = running < 2 || isGrowing ? undefined : candidates.find(one => canRelieve(one, busy))
  if (spare === undefined) return { to, why: to === local ? 'warm-here' : 'warm' }
  return spare.paused > 0 ? { to: spare, why: 'paused' } : { to, why: 'spread', prewarm: spare }
}

function canRelieve(each: NodeCandidate, busy: number): boolean {
  if (each.exclusion !== undefined || each.free > 0) return false
  return (each.hasMemory || each.paused > 0) && hasSpareCores(each.busy, busy)
}

/** Places a call for which no instance has a free slot. */
function placeCold(candidates: readonly NodeCandidate[], waitedMs: number): Choice | undefined {
  const first = candidates.find(each => each.exclusion === undefined)
  // An unresponsive node is the last resort: its reports may only be late.
  const to =
    soonestOf(candidates, waitedMs)?.node ??
    first ??
    candidates.find(each => each.exclusion === 'silent')
  return to && { to, why: coldReasonOf(to, first) }
}

function coldReasonOf(to: NodeCandidate, first: NodeCandidate | undefined): PlacementReason {
  if (to.paused > 0) return 'paused'
  if (to.startingSlots > 0) return 'starting'
  if (to.hasInstances) return 'soonest'
  if (to.idleMs !== undefined) return 'make-room'
  return to === first ? 'home' : 'next-home'
}

/**
 * A better node for a call that waits at `at`: one with a free slot or a much shorter wait. All
 * waiting calls see the same figures, so only a random share of them moves.
 *
 * A call that `hasMoved` joins no further queue. A node that is stuck in a long call expects a
 * short wait while nothing waits there, so the call would swing between two such nodes.
 */
export function chooseBetterNode(
  candidates: readonly NodeCandidate[],
  at: NodeCandidate,
  random: number,
  { hasMoved = false, waitedMs = 0 }: CallHistory,
): Choice | undefined {
  const warm = pickWarm(candidates, random)
  if (warm !== undefined) return warm === at ? undefined : { to: warm, why: 'warm' }
  // A start may take a minute, so busy cores are better.
  const awaitsStart = at.free + at.paused === 0 && (at.startingSlots > 0 || at.running === 0)
  const crowded = awaitsStart ? nth(candidates, 'crowded', 0) : undefined
  if (crowded !== undefined) return { to: crowded, why: 'warm' }
  const isStuck = at.exclusion !== undefined || (at.free + at.paused === 0 && at.startingSlots < 0)
  if (!isStuck || shouldAwaitGrowth(at, waitedMs)) return undefined
  const best = soonestOf(candidates, waitedMs, each => each !== at && !(hasMoved && hasLine(each)))
  if (best === undefined || 2 * best.waitMs + coldMs > at.waitMs) return undefined
  const isMoved = 2 * random * (at.waitMs + best.waitMs) < at.waitMs - best.waitMs
  const to = best.node
  return isMoved ? { to, why: to.hasInstances ? 'soonest' : 'next-home' } : undefined
}
