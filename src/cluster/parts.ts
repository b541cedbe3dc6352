import type { TimerClock } from '../base/time/clock.ts'
import type { Problems } from '../health/problems.ts'
import type { NodeId } from '../raft/core/types.ts'
import type { Store } from '../store/replica.ts'
import type { State } from '../store/state/state.ts'
import type { ReplicatedBundles } from './files/bundles.ts'
import type { PeerHandlerRegistry } from './link/handlers.ts'
import type { ClusterPeers } from './link/peers.ts'
import type { ReadConsistency } from './read-consistency.ts'

/** The parts of a member that features build on. */
export interface ClusterParts {
  readonly clock: TimerClock
  readonly store: Store
  /** Reads from the local store, and sends changes through the leader. */
  readonly state: State
  readonly nodeId: NodeId
  readonly peers: ClusterPeers
  readonly handlers: PeerHandlerRegistry
  readonly readBarrier: ReadConsistency
  /** Any part of the node registers here what `fnd status` should report. */
  readonly problems: Problems
  readonly replicator: ReplicatedBundles
}
