/** The cluster's interface to the API and the command line. `members.ts` implements it. */

import * as is from '../../base/shape.ts'
import type { NodeState } from '../../model/objects.ts'
import type { Warning } from '../../model/warnings/health.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { Audit } from '../../store/state/kinds/access/audit.ts'
import { openEnum } from '../link/formats.ts'

/** `none`: not in the configuration, yet or any more. */
export type NodeRole = 'leader' | 'voter' | 'learner' | 'none'

/** `unknown`: there has been no contact yet, but it is too early to call the node down. */
export type NodeHealthStatus = 'up' | 'slow' | 'down' | 'unknown'

/** Sent between nodes as JSON, so the field names are wire format. */
export type NodeReport = is.Infer<typeof isNodeReport>
const isNodeReport = is.object({
  id: is.count,
  uuid: is.text,
  name: is.text,
  role: openEnum<NodeRole>(),
  state: openEnum<NodeState>(),
  /** `slow`: reachable, but too far behind to become a voter. */
  health: openEnum<NodeHealthStatus>(),
  peerAddress: is.text,
  apiUrl: is.text,
  version: is.text,
  commandVersion: is.count,
  joinedMs: is.number,
  /** Entries behind the commit index. Only the leader knows it for other nodes. */
  lag: is.optional(is.number),
  rttMs: is.optional(is.number),
  /** Time since the reporting node last received anything from it; undefined if it never has. */
  silentMs: is.optional(is.number),
  /** Why there is no connection, where that is known. */
  problem: is.optional(is.text),
  /** The node's wall clock minus that of the reporting node. */
  skewMs: is.optional(is.number),
  /** Bundles and bodies that it lacks; only the leader knows. */
  filesMissing: is.optional(is.number),
})

export type NodesReport = is.Infer<typeof isNodesReport>
export const isNodesReport = is.object({
  /** The reporting node: the leader, or the receiving node if no leader responds. */
  seenBy: is.count,
  leaderId: is.optional(is.count),
  /** Sorted by id. */
  nodes: is.array(isNodeReport),
})

/** `healthy`; `degraded`: it works, with warnings; `no-quorum`: nothing can be changed. */
export type ClusterHealth = 'healthy' | 'degraded' | 'no-quorum'

export interface ClusterStatus {
  readonly health: ClusterHealth
  readonly clusterId: string
  readonly nodeId: NodeId
  readonly name: string
  readonly role: NodeRole
  readonly state: NodeState
  readonly term: number
  readonly leaderId: NodeId | undefined
  readonly leaderName: string | undefined
  /** In a joint configuration, the voters of both halves. */
  readonly voters: readonly NodeId[]
  readonly learners: readonly NodeId[]
  readonly isJoint: boolean
  readonly votersAlive: number
  /** Voters that must be alive for a change. */
  readonly quorum: number
  readonly commitIndex: number
  readonly appliedIndex: number
  readonly lastIndex: number
  readonly commandVersion: number
  readonly warnings: readonly Warning[]
}

/** A node that requested to join without a token. Its strings are untrusted. */
export type PendingJoin = is.Infer<typeof isPendingJoin>
export const isPendingJoin = is.object({
  /** Fingerprint of the node's key, which it prints too, for an operator to compare. */
  fingerprint: is.text,
  name: is.text,
  /** The peer address that it advertises. */
  address: is.text,
  /** Where it connects from. */
  remoteAddress: is.text,
  apiUrl: is.text,
  version: is.text,
  sinceMs: is.number,
})

export interface JoinToken {
  readonly token: string
  readonly expiresMs: number
  /** The `host:port` to pass to `--join` on the new node. */
  readonly address: string
}

/** All methods reject with `FndError`. Those that need the leader are forwarded to it. */
export interface ClusterControl {
  /** This node's own view, so that it works without a quorum. */
  status(): Promise<ClusterStatus>
  nodes(): Promise<NodesReport>
  /**
   * Removes a node permanently. An unreachable node is refused unless `isForced`. Resolves with the
   * code and calls that are lost because no reachable node has their files.
   */
  remove(id: NodeId, isForced: boolean, audit?: Audit): Promise<readonly string[]>
  /** The node accepts no new calls, and is demoted to learner if possible. */
  drain(id: NodeId, audit?: Audit): Promise<void>
  undrain(id: NodeId, audit?: Audit): Promise<void>
  promote(id: NodeId): Promise<void>
  demote(id: NodeId): Promise<void>
  /** Resolves with the new leader. Without `to`, picks the most up-to-date voter. */
  transfer(to: NodeId | undefined): Promise<NodeId>
  pending(): Promise<readonly PendingJoin[]>
  /** Admits a pending node, and resolves with its id. */
  approve(fingerprint: string): Promise<NodeId>
  mintToken(ttlMs: number): Promise<JoinToken>
  /** Resolves once this node has started to leave; the process exits when it is removed. */
  leave(audit?: Audit): Promise<void>
}
