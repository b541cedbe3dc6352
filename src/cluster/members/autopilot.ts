/**
 * Decides on the leader which nodes vote. Rows hold the desired state and Raft's configuration the
 * actual one; one change at a time closes the gap.
 *
 * The target number of voters is the largest odd number within `votersMax` and the eligible nodes,
 * since an even number tolerates no more failures. Candidates rank in this order: live voters (the
 * leader first), caught-up learners, draining voters, dead or replaced voters. So a learner
 * replaces a dead or draining voter but never a live one, and no change is reverted.
 *
 * A voter is removed only if:
 * 1. a majority of both the old and the new voters is healthy, or the change would not commit, or
 *    be the last to do so;
 * 2. the live voters remain a majority of the live, eligible nodes that do not drain. Two voters
 *    are not reduced to one, as an acknowledged change would then be on a single disk;
 * 3. for a dead voter without a successor, three live voters remain. This rule does not apply when
 *    an operator removes the node.
 *
 * If the target breaks a rule, the next larger number is tried, up to the current one. If none
 * works the configuration stays, and `advice.ts` says why. A planned change is proposed only when
 * every file is on a majority of the next voters (`files/gate.ts`).
 */

import type { Node } from '../../model/objects.ts'
import type { ConfChange, ConfState, NodeId, SingleChange } from '../../raft/core/types.ts'
import { versionToRaise } from './upgrade.ts'

export interface AutopilotSettings {
  /** 1, 3, 5 or 7. */
  readonly votersMax: number
  /** A voter that is unreachable for this long counts as dead. */
  readonly voterDeadAfterMs: number
  /** How long a learner must be continuously healthy before it is promoted. */
  readonly stableForMs: number
  /** Entries by which a learner may be behind and still be caught up. */
  readonly lagMax: number
}

export interface NodeHealth {
  /** Time since the last contact, or since the node was first expected; Infinity if unknown. */
  readonly silentMs: number
  /** How long it has been continuously healthy; undefined while it is unhealthy. */
  readonly healthyForMs: number | undefined
  /** Entries that the leader has committed and this node does not have; Infinity if not known. */
  readonly lag: number
}

/** The leader's view of the cluster. The leader itself counts as healthy. */
export interface AutopilotView {
  readonly leaderId: NodeId
  readonly rows: readonly Node[]
  /** The applied configuration. */
  readonly confState: ConfState
  /** A configuration change is logged but not applied, or a leadership transfer is running. */
  readonly isBusy: boolean
  /** Nodes without an entry count as unreachable. */
  readonly health: ReadonlyMap<NodeId, NodeHealth>
  /** How many bundles and bodies each node lacks. Learners that lack fewer are promoted first. */
  readonly filesMissing?: ReadonlyMap<NodeId, number>
  /** The change of voters, or the removal, waits for files to be copied. Other steps go on. */
  readonly isWaitingForFiles?: boolean
  /** The version of commands that the cluster uses. */
  readonly commandVersion: number
  readonly settings: AutopilotSettings
}

export type Action =
  | { readonly type: 'change'; readonly change: ConfChange; readonly reason: string }
  | { readonly type: 'transfer'; readonly to: NodeId; readonly reason: string }
  | { readonly type: 'remove-row'; readonly id: NodeId; readonly reason: string }
  | { readonly type: 'raise-version'; readonly version: number; readonly reason: string }

export type PlanRefusal =
  | 'cluster-busy'
  | 'node-not-found'
  | 'node-is-voter'
  | 'node-is-learner'
  | 'node-is-leader'
  | 'node-unreachable'
  | 'node-behind'
  | 'node-draining'
  | 'voters-even'
  | 'no-successor'
  | 'no-quorum'

export type PlannedChange =
  | { readonly ok: true; readonly change: ConfChange }
  | { readonly ok: false; readonly refusal: PlanRefusal }

/** Whether the cluster is between two voter sets (joint consensus). */
export function isJoint({ votersOutgoing }: ConfState): boolean {
  return votersOutgoing.length > 0
}

export function majority(count: number): number {
  return Math.floor(count / 2) + 1
}

const neverSeen: NodeHealth = {
  silentMs: Number.POSITIVE_INFINITY,
  healthyForMs: undefined,
  lag: Number.POSITIVE_INFINITY,
}

