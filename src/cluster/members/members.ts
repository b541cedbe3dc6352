/**
 * Membership operations for operators. Queries are answered from this node's view or by the leader;
 * requested changes are written into a node's row, and a timer acts on the rows.
 */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Node } from '../../store/state/objects.ts'
import type { PeerHandlers } from '../link/types.ts'
import { ClusterCall } from './cluster-call.ts'
import { ClusterView } from './cluster-view.ts'
import type {
  ClusterControl,
  ClusterStatus,
  JoinToken,
  NodesReport,
  PendingJoin,
} from './control.ts'
import { Departure } from './departure.ts'
import type { MembersParts } from './ports.ts'
import { Reconfigurer } from './reconfigurer.ts'

const lookEveryMs = 250
/** How long the leader is waited for where this node can answer too. */
const reportTimeoutMs = 1000

export class Members implements ClusterControl, AsyncDisposable {
  readonly #parts: MembersParts
  readonly #cluster: ClusterView
  readonly #reconfigurer: Reconfigurer
  readonly #clusterCall: ClusterCall
  readonly #departure: Departure
  readonly #timer: ReturnType<typeof setInterval>

  constructor(parts: MembersParts) {
    this.#parts = parts
    this.#cluster = new ClusterView(parts)
    this.#reconfigurer = new Reconfigurer(parts, this.#cluster)
    this.#clusterCall = new ClusterCall(parts, this.#cluster, this.#reconfigurer)
    this.#departure = new Departure(parts, this.#clusterCall)
    this.#timer = setInterval(() => this.#look(), lookEveryMs)
    this.#look()
  }

  #look(): void {
    const { rows, nodeId } = this.#parts
    this.#cluster.look()
    const own = rows.nodes().find(row => row.id === nodeId)
    if (own?.state === 'leaving') this.#departure.begin()
    if (this.#cluster.isLeader) this.#reconfigurer.look()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    clearInterval(this.#timer)
    this.#departure.stop()
    await this.#reconfigurer.settled()
  }

  /** To be served on the peer port. */
  get calls(): PeerHandlers['calls'] {
    return this.#clusterCall.handlers
  }

  async status(): Promise<ClusterStatus> {
    return this.#cluster.status()
  }

  /** The error for a request that needs a leader: `no-quorum` or `no-leader`, with the reason. */
  whyLeaderless(): FndError {
    return this.#cluster.whyLeaderless()
  }

  async nodes(): Promise<NodesReport> {
    const { lead } = this.#parts.raft.status()
    if (lead !== 0 && lead !== this.#parts.nodeId) {
      try {
        const head = await this.#clusterCall.ask(lead, { op: 'nodes' }, reportTimeoutMs)
        return head as NodesReport
      } catch (error) {
        // Without the leader, this node's own view is better than no answer.
        if (!(error instanceof FndError)) throw error
      }
    }
    return this.#cluster.nodes()
  }

  async remove(id: NodeId, isForced: boolean): Promise<void> {
    const row = this.#mustFind(id)
    if (id === this.#parts.nodeId) return this.leave()
    if (!this.#hasOther(id)) throw new FndError('last-node')
    if (!isForced && !this.#isHeard(id)) {
      throw new FndError('node-unreachable', {
        detail:
          `${row.name} does not answer, so it cannot end its calls; if it is lost for good, ` +
          'remove it by force. To come back it then needs an empty data directory',
      })
    }
    await this.#parts.rows.setState(id, 'leaving')
  }

  async drain(id: NodeId): Promise<void> {
    const { state } = this.#mustFind(id)
    if (state === 'draining') return
    if (state !== 'active') throw new FndError('node-draining')
    await this.#parts.rows.setState(id, 'draining')
  }

  async undrain(id: NodeId): Promise<void> {
    const { state } = this.#mustFind(id)
    if (state === 'active') return
    if (state !== 'draining') throw new FndError('node-draining')
    await this.#parts.rows.setState(id, 'active')
  }

  async promote(id: NodeId): Promise<void> {
    await this.#clusterCall.askLeader({ op: 'promote', id })
  }

  async demote(id: NodeId): Promise<void> {
    await this.#clusterCall.askLeader({ op: 'demote', id })
  }

  async transfer(to: NodeId | undefined): Promise<NodeId> {
    return (await this.#clusterCall.askLeader(
      to === undefined ? { op: 'transfer' } : { op: 'transfer', to },
    )) as NodeId
  }

  async pending(): Promise<readonly PendingJoin[]> {
    return (await this.#clusterCall.askLeader({ op: 'pending' })) as PendingJoin[]
  }

  async approve(fingerprint: string): Promise<NodeId> {
    return (await this.#clusterCall.askLeader({ op: 'approve', fingerprint })) as NodeId
  }

  async mintToken(lifeMs: number): Promise<JoinToken> {
    return this.#parts.joins.mint(lifeMs)
  }

  /** Drains first, so that calls end and a successor is promoted while this node still votes. */
  async leave(): Promise<void> {
    const { nodeId, rows } = this.#parts
    if (!this.#hasOther(nodeId)) throw new FndError('last-node')
    if (this.#mustFind(nodeId).state === 'active') await rows.setState(nodeId, 'draining')
    this.#departure.begin()
  }

  /** Whether this node was asked to leave, and is about to. */
  get isDeparting(): boolean {
    return this.#departure.hasBegun
  }

  /**
   * A peer refused this node as a non-member. Returns true if it was leaving; otherwise it was
   * removed without noticing, and must stop.
   */
  turnedAway(): boolean {
    this.#departure.turnedAway()
    return this.#departure.hasBegun
  }

  #mustFind(id: NodeId): Node {
    const row = this.#parts.rows.nodes().find(one => one.id === id)
    if (row === undefined) throw new FndError('node-not-found')
    return row
  }

  #hasOther(id: NodeId): boolean {
    const isStaying = (row: Node) => row.state === 'active' || row.state === 'draining'
    return this.#parts.rows.nodes().some(row => row.id !== id && isStaying(row))
  }

  #isHeard(id: NodeId): boolean {
    const report = this.#cluster.nodes().nodes.find(node => node.id === id)
    return report?.health === 'up' || report?.health === 'slow'
  }
}
