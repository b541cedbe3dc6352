/**
 * Membership operations for operators. Queries are served from this node's view or by the leader;
 * requested changes are written into a node's row, and a timer acts on the rows.
 */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import { PacedTimer } from '../../base/time/paced-timer.ts'
import type { Node } from '../../model/objects.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { Audit } from '../../store/state/kinds/access/audit.ts'
import type { Obstacle } from '../files/census.ts'
import { listText } from '../files/warnings.ts'
import type { PeerHandlers } from '../link/types.ts'
import { ClusterRpc } from './cluster-rpc.ts'
import { ClusterView } from './cluster-view.ts'
import type {
  ClusterControl,
  ClusterStatus,
  JoinToken,
  NodesReport,
  PendingJoin,
} from './control.ts'
import { Departure } from './departure.ts'
import type { MembersDeps } from './ports.ts'
import { Reconfigurer } from './reconfigurer.ts'

const pace = { busyMs: 250, restMs: 1000 }
/** Timeout for the leader's report, after which this node uses its own view. */
const reportTimeoutMs = 1000

export class Members implements ClusterControl, AsyncDisposable {
  readonly #deps: MembersDeps
  readonly #cluster: ClusterView
  readonly #reconfigurer: Reconfigurer
  readonly #rpc: ClusterRpc
  readonly #departure: Departure
  readonly #timer: PacedTimer

  constructor(deps: MembersDeps) {
    this.#deps = deps
    this.#cluster = new ClusterView(deps)
    this.#reconfigurer = new Reconfigurer(deps, this.#cluster)
    const depart = (): boolean => {
      // The leader may ask before this node has applied its own row.
      this.#departure.begin()
      return this.#departure.hasFinishedCalls
    }
    this.#rpc = new ClusterRpc({ ...deps, depart }, this.#cluster, this.#reconfigurer)
    this.#departure = new Departure(deps, this.#rpc)
    this.#timer = new PacedTimer(deps.clock, 'managing members', pace, () => this.#tick())
    this.wake()
    this.#tick()
  }

  /** Call it when the rows of nodes have changed. */
  wake(): void {
    this.#timer.wake()
  }