/** The view, and facts derived from it. */
class Topology {
  readonly view: AutopilotView
  readonly voters: readonly NodeId[]
  readonly learners: readonly NodeId[]
  readonly #rows: ReadonlyMap<NodeId, Node>

  constructor(view: AutopilotView) {
    this.view = view
    this.voters = view.confState.voters
    this.learners = view.confState.learners
    this.#rows = new Map(view.rows.map(row => [row.id, row]))
  }

  row(id: NodeId): Node | undefined {
    return this.#rows.get(id)
  }

  health(id: NodeId): NodeHealth {
    return this.view.health.get(id) ?? neverSeen
  }

  isHealthy(id: NodeId): boolean {
    return id === this.view.leaderId || this.health(id).healthyForMs !== undefined
  }

  isDead(id: NodeId): boolean {
    const { leaderId, settings } = this.view
    return id !== leaderId && this.health(id).silentMs >= settings.voterDeadAfterMs
  }

  isCaughtUp(id: NodeId): boolean {
    return id === this.view.leaderId || this.health(id).lag <= this.view.settings.lagMax
  }

  isStable(id: NodeId): boolean {
    return (this.health(id).healthyForMs ?? -1) >= this.view.settings.stableForMs
  }

  isActive(id: NodeId): boolean {
    return this.row(id)?.state === 'active'
  }

  /** Whether the node is removed even without a successor. A node without a row was removed. */
  isDeparting(id: NodeId): boolean {
    const state = this.row(id)?.state
    return state === undefined || state === 'leaving'
  }

  /** Learners that may be voters in the next configuration, the most complete first. */
  get candidates(): NodeId[] {
    const missing = (id: NodeId) => this.view.filesMissing?.get(id) ?? 0
    return this.learners
      .filter(id => this.isActive(id) && this.isStable(id) && this.isCaughtUp(id))
      .sort((a, b) => missing(a) - missing(b) || this.health(a).lag - this.health(b).lag || a - b)
  }

  hasQuorum(voters: readonly NodeId[]): boolean {
    return voters.filter(id => this.isHealthy(id)).length >= majority(voters.length)
  }
}

/** Returns the next step; undefined if nothing needs to change, or nothing can change now. */
export function plan(view: AutopilotView): Action | undefined {
  const topology = new Topology(view)
  if (view.isBusy || isJoint(view.confState) || !topology.hasQuorum(topology.voters))
    return undefined
  return (
    planTransfer(topology) ??
    planLearner(topology) ??
    (view.isWaitingForFiles ? undefined : (planVoterSet(topology) ?? planRemoval(topology))) ??
    planRows(topology) ??
    planVersion(topology)
  )
}

/** A departing or draining leader transfers first: that takes a round trip, not an election. */
function planTransfer(topology: Topology): Action | undefined {
  const { leaderId } = topology.view
  if (topology.isActive(leaderId)) return undefined
  const to = successor(topology)
  if (to === undefined) return undefined
  return { type: 'transfer', to, reason: `leader ${leaderId} ${describeState(topology, leaderId)}` }
}

function successor(topology: Topology): NodeId | undefined {
  return successors(topology.view).find(id => topology.isCaughtUp(id))
}

/** Candidates for leadership, the most up to date first. */
export function successors(view: AutopilotView): NodeId[] {
  const topology = new Topology(view)
  return topology.voters
    .filter(id => id !== view.leaderId && topology.isActive(id) && topology.isHealthy(id))
    .sort((a, b) => topology.health(a).lag - topology.health(b).lag || a - b)
}

/** Adds joined nodes as learners. A learner affects no quorum, so it need not be alive. */
function planLearner(topology: Topology): Action | undefined {
  const { rows, confState } = topology.view
  const members = new Set([...confState.voters, ...confState.learners])
  const missing = rows
    .filter(({ id, state }) => !members.has(id) && (state === 'active' || state === 'draining'))
    .map(({ id }) => id)
    .sort((a, b) => a - b)[0]
  if (missing === undefined) return undefined
  return changeAction([{ type: 'add-learner', nodeId: missing }], `node ${missing} joined`)
}

