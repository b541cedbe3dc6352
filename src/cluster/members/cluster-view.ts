/** The cluster as this node sees it: for reports to operators, and for the autopilot to plan by. */
import { FndError } from '../../errors.ts'
import { type AutopilotSettings, type AutopilotView, isJoint } from './autopilot.ts'
import type { ClusterStatus, NodesReport } from './control.ts'
import { HealthTracker } from './health.ts'
import type { MembersParts } from './ports.ts'
import { lagOf, nodeReports, type ReportFacts, statusOf } from './report.ts'

type ClusterViewParts = Pick<
  MembersParts,
  'nodeId' | 'name' | 'clusterId' | 'raft' | 'rows' | 'peers' | 'config' | 'monotonicMs'
>

const lagMax = 1000

export class ClusterView {
  readonly #parts: ClusterViewParts
  readonly #settings: AutopilotSettings
  readonly #healthyWithinMs: number
  readonly #book: HealthTracker
  #isLeader = false

  constructor(parts: ClusterViewParts) {
    const { votersMax, voterDeadAfterMs, electionTimeoutMs } = parts.config
    this.#parts = parts
    this.#settings = {
      votersMax,
      voterDeadAfterMs,
      stableForMs: Math.min(4 * electionTimeoutMs, voterDeadAfterMs / 2),
      lagMax,
    }
    this.#healthyWithinMs = Math.min(2 * electionTimeoutMs, voterDeadAfterMs / 2)
    this.#book = new HealthTracker(this.#healthyWithinMs)
  }

  /** As of the last `look`. */
  get isLeader(): boolean {
    return this.#isLeader
  }

  /** Samples the health of the peers. To be called regularly. */
  look(): void {
    const { raft, rows, peers, nodeId, monotonicMs } = this.#parts
    const isLeader = raft.status().role === 'leader'
    if (isLeader && !this.#isLeader) this.#book.restart(monotonicMs())
    this.#isLeader = isLeader
    // A node that is heard but cannot be sent to can neither follow nor vote.
    const heard = peers.states().filter(({ isConnected }) => isConnected)
    const states = new Map(heard.map(({ id, lastHeardMs }) => [id, lastHeardMs]))
    const others = rows.nodes().filter(row => row.id !== nodeId)
    this.#book.sample(new Map(others.map(({ id }) => [id, states.get(id)])), monotonicMs())
  }

  view(): AutopilotView {
    const { raft, rows, nodeId, monotonicMs } = this.#parts
    const core = raft.status()
    const nowMs = monotonicMs()
    const ids = rows.nodes().map(row => row.id)
    return {
      leaderId: nodeId,
      rows: rows.nodes(),
      confState: core.confState,
      // A change that is logged and not applied yet is the core's to see: it refuses a second one.
      isBusy: core.transferee !== 0 || isJoint(core.confState),
      health: new Map(ids.map(id => [id, this.#book.of(id, lagOf(id, core), nowMs)])),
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
    return { seenBy: facts.selfId, leaderId, nodes: nodeReports(facts) }
  }

  /** The error for a request that needs a leader: `no-quorum` or `no-leader`, with the reason. */
  whyLeaderless(): FndError {
    const { health, warnings } = this.status()
    const code = health === 'no-quorum' ? 'no-quorum' : 'no-leader'
    const detail = warnings.find(warning => warning.code === code)?.message
    return new FndError(code, detail === undefined ? {} : { detail })
  }

  #facts(): ReportFacts {
    const { nodeId, name, clusterId, raft, rows, peers, monotonicMs } = this.#parts
    const nowMs = monotonicMs()
    return {
      selfId: nodeId,
      selfName: name,
      clusterId,
      core: raft.status(),
      isStarved: raft.isStarved(),
      rows: rows.nodes(),
      peers: peers.states(),
      nowMs,
      waitedMs: id => this.#book.of(id, 0, nowMs).silentMs,
      healthyWithinMs: this.#healthyWithinMs,
      lagMax,
      votersMax: this.#settings.votersMax,
      commandVersion: rows.commandVersion,
    }
  }
}
