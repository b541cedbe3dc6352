/**
 * Decides where a call runs: a pure function of the nodes' known load, listed in the function's
 * rendezvous order, and of one random number.
 *
 * A free warm slot here comes first, because it needs no hop; then one elsewhere. Without any, the
 * call goes to the first node in the order that has room. So the set of home nodes needs no state:
 * it grows when they are full and shrinks when they are quiet. A home with room keeps its calls,
 * since its pool knows best when another instance is worth starting.
 */

/** One node as a place for one function. */
export interface Place {
  readonly node: number
  readonly isHere: boolean
  /** Why the node is excluded, if it is. */
  readonly out: Outage | undefined
  /** Calls that would run at once. */
  readonly free: number
  /** Slots of the instances that are starting or resuming. */
  readonly coming: number
  readonly running: number
  readonly paused: number
  readonly hasInstances: boolean
  readonly waitMs: number
  /** Running the function's calls costs less than forwarding them. */
  readonly isQuick: boolean
  /** Share of its cores that is busy. */
  readonly busy: number
  /** One more instance fits without an eviction. */
  readonly hasMemory: boolean
  /** Idle time of the instance that would be evicted; undefined if eviction cannot make room. */
  readonly idleMs: number | undefined
}

export type Outage = 'lost' | 'silent' | 'draining' | 'refused' | 'asked'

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
  | Outage

export type Why =
  /** A free place here, or elsewhere. */
  | 'warm-here'
  | 'warm'
  /** Calls come here so often that an instance of its own saves this node more than it costs. */
  | 'often'
  /** An instance that is paused, or starts. */
  | 'paused'
  | 'starting'
  /** No instance is free: the function's first node with room, or a further one. */
  | 'home'
  | 'next-home'
  /** Cores are full where it is warm, so an instance starts on another node. */
  | 'spread'
  /** Where a slot is free soonest or, if no node has room, where an instance has long been idle. */
  | 'soonest'
  | 'make-room'

export interface Choice {
  readonly to: Place
  readonly why: Why
  /** A node that should start an instance for later calls. This call does not wait for it. */
  readonly prewarm?: Place
}

/** Above this share of busy cores one more call slows the others down. */
export const crowdedShare = 0.5
/** Below this share a node can take what others have too much of. */
export const quietShare = 0.3
/** A shorter wait is not worth a start elsewhere. Between a process's start and a container's. */
const coldMs = 100
/** That limit for a node with memory but busy cores: long enough to sit out a burst. */
const crowdedWaitMs = 2000

export function standingOf(place: Place): Standing {
  if (place.out !== undefined) return place.out
  if (place.free > 0) return place.busy < crowdedShare ? 'warm' : 'crowded'
  if (place.paused > 0) return 'paused'
  if (place.coming > 0) return 'starting'
  return place.hasMemory && place.busy < crowdedShare ? 'room' : 'full'
}

/** `isOften`: this node forwards many calls of the function. Undefined if no node is eligible. */
export function place(
  places: readonly Place[],
  random: number,
  isOften = false,
): Choice | undefined {
  const here = places.find(isHere)
  const standing = here === undefined ? 'full' : standingOf(here)
  if (here !== undefined) {
    if (standing === 'warm') return { to: here, why: 'warm-here' }
    if (standing === 'crowded' && here.isQuick) return { to: here, why: 'warm-here' }
    if (standing === 'room' && isOften) {
      const to = place(places, random)?.to
      const isWarm = to !== undefined && to.free > 0
      return isWarm ? { to, why: 'often', prewarm: here } : { to: here, why: 'often' }
    }
  }
  const warm = pickWarm(places, random)
  if (here !== undefined && standing === 'crowded') {
    if (warm !== undefined && isRelief(here, warm, random)) return { to: warm, why: 'warm' }
    return placeCrowded(places, random, here)
  }
  if (warm !== undefined) return { to: warm, why: 'warm' }
  return placeCrowded(places, random) ?? placeCold(places)
}

function isHere(each: Place): boolean {
  return each.isHere
}

/** Picks among the warm nodes up to the first quiet one, so that later ones can go cold. */
function pickWarm(places: readonly Place[], random: number): Place | undefined {
  let count = 0
  let first: Place | undefined
  for (const each of places) {
    if (standingOf(each) !== 'warm') continue
    first ??= each
    count += 1
    if (each.busy < quietShare) break
  }
  return count < 2 ? first : pickOfTwo(places, 'warm', count, random)
}

/**
 * Power of two choices among the first `count` places with this standing, weighted by running
 * calls. Always taking the better one would send every call to one node until its next report.
 */
function pickOfTwo(
  places: readonly Place[],
  standing: Standing,
  count: number,
  random: number,
): Place | undefined {
  const first = random * count
  const one = Math.floor(first)
  const second = (first - one) * (count - 1)
  const step = Math.floor(second)
  const a = nth(places, standing, one)
  const b = nth(places, standing, (one + 1 + step) % count)
  if (a === undefined || b === undefined) return a
  return (second - step) * (a.running + b.running + 2) < b.running + 1 ? a : b
}

/** Whether to move this call, with a probability that evens out the two nodes. */
function isRelief(from: Place, to: Place, random: number): boolean {
  // The low digits are independent of those that chose `to`.
  const chance = (random * 4096) % 1
  return chance * (from.running + to.running) < from.running - to.running
}

