import { isOnlyVoter } from '../raft/voters.ts'
import type { BalancerNode } from './balancer.ts'
import type { ClusterNode } from './cluster.ts'

/** The flags behind `/readyz`. A node is current when it has caught up and knows its peers. */
export function readiness({ store, fresh, wasMember }: ClusterNode, balancing: BalancerNode) {
  const { confState } = store.member.status()
  // A single node has applied its whole log before it listens.
  const isSingle = isOnlyVoter(confState, store.identity.nodeId) && confState.learners.length === 0
  const state = { isDraining: false, isCurrent: isSingle }
  void fresh
    .current(wasMember)
    .then(() => balancing.met())
    .then(() => {
      state.isCurrent = true
    })
    .catch((error: unknown) => {
      // A node that is stopped before it has caught up closes its store under these reads.
      if (!state.isDraining) throw error
    })
  return state
}
