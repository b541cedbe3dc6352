/** The dependencies of `members.ts` and the classes that it uses. */

import type { Logger } from '../../base/log.ts'
import type { TimerClock } from '../../base/time/clock.ts'
import type { Node, NodeState } from '../../model/objects.ts'
import type { ConfChange, CoreStatus, NodeId } from '../../raft/core/types.ts'
import type { Audit } from '../../store/state/kinds/access/audit.ts'
import type { Obstacle } from '../files/census.ts'
import type { GuardedChange } from '../files/gate.ts'
import type { Peers } from '../link/types.ts'
import type { JoinToken, PendingJoin } from './control.ts'
import type { ObservedPeer } from './report.ts'

/** The part of the Raft driver that membership needs. */
export interface RaftPort {
  status(): CoreStatus
  /** Begins a leadership transfer. The outcome shows in `status`. */
  transfer(to: NodeId): void
  /** Resolves when the change is applied locally. Rejects with `FndError`. */
  proposeConf(change: ConfChange): Promise<void>
}

/** The replicated node rows. Changes go through the leader, and reject with `FndError`. */
export interface NodeRows {
  nodes(): readonly Node[]
  /** A node without a row was removed if its id is below this. */
  nextNodeId(): number
  /** The version of commands that the cluster uses. */
  readonly commandVersion: number
  /** Rejects with `node-not-found` if there is no such row. */
  setState(id: NodeId, state: NodeState, audit?: Audit): Promise<void>
  removeRow(id: NodeId): Promise<void>
  raiseVersion(version: number): Promise<void>
}

/** The copies of bundles and large bodies, which membership changes must not lose. */
export interface FilesPort {
  /** Proposes the change if every file is on a majority of the next voters, else says why not. */
  change(guarded: GuardedChange): Promise<Obstacle | undefined>
  /** The number of files that a node lacks, where that is known. */
  missingOn(id: NodeId): number | undefined
  /** What cannot run without files that no reachable node holds. Rejects with `FndError`. */
  lost(): Promise<readonly string[]>
}

/** Join tokens, and the join requests that wait for approval in the leader's memory. */
export interface JoinControl {
  pending(): readonly PendingJoin[]
  /** Admits a pending node. Rejects with `join-not-found`. */
  approve(fingerprint: string): Promise<NodeId>
  mint(ttlMs: number): JoinToken
}

/** The leader moves the volumes off a node that is drained. */
export interface VolumesPort {
  /** What would be lost with the node. */
  lostWith(id: NodeId): string[]
  /** Rejects with `FndError` if a volume cannot leave the node. */
  evacuate(id: NodeId): Promise<void>
}

export interface MembersDeps {
  /** Undefined in a cluster without volumes. */
  readonly volumes?: () => VolumesPort | undefined
  readonly nodeId: NodeId
  readonly clusterId: string
  readonly name: string
  readonly raft: RaftPort
  readonly rows: NodeRows
  readonly files: FilesPort
  readonly peers: Pick<Peers, 'call'> & { states(): readonly ObservedPeer[] }
  readonly joins: JoinControl
  readonly config: {
    readonly votersMax: number
    readonly voterDeadAfterMs: number
    readonly electionTimeoutMs: number
  }
  /** The clock of `PeerState.lastReceivedMs`. */
  readonly clock: TimerClock
  /** Stops accepting calls; resolves when the running ones have finished or timed out. */
  readonly drainCalls: () => Promise<void>
  /**
   * Called once when this node has left the cluster, so that the process may exit. The
   * removal is unconfirmed if no peer has responded.
   */
  readonly onOut: (isConfirmed: boolean) => void
  readonly log: Logger
}
