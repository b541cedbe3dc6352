/** The cluster as this node sees it, for operator reports and for the autopilot. */

import { FndError } from '../../base/errors.ts'
import { groupByVersion } from './advice.ts'
import { type AutopilotSettings, type AutopilotView, isJoint } from './autopilot.ts'
import type { ClusterStatus, NodesReport } from './control.ts'
import { HealthTracker } from './health.ts'
import type { MembersDeps } from './ports.ts'
import { lagOf, nodeReports, type ReportFacts, statusOf } from './report.ts'

type ClusterViewDeps = Pick<
  MembersDeps,
  'nodeId' | 'name' | 'clusterId' | 'raft' | 'rows' | 'peers' | 'files' | 'config' | 'clock'
>

const lagMax = 1000

export class ClusterView {
  readonly #deps: ClusterViewDeps
  readonly #settings: AutopilotSettings
  readonly #healthyWithinMs: number
  readonly #health: HealthTracker
  #isLeader = false
  #mixedSinceMs: number | undefined

  constructor(deps: ClusterViewDeps) {
    const { votersMax, voterDeadAfterMs, electionTimeoutMs } = deps.config
    this.#deps = deps
    this.#settings = {
      votersMax,
      voterDeadAfterMs,
      stableForMs: Math.min(4 * electionTimeoutMs, voterDeadAfterMs / 2),
      lagMax,
    }
    this.#healthyWithinMs = Math.min(2 * electionTimeoutMs, voterDeadAfterMs / 2)
    this.#health = new HealthTracker(this.#healthyWithinMs)
  }

  /** As of the last `sampleHealth`. */
  get isLeader(): boolean {
    return this.#isLeader
  }

  /** Samples the health of the peers. Must be called regularly. */
  sampleHealth(): void {
    const { raft, rows, peers, nodeId, clock } = this.#deps
    const isLeader = raft.status().role === 'leader'
    if (isLeader && !this.#isLeader) this.#health.restart(clock.monotonicMs())
    this.#isLeader = isLeader
    const isMixed = groupByVersion(rows.nodes()).size > 1
    this.#mixedSinceMs = isMixed ? (this.#mixedSinceMs ?? clock.monotonicMs()) : undefined
    // A node that can send to this one but not receive from it can neither follow nor vote.
    const connected = peers.states().filter(({ isConnected }) => isConnected)
    const states = new Map(connected.map(peer => [peer.id, peer.lastReceivedMs]))
    const others = rows.nodes().filter(row => row.id !== nodeId)
    this.#health.sample(new Map(others.map(({ id }) => [id, states.get(id)])), clock.monotonicMs())
  }

  view(): AutopilotView {
    const { raft, rows, files, nodeId, clock } = this.#deps
    const core = raft.status()
    const nowMs = clock.monotonicMs()
    const ids = rows.nodes().map(row => row.id)
    return {
      leaderId: nodeId,
      rows: rows.nodes(),
      confState: core.confState,
      // The core itself refuses a second change while one is logged but not applied.
      isBusy: core.transferee !== 0 || isJoint(core.confState),
      health: new Map(ids.map(id => [id, this.#health.healthOf(id, lagOf(id, core), nowMs)])),
      filesMissing: new Map(ids.map(id => [id, files.missingOn(id) ?? 0])),
      commandVersion: rows.commandVersion,
      settings: this.#settings,
    }
  }

  status(): ClusterStatus {
    return statusOf(this.#facts())
  }

  nodes(): NodesReport {
    const facts = this.#facts()
    const { lead } = facts.core
    const leaderId = lead === 0 ? undefined : lead
    const { files } = this.#deps
    const nodes = nodeReports(facts).map(node => ({
      ...node,
      filesMissing: files.missingOn(node.id),
    }))
    return { seenBy: facts.selfId, leaderId, nodes }
  }

  /** The error for a request that needs a leader: `no-quorum` or `no-leader`, with the reason. */
  whyLeaderless(): FndError {
    const { health, warnings } = this.status()
    const code = health === 'no-quorum' ? 'no-quorum' : 'no-leader'
    const detail = warnings.find(warning => warning.code === code)?.message
    return new FndError(code, detail === undefined ? {} : { detail })
  }

  #facts(): ReportFacts {
    const { nodeId, name, clusterId, raft, rows, peers, clock } = this.#deps
    const nowMs = clock.monotonicMs()
    return {
      selfId: nodeId,
      selfName: name,
      clusterId,
      core: raft.status(),
      rows: rows.nodes(),
      peers: peers.states(),
      nowMs,
      waitedMs: id => this.#health.healthOf(id, 0, nowMs).silentMs,
      healthyWithinMs: this.#healthyWithinMs,
      lagMax,
      votersMax: this.#settings.votersMax,
      mixedForMs: nowMs - (this.#mixedSinceMs ?? nowMs),
      commandVersion: rows.commandVersion,
    }
  }
}
