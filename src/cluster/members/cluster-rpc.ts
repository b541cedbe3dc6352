/**
 * The peer method `cluster`. It forwards operations that only the leader can perform, and queries
 * any node for its connected peers, its node rows and the progress of its departure.
 */
import { FndError } from '../../base/errors.ts'
import * as is from '../../base/shape.ts'
import type { NodeId } from '../../raft/core/types.ts'
import type { PeerHandlers } from '../link/types.ts'
import {
  type ClusterRequest,
  type ClusterResponse,
  callCluster,
  clusterMethod,
} from './cluster-method.ts'
import type { ClusterView } from './cluster-view.ts'
import type { NodeAddress } from './discovery.ts'
import type { MembersDeps } from './ports.ts'
import type { Reconfigurer } from './reconfigurer.ts'
import type { ObservedPeer } from './report.ts'

type ClusterRpcDeps = Pick<MembersDeps, 'nodeId' | 'raft' | 'rows' | 'peers' | 'joins'> & {
  /** Begins this node's departure, and returns whether it has finished its calls. */
  readonly depart: () => boolean
}

/** Timeout for requests that only the leader can handle. */
const leaderTimeoutMs = 5000

export class ClusterRpc {
  readonly #deps: ClusterRpcDeps
  readonly #cluster: ClusterView
  readonly #reconfigurer: Reconfigurer

  constructor(deps: ClusterRpcDeps, cluster: ClusterView, reconfigurer: Reconfigurer) {
    this.#deps = deps
    this.#cluster = cluster
    this.#reconfigurer = reconfigurer
  }

  /** Handlers for the peer port. */
  get handlers(): PeerHandlers['calls'] {
    return clusterMethod(is.unknown).serve(
      request => this.#handle(request),
      // A request of an unknown shape may be an operation of a later release.
      ({ head }) => new FndError('peer-method-unknown', { detail: `cluster: ${Object(head).op}` }),
    )
  }

  /** Sends a request to the leader, which may be this node. Rejects with `FndError`. */
  sendToLeader<Q extends ClusterRequest>(request: Q): Promise<ClusterResponse<Q>> {
    const { raft, nodeId } = this.#deps
    const { lead } = raft.status()
    if (lead === nodeId) return this.#handle(request) as Promise<ClusterResponse<Q>>
    if (lead === 0) return Promise.reject(this.#cluster.whyLeaderless())
    return this.send(lead, request, leaderTimeoutMs)
  }

  /** Sends a request to another node. Rejects with `FndError`. */
  send<Q extends ClusterRequest>(
    to: NodeId,
    request: Q,
    timeoutMs: number,
  ): Promise<ClusterResponse<Q>> {
    return callCluster(this.#deps.peers, to, request, timeoutMs)
  }

  /** Null says that the node was removed, upon which it exits. */
  #stateOf(id: NodeId): string | null {
    const { rows } = this.#deps
    // A node that has just joined lacks the rows of the members, too.
    if (id >= rows.nextNodeId()) throw new FndError('node-behind')
    return rows.nodes().find(row => row.id === id)?.state ?? null
  }

  async #handle(request: ClusterRequest): Promise<unknown> {
    const { joins, raft, nodeId, peers } = this.#deps
    if (request.op === 'nodes') return this.#cluster.nodes()
    if (request.op === 'addresses') return connectedAddresses(peers.states())
    if (request.op === 'depart') return this.#deps.depart()
    if (request.op === 'row') return this.#stateOf(request.id)
    if (raft.status().role !== 'leader') {
      throw new FndError('no-leader', { detail: `node ${nodeId} is no longer the leader` })
    }
    switch (request.op) {
      case 'pending':
        return joins.pending()
      case 'approve':
        return joins.approve(request.fingerprint)
      case 'promote':
        return this.#reconfigurer.promote(request.id)
      case 'demote':
        return this.#reconfigurer.demote(request.id)
      case 'abandon':
        this.#reconfigurer.abandon(request.id)
        return null
      case 'transfer':
        return this.#reconfigurer.transferLeadership(request.to)
    }
  }
}

/** Addresses of the connected peers, for another node's discovery. */
function connectedAddresses(peers: readonly ObservedPeer[]): readonly NodeAddress[] {
  return peers.filter(({ isConnected }) => isConnected).map(({ id, address }) => ({ id, address }))
}
