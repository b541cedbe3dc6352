/** The dependencies of `members.ts` and its parts. */
import type { Logger } from '../../log.ts'
import type { ConfChange, CoreStatus, NodeId } from '../../raft/types.ts'
import type { Node, NodeState } from '../../store/state/objects.ts'
import type { Peers } from '../link/types.ts'
import type { JoinToken, PendingJoin } from './control.ts'
import type { SeenPeer } from './report.ts'

/** The driver, as far as it is needed here. */
export interface RaftPort {
  status(): CoreStatus
  /** There is no room on the disk of this node. */
  isStarved(): boolean
  /** Begins a leadership transfer. The outcome shows in `status`. */
  transfer(to: NodeId): void
  /** Resolves when it is applied here. Rejects with `FndError`. */
  proposeConf(change: ConfChange): Promise<void>
}

/** The replicated rows; changes are proposed, by way of the leader. All reject with `FndError`. */
export interface NodeRows {
  nodes(): readonly Node[]
  /** The version of commands that the cluster uses. */
  readonly commandVersion: number
  /** `node-not-found` when there is no such row. */
  setState(id: NodeId, state: NodeState): Promise<void>
  removeRow(id: NodeId): Promise<void>
  raiseVersion(version: number): Promise<void>
}

/** Requests to join that wait for an operator, in the memory of the leader; and join tokens. */
export interface JoinControl {
  pending(): readonly PendingJoin[]
  /** Admits a pending node. Rejects with `join-not-found`. */
  approve(fingerprint: string): Promise<NodeId>
  mint(lifeMs: number): JoinToken
}

export interface MembersParts {
  readonly nodeId: NodeId
  readonly clusterId: string
  readonly name: string
  readonly raft: RaftPort
  readonly rows: NodeRows
  readonly peers: Pick<Peers, 'call'> & { states(): readonly SeenPeer[] }
  readonly joins: JoinControl
  readonly config: {
    readonly votersMax: number
    readonly voterDeadAfterMs: number
    readonly electionTimeoutMs: number
  }
  /** The clock of `PeerState.lastHeardMs`. */
  readonly monotonicMs: () => number
  /** No new calls here; resolves when the running ones have ended or had their time. */
  readonly drainCalls: () => Promise<void>
  /** This node is out of the cluster: the process may end. Called once. */
  readonly onOut: () => void
  readonly log: Logger
}