function planVoterSet(topology: Topology): Action | undefined {
  const next = targetVoters(topology)
  if (next === undefined) return undefined
  const changes = changesTo(topology, next)
  if (changes.length === 0) return undefined
  return changeAction(
    changes,
    `changing voters from ${topology.voters.join(', ')} to ${next.join(', ')}`,
  )
}

/** Candidates for the voter set, best first: see the top of this file. */
function rankCandidates(topology: Topology): { order: NodeId[]; living: number } {
  const { leaderId } = topology.view
  const staying = topology.voters.filter(id => !topology.isDeparting(id))
  const isLost = (id: NodeId) => topology.isDead(id) || topology.row(id)?.state === 'replaced'
  const rank = (id: NodeId) => (id === leaderId ? 0 : topology.isHealthy(id) ? 1 : 2)
  const ranked = [...staying].sort((a, b) => rank(a) - rank(b) || a - b)
  const kept = ranked.filter(id => topology.isActive(id) && !isLost(id))
  const draining = ranked.filter(id => topology.row(id)?.state === 'draining' && !isLost(id))
  const lost = ranked.filter(isLost)
  const { candidates } = topology
  return {
    order: [...kept, ...candidates, ...draining, ...lost],
    living: kept.length + candidates.length,
  }
}

function targetVoters(topology: Topology): readonly NodeId[] | undefined {
  const { votersMax } = topology.view.settings
  const { order, living: aliveCount } = rankCandidates(topology)
  if (order.length === 0) return undefined
  const most = Math.min(order.length, votersMax)
  const wanted = most % 2 === 0 ? most - 1 : most
  const largest = Math.min(order.length, Math.max(wanted, topology.voters.length))
  for (let size = wanted; size <= largest; size++) {
    const next = withLeader(topology, order.slice(0, size))
    // A departing leader may be one voter too many; nobody is demoted to reach an even number.
    const isNeedlessDemotion = next.length % 2 === 0 && isVoterDropped(topology, next)
    if (!isNeedlessDemotion && isAllowed(topology, next, aliveCount)) {
      return next.length < topology.voters.length && isCandidateNear(topology) ? undefined : next
    }
  }
  return undefined
}

/** Whether `next` drops a live voter that is not leaving. */
function isVoterDropped(topology: Topology, next: readonly NodeId[]): boolean {
  return topology.voters.some(
    id => !next.includes(id) && topology.isActive(id) && !topology.isDead(id),
  )
}

/** Whether a learner will be stable soon, which is worth waiting for before the set shrinks. */
function isCandidateNear(topology: Topology): boolean {
  return topology.learners.some(
    id =>
      topology.isActive(id) &&
      topology.isHealthy(id) &&
      topology.isCaughtUp(id) &&
      !topology.isStable(id),
  )
}

/** Keeps the leader in the voter set until leadership can be transferred to another voter. */
function withLeader(topology: Topology, next: readonly NodeId[]): readonly NodeId[] {
  const { leaderId } = topology.view
  return next.includes(leaderId) || !topology.voters.includes(leaderId) ? next : [...next, leaderId]
}

function isAllowed(topology: Topology, next: readonly NodeId[], aliveCount: number): boolean {
  if (!topology.hasQuorum(next)) return false
  const aliveNext = next.filter(id => !topology.isDead(id)).length
  const least = majority(Math.min(aliveCount, topology.view.settings.votersMax))
  if (next.length < topology.voters.length && aliveNext < least) return false
  const gained = next.filter(id => !topology.voters.includes(id)).length
  const lost = topology.voters.filter(
    id => !next.includes(id) && !topology.isDeparting(id) && !topology.isHealthy(id),
  )
  return lost.length <= gained || aliveNext >= 3
}

/** The changes that make `next` the voters. A dropped voter that stays becomes a learner. */
function changesTo(topology: Topology, next: readonly NodeId[]): SingleChange[] {
  const added = next
    .filter(id => !topology.voters.includes(id))
    .map(nodeId => ({ type: 'add-voter', nodeId }) as const)
  const dropped = topology.voters
    .filter(id => !next.includes(id))
    .map(nodeId => {
      const state = topology.row(nodeId)?.state
      const stays = state === 'active' || state === 'draining'
      return { type: stays ? 'add-learner' : 'remove', nodeId } as const
    })
  return [...added, ...dropped].sort((a, b) => a.nodeId - b.nodeId)
}

