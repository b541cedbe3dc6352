/** Chooses the node for a function's one instance. Pure. */
import type { NodeCandidate } from './candidate.ts'

export function runsInstances({ hasInstances, paused }: NodeCandidate): boolean {
  return hasInstances || paused > 0
}

export function takesCalls({ exclusion }: NodeCandidate): boolean {
  return exclusion === undefined || exclusion === 'refused'
}

/** The node that keeps a function's one instance. An instance that runs is never moved. */
export function keeperOf(nodes: readonly NodeCandidate[]): NodeCandidate | undefined {
  const eligible = nodes.filter(takesCalls)
  return eligible.find(runsInstances) ?? eligible.find(one => one.hasMemory) ?? eligible[0]
}

/** No call starts a service with private ports, so it is kept even if all nodes are drained. */
export function soleKeeperOf(nodes: readonly NodeCandidate[]): NodeCandidate | undefined {
  const drained = nodes.filter(({ exclusion }) => exclusion === 'draining')
  // During a hand-off, the old instance serves for as long as the new one starts.
  const serving = nodes.find(one => takesCalls(one) && one.free + one.running > 0)
  return serving ?? keeperOf(nodes) ?? drained.find(runsInstances) ?? drained[0]
}
