/** Builds the API's node and status reports from the state of this node and its peers. Pure. */

import type { Node } from '../../model/objects.ts'
import type { ConfState, CoreStatus, NodeId } from '../../raft/core/types.ts'
import type { PeerState } from '../link/types.ts'
import { advise } from './advice.ts'
import type { ClusterStatus, NodeHealthStatus, NodeReport, NodeRole } from './control.ts'

/** A peer, and why there is no connection to it, where that is known. */
export type ObservedPeer = PeerState & {
  readonly problem?: string | undefined
  /** The first node of a different cluster responds at its address. */
  readonly mayBeWiped?: boolean
}

export interface ReportFacts {
  readonly selfId: NodeId
  readonly selfName: string
  readonly clusterId: string
  readonly core: CoreStatus
  readonly rows: readonly Node[]
  readonly peers: readonly ObservedPeer[]
  /** On the clock of `PeerState.lastReceivedMs`. */
  readonly nowMs: number
  /** Time without contact since the node was first expected. */
  readonly waitedMs: (id: NodeId) => number
  readonly healthyWithinMs: number
  readonly lagMax: number
  readonly votersMax: number
  readonly commandVersion: number
  readonly mixedForMs?: number
}

export function roleOf(id: NodeId, { confState: conf, lead }: CoreStatus): NodeRole {
  if (id === lead) return 'leader'
  if (conf.voters.includes(id) || conf.votersOutgoing.includes(id)) return 'voter'
  return conf.learners.includes(id) || conf.learnersNext.includes(id) ? 'learner' : 'none'
}

/**
 * Returns Infinity if the lag is unknown. A node that still needs a snapshot may lack few entries
 * but much state, so it counts as infinitely far behind until it has acknowledged entries, and is
 * not promoted.
 */
export function lagOf(id: NodeId, core: CoreStatus): number {
  if (id === core.id) return 0
  const progress = core.progress.get(id)
  if (progress === undefined || progress.state === 'snapshot' || progress.match === 0) {
    return Number.POSITIVE_INFINITY
  }
  return Math.max(0, core.commit - progress.match)
}

export function nodeReports(facts: ReportFacts): NodeReport[] {
  const { rows, core, peers, selfId } = facts
  return [...rows]
    .sort((a, b) => a.id - b.id)
    .map(({ state, ...row }) => {
      const isSelf = row.id === selfId
      const peer = peers.find(one => one.id === row.id)
      const lag = lagOf(row.id, core)
      return {
        ...row,
        role: roleOf(row.id, core),
        state,
        health: isSelf ? 'up' : healthStatusOf(facts, row.id, peer, lag),
        lag: Number.isFinite(lag) ? lag : undefined,
        rttMs: peer?.rttMs,
        silentMs: isSelf ? 0 : timeSinceContact(facts, peer),
        problem: peer?.isConnected === true ? undefined : peer?.problem,
        skewMs: peer?.skewMs,
      }
    })
}

/** Two followers exchange only pings, about one a second. */
const connectedIdleMsMax = 3000

function healthStatusOf(
  facts: ReportFacts,
  id: NodeId,
  peer: ObservedPeer | undefined,
  lag: number,
): NodeHealthStatus {
  // The peer's messages may still arrive if only one direction is blocked.
  if (peer?.isConnected === false && peer.problem !== undefined) return 'down'
  const idleMsMax = Math.max(
    facts.healthyWithinMs,
    peer?.isConnected === true ? connectedIdleMsMax : 0,
  )
  const silentMs = timeSinceContact(facts, peer)
  if (silentMs === undefined) return facts.waitedMs(id) > idleMsMax ? 'down' : 'unknown'
  if (silentMs > idleMsMax) return 'down'
  return Number.isFinite(lag) && lag > facts.lagMax ? 'slow' : 'up'
}

function timeSinceContact(facts: ReportFacts, peer: PeerState | undefined): number | undefined {
  return peer?.lastReceivedMs === undefined
    ? undefined
    : Math.max(0, facts.nowMs - peer.lastReceivedMs)
}

function votersOf({ voters, votersOutgoing }: ConfState): NodeId[] {
  return [...new Set([...voters, ...votersOutgoing])].sort((a, b) => a - b)
}

export function statusOf(facts: ReportFacts): ClusterStatus {
  const { core, rows, selfId } = facts
  const { confState: conf } = core
  const nodes = nodeReports(facts)
  const leader = core.lead === 0 ? undefined : core.lead
  const advice = advise({
    selfId,
    leaderId: leader,
    voters: conf.voters,
    votersOutgoing: conf.votersOutgoing,
    nodes,
    votersMax: facts.votersMax,
    mixedForMs: facts.mixedForMs ?? 0,
    backlog: core.commit - core.applied,
    maybeWiped: facts.peers.filter(peer => peer.mayBeWiped).map(({ id }) => id),
  })
  return {
    health: advice.health,
    clusterId: facts.clusterId,
    nodeId: selfId,
    name: facts.selfName,
    role: roleOf(selfId, core),
    state: rows.find(row => row.id === selfId)?.state ?? 'active',
    term: core.term,
    leaderId: leader,
    leaderName: rows.find(row => row.id === leader)?.name,
    voters: votersOf(conf),
    learners: conf.learners,
    isJoint: conf.votersOutgoing.length > 0,
    votersAlive: advice.votersAlive,
    quorum: advice.quorum,
    commitIndex: core.commit,
    appliedIndex: core.applied,
    lastIndex: core.lastIndex,
    commandVersion: facts.commandVersion,
    warnings: advice.warnings,
  }
}
