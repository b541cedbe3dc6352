/**
 * Spreads the fixed number of instances of a service over the nodes, and its calls over them. Pure.
 * Every node computes the same plan from the load reports, so this needs no leader.
 */
import type { NodeCandidate } from './candidate.ts'
import { takesCalls } from './keeper.ts'
import type { Choice } from './placement.ts'

export interface SpreadPlan {
  /** The instances that this node keeps, including those whose successors are not ready yet. */
  readonly own: number
  /** The planned instances that are not ready on the other nodes. */
  readonly missingElsewhere: number
  readonly isStartingElsewhere: boolean
}

/** `nodes` is in the service's order of preference. */
export function planSpread(nodes: readonly NodeCandidate[], count: number): SpreadPlan {
  const shares = sharesOf(nodes, count)
  const local = nodes.find(one => one.isLocal)
  const others = [...shares].filter(([node]) => node !== local)
  const missingElsewhere = others.reduce(
    (sum, [node, share]) => sum + Math.max(0, share - node.ready),
    0,
  )
  const share = (local && shares.get(local)) ?? 0
  const surplus = Math.max(0, (local?.ready ?? 0) - share)
  return {
    own: share + Math.min(surplus, missingElsewhere),
    missingElsewhere,
    isStartingElsewhere: others.some(([node]) => node.starting > 0),
  }
}

/**
 * Gives each instance to the node that has the fewest so far, and has room for it. Among equal
 * nodes, one that already runs it comes first, so an instance moves only to even out the nodes.
 */
function sharesOf(nodes: readonly NodeCandidate[], count: number): Map<NodeCandidate, number> {
  const active = nodes.filter(one => takesCalls(one) && !one.isLeaving)
  const leaving = nodes.filter(one => takesCalls(one) || one.exclusion === 'draining')
  const shares = new Map((active.length > 0 ? active : leaving).map(node => [node, 0]))
  for (let left = count; left > 0; left -= 1) {
    const [best] = [...shares].sort((a, b) => costOf(...a) - costOf(...b))
    if (best !== undefined) shares.set(best[0], best[1] + 1)
  }
  return shares
}

/** The cost of one more instance on a node that has `share` of them. */
function costOf({ ready, starting, hasMemory, idleMs }: NodeCandidate, share: number): number {
  if (share < ready) return share
  if (share < ready + starting) return share + 0.25
  if (hasMemory) return share + 0.5
  // An idle instance of another function can make room, and otherwise the node comes last.
  return idleMs === undefined ? Number.MAX_SAFE_INTEGER / 2 + share : share + 0.75
}

/** Whether the node has an instance, and would take a call unless it had just refused one. */
export function hostsInstance(node: NodeCandidate): boolean {
  return node.ready + node.starting > 0 && (takesCalls(node) || node.exclusion === 'asked')
}

/**
 * Chooses among the nodes that have instances, because any other would start one too many. The
 * receiving node is not preferred, or the others would idle behind a single address. `refused`
 * means that all of them have refused this call, and undefined that there is none.
 */
export function chooseInstanceNode(
  nodes: readonly NodeCandidate[],
  random: number,
): Choice | 'refused' | undefined {
  let rest = random * nodes.reduce((sum, one) => sum + weightOf(one), 0)
  for (const to of nodes) {
    rest -= weightOf(to)
    if (rest < 0) return { to, why: to.isLocal ? 'warm-here' : 'warm' }
  }
  const hosts = nodes.filter(hostsInstance)
  const [to] = hosts
    .filter(takesCalls)
    .sort((a, b) => Math.sign(b.ready) - Math.sign(a.ready) || a.waitMs - b.waitMs)
  if (to !== undefined) return { to, why: to.ready > 0 ? 'soonest' : 'starting' }
  return hosts.length > 0 ? 'refused' : undefined
}

/** A node's share of the calls grows with its instances, and shrinks with their running calls. */
function weightOf({ exclusion, free, ready, running }: NodeCandidate): number {
  return exclusion === undefined && free > 0 && ready > 0 ? ready / (1 + running / ready) : 0
}