function planRemoval(topology: Topology): Action | undefined {
  const id = topology.learners.find(one => {
    return topology.isDeparting(one) || topology.row(one)?.state === 'replaced'
  })
  if (id === undefined) return undefined
  return changeAction([{ type: 'remove', nodeId: id }], `node ${id} ${describeState(topology, id)}`)
}

function planRows(topology: Topology): Action | undefined {
  const members = new Set([...topology.voters, ...topology.learners])
  const row = topology.view.rows.find(
    ({ id, state }) => !members.has(id) && (state === 'leaving' || state === 'replaced'),
  )
  if (row === undefined) return undefined
  return { type: 'remove-row', id: row.id, reason: `node ${row.id} has left the configuration` }
}

function planVersion(topology: Topology): Action | undefined {
  const { rows, commandVersion, confState } = topology.view
  const version = versionToRaise({ clusterVersion: commandVersion, conf: confState, nodes: rows })
  if (version === undefined) return undefined
  return {
    type: 'raise-version',
    version,
    reason: `every node supports command version ${version}`,
  }
}

/** Plans `fnd nodes promote`. The lowest-ranked voter other than the leader is demoted. */
export function planPromotion(view: AutopilotView, id: NodeId): PlannedChange {
  const topology = new Topology(view)
  if (view.isBusy || isJoint(view.confState)) return refuse('cluster-busy')
  if (topology.row(id) === undefined) return refuse('node-not-found')
  if (topology.voters.includes(id)) return refuse('node-is-voter')
  if (!topology.isActive(id)) return refuse('node-draining')
  if (!topology.learners.includes(id) || !topology.isHealthy(id)) return refuse('node-unreachable')
  if (!topology.isCaughtUp(id)) return refuse('node-behind')
  const { order } = rankCandidates(topology)
  const hasVacancy =
    topology.voters.length % 2 === 0 && topology.voters.length < view.settings.votersMax
  const departing = topology.voters.find(one => one !== view.leaderId && !order.includes(one))
  const demoted = departing ?? lowestRankedVoter(topology, order)
  if (demoted === undefined && !hasVacancy) return refuse('voters-even')
  const rest = hasVacancy ? topology.voters : topology.voters.filter(one => one !== demoted)
  return planVoterSwap(topology, [...rest, id])
}

function lowestRankedVoter(topology: Topology, order: readonly NodeId[]): NodeId | undefined {
  return [...order]
    .reverse()
    .find(id => topology.voters.includes(id) && id !== topology.view.leaderId)
}

/** Plans `fnd nodes demote`. A learner is promoted instead, except from two voters to one. */
export function planDemotion(view: AutopilotView, id: NodeId): PlannedChange {
  const topology = new Topology(view)
  if (view.isBusy || isJoint(view.confState)) return refuse('cluster-busy')
  if (topology.row(id) === undefined) return refuse('node-not-found')
  if (!topology.voters.includes(id)) return refuse('node-is-learner')
  if (id === view.leaderId) return refuse('node-is-leader')
  const rest = topology.voters.filter(one => one !== id)
  const best = topology.candidates[0]
  if (best === undefined && rest.length % 2 === 0) return refuse('no-successor')
  return planVoterSwap(
    topology,
    rest.length % 2 === 1 || best === undefined ? rest : [...rest, best],
  )
}

function planVoterSwap(topology: Topology, next: readonly NodeId[]): PlannedChange {
  if (!topology.hasQuorum(next) || !topology.hasQuorum(topology.voters)) return refuse('no-quorum')
  return { ok: true, change: { transition: 'auto', changes: changesTo(topology, next) } }
}

function refuse(refusal: PlanRefusal): PlannedChange {
  return { ok: false, refusal }
}

function changeAction(changes: readonly SingleChange[], reason: string): Action {
  return { type: 'change', change: { transition: 'auto', changes }, reason }
}

function describeState(topology: Topology, id: NodeId): string {
  const words = {
    active: 'is active',
    draining: 'is draining',
    leaving: 'is leaving',
    replaced: 'was replaced',
  }
  const state = topology.row(id)?.state
  return state === undefined ? 'was removed' : words[state]
}