function nth(places: readonly Place[], standing: Standing, index: number): Place | undefined {
  let left = index
  for (const each of places) {
    if (standingOf(each) !== standing) continue
    if (left === 0) return each
    left -= 1
  }
  return undefined
}

/** Warm, but only where the cores are full. An instance is started where they are not. */
function placeCrowded(places: readonly Place[], random: number, here?: Place): Choice | undefined {
  let count = 0
  let running = 0
  let quiet: Place | undefined
  let isGrowing = false
  for (const each of places) {
    const standing = standingOf(each)
    if (standing === 'crowded') {
      count += 1
      running = Math.max(running, each.running)
    } else if (standing === 'starting' || standing === 'warm') isGrowing = true
    else if (standing !== 'room' && standing !== 'paused') continue
    else if (each.busy < quietShare) quiet ??= each
  }
  if (count === 0) return undefined
  const to = here ?? pickOfTwo(places, 'crowded', count, random)
  if (to === undefined) return undefined
  // A function that runs one call now and then is not what fills the cores, and stays.
  const isCause = running >= 2
  if (isCause && quiet !== undefined && !isGrowing) {
    return quiet.paused > 0 ? { to: quiet, why: 'paused' } : { to, why: 'spread', prewarm: quiet }
  }
  return { to, why: to === here ? 'warm-here' : 'warm' }
}

/** No instance has a free place. */
function placeCold(places: readonly Place[]): Choice | undefined {
  const paused = nth(places, 'paused', 0)
  if (paused !== undefined) return { to: paused, why: 'paused' }
  // A short wait behind a running call is better than the rest of a start.
  const serving = soonestOf(places.filter(each => each.running > 0))
  if (serving !== undefined && serving.waitMs < coldMs) return { to: serving, why: 'soonest' }
  const starting = nth(places, 'starting', 0)
  if (starting !== undefined) return { to: starting, why: 'starting' }
  const soonest = soonestOf(places)
  const worthMs = soonest?.hasMemory === true ? crowdedWaitMs : coldMs
  if (soonest !== undefined && soonest.waitMs <= worthMs) return { to: soonest, why: 'soonest' }
  let first: Place | undefined
  let room: Place | undefined
  let idlest: Place | undefined
  for (const each of places) {
    if (each.out !== undefined) continue
    first ??= each
    if (each.busy >= crowdedShare) continue
    // Where there are instances already, the pool may find that waiting is cheaper than one more.
    if (each.hasMemory && (room === undefined || (each.hasInstances && !room.hasInstances))) {
      room = each
    }
    if ((each.idleMs ?? -1) > (idlest?.idleMs ?? -1)) idlest = each
  }
  if (room !== undefined) return { to: room, why: room === first ? 'home' : 'next-home' }
  // The instance that has been idle for longest is missed the least.
  if (idlest !== undefined) return { to: idlest, why: 'make-room' }
  if (soonest !== undefined) return { to: soonest, why: 'soonest' }
  const last = places.find(hasMemory) ?? first ?? places.find(isSilent)
  return last === undefined ? undefined : { to: last, why: last === first ? 'home' : 'next-home' }
}

/** The node with the shortest wait. This node's counts half, since others' figures are stale. */
function soonestOf(places: readonly Place[]): Place | undefined {
  let soonest: Place | undefined
  for (const each of places) {
    if (!each.hasInstances || each.out !== undefined) continue
    if (soonest === undefined || costOf(each) < costOf(soonest)) soonest = each
  }
  return soonest
}

function costOf({ isHere, waitMs }: Place): number {
  return isHere ? waitMs / 2 : waitMs
}

function hasMemory(each: Place): boolean {
  return each.out === undefined && each.hasMemory
}

/** A silent node is the last resort: its reports may only be late. */
function isSilent(each: Place): boolean {
  return each.out === 'silent'
}

/**
 * A better node for a call that waits at `at`: one with a free slot or, if `at` is full, a much
 * shorter wait. All waiting calls see the same figures, so only a random share of them moves.
 *
 * A call that `hasMoved` joins no further queue. A node that is stuck in a long call expects a
 * short wait while nothing waits there, so the call would swing between two such nodes.
 */
export function better(
  places: readonly Place[],
  at: Place,
  random: number,
  hasMoved = false,
): Choice | undefined {
  const warm = pickWarm(places, random)
  if (warm !== undefined) return warm === at ? undefined : { to: warm, why: 'warm' }
  const isStuck = at.out !== undefined || standingOf(at) === 'full'
  if (!isStuck || at.waitMs <= (at.hasMemory ? crowdedWaitMs : coldMs)) return undefined
  let to: Place | undefined
  for (const each of places) {
    if (
      each === at ||
      each.out !== undefined ||
      !(canStart(each) || (each.hasInstances && !hasMoved))
    )
      continue
    if (to === undefined || waitOf(each) < waitOf(to)) to = each
  }
  if (to === undefined || 2 * waitOf(to) + coldMs > at.waitMs) return undefined
  const isMoved = 2 * random * (at.waitMs + waitOf(to)) < at.waitMs - waitOf(to)
  return isMoved ? { to, why: to.hasInstances ? 'soonest' : 'next-home' } : undefined
}

function waitOf(each: Place): number {
  return each.hasInstances ? each.waitMs : coldMs
}

function canStart({ busy, hasMemory, idleMs }: Place): boolean {
  return busy < crowdedShare && (hasMemory || idleMs !== undefined)
}