  /** Returns false for a single node that has nothing to change. */
  #tick(): boolean {
    const { rows, nodeId } = this.#deps
    const nodes = rows.nodes()
    this.#cluster.sampleHealth()
    if (nodes.find(row => row.id === nodeId)?.state === 'leaving') this.#departure.begin()
    const isSettled = this.#cluster.isLeader && !this.#reconfigurer.tick()
    return !isSettled || nodes.length > 1
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#timer[Symbol.dispose]()
    this.#departure.stop()
    await this.#reconfigurer.settled()
  }

  /** Handlers for the peer port. */
  get calls(): PeerHandlers['calls'] {
    return this.#rpc.handlers
  }

  /** On the leader: why the next membership change waits for files, if it does. */
  get obstacle(): Obstacle | undefined {
    return this.#reconfigurer.obstacle
  }

  async status(): Promise<ClusterStatus> {
    return this.#cluster.status()
  }

  /** The error for a request that needs a leader: `no-quorum` or `no-leader`, with the reason. */
  whyLeaderless(): FndError {
    return this.#cluster.whyLeaderless()
  }

  async nodes(): Promise<NodesReport> {
    const { lead } = this.#deps.raft.status()
    if (lead !== 0 && lead !== this.#deps.nodeId) {
      try {
        return await this.#rpc.send(lead, { op: 'nodes' }, reportTimeoutMs)
      } catch (error) {
        // Without the leader, this node's own view is better than an error.
        if (!(error instanceof FndError)) throw error
      }
    }
    return this.#cluster.nodes()
  }

  async remove(id: NodeId, isForced: boolean, audit?: Audit): Promise<readonly string[]> {
    const { nodeId, rows, files } = this.#deps
    const row = this.#requireNode(id)
    if (id === nodeId) return this.leave(audit).then(() => [])
    if (!this.#hasOtherMember(id)) throw new FndError('last-node')
    const isReachable = this.#isReachable(id)
    const volumes = this.#deps.volumes?.()
    if (volumes !== undefined && isReachable) {
      if (row.state === 'active') await rows.setState(id, 'draining')
      await volumes.evacuate(id).catch(isForced ? ignoreOperational : undefined)
    }
    const lost = [...(volumes?.lostWith(id) ?? []), ...(isReachable ? [] : await files.lost())]
    if (!isForced && !isReachable) {
      const loss =
        lost.length === 0
          ? 'The other nodes have all deployed code and queued calls'
          : `Removing it would lose what no other node has: ${listText(lost)}`
      throw new FndError('node-unreachable', {
        detail:
          `${row.name} (node ${id}) does not respond, so it cannot finish its calls. If it is ` +
          `permanently lost, run \`fnd nodes rm --force ${id}\`. ${loss}. To rejoin after that, ` +
          'the node needs an empty data directory',
      })
    }
    await rows.setState(id, 'leaving', audit)
    if (isForced) await this.#abandon(id)
    return lost
  }

  async #abandon(id: NodeId): Promise<void> {
    try {
      await this.#rpc.sendToLeader({ op: 'abandon', id })
    } catch (error) {
      // If the leader waits for files, `fnd status` says what to do.
      if (!(error instanceof FndError)) throw error
    }
  }

  async drain(id: NodeId, audit?: Audit): Promise<void> {
    const { state } = this.#requireNode(id)
    if (state === 'draining') return
    if (state !== 'active') throw new FndError('node-draining')
    await this.#deps.rows.setState(id, 'draining', audit)
  }

  async undrain(id: NodeId, audit?: Audit): Promise<void> {
    const { state } = this.#requireNode(id)
    if (state === 'active') return
    if (state !== 'draining') throw new FndError('node-draining')
    await this.#deps.rows.setState(id, 'active', audit)
  }

  async promote(id: NodeId): Promise<void> {
    await this.#rpc.sendToLeader({ op: 'promote', id })
  }

  async demote(id: NodeId): Promise<void> {
    await this.#rpc.sendToLeader({ op: 'demote', id })
  }

  async transfer(to: NodeId | undefined): Promise<NodeId> {
    return this.#rpc.sendToLeader({ op: 'transfer', to })
  }

  async pending(): Promise<readonly PendingJoin[]> {
    return this.#rpc.sendToLeader({ op: 'pending' })
  }

  async approve(fingerprint: string): Promise<NodeId> {
    return this.#rpc.sendToLeader({ op: 'approve', fingerprint })
  }

  async mintToken(ttlMs: number): Promise<JoinToken> {
    return this.#deps.joins.mint(ttlMs)
  }

  /** Drains first, so that calls finish and a successor is promoted while this node still votes. */
  async leave(audit?: Audit): Promise<void> {
    const { nodeId, rows } = this.#deps
    if (!this.#hasOtherMember(nodeId)) throw new FndError('last-node')
    const { state } = this.#requireNode(nodeId)
    // For a node that is already drained, the entry only carries the record.
    if (state === 'active' || (state === 'draining' && audit !== undefined)) {
      await rows.setState(nodeId, 'draining', audit)
    }
    await this.#deps.volumes?.()?.evacuate(nodeId)
    this.#departure.begin()
  }

  /** Whether this node is leaving the cluster. */
  get isDeparting(): boolean {
    return this.#departure.hasBegun
  }

  /**
   * A peer refused this node as a non-member. Returns true if it was leaving; otherwise it was
   * removed without noticing, and must stop.
   */
  onRejectedByPeer(): boolean {
    this.#departure.onRejectedByPeer()
    return this.#departure.hasBegun
  }

  #requireNode(id: NodeId): Node {
    const row = this.#deps.rows.nodes().find(one => one.id === id)
    if (row === undefined) throw new FndError('node-not-found')
    return row
  }

  #hasOtherMember(id: NodeId): boolean {
    const isStaying = (row: Node) => row.state === 'active' || row.state === 'draining'
    return this.#deps.rows.nodes().some(row => row.id !== id && isStaying(row))
  }

  #isReachable(id: NodeId): boolean {
    const report = this.#cluster.nodes().nodes.find(node => node.id === id)
    return report?.health === 'up' || report?.health === 'slow'
  }
}
