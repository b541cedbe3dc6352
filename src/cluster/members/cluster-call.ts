/**
 * The call `cluster` between nodes: brings to the leader what only the leader knows or can do, and
 * asks any node who it sees and which rows it has.
 */
import { FndError } from '../../errors.ts'
import type { NodeId } from '../../raft/types.ts'
import type { PeerHandlers } from '../link/types.ts'
import type { ClusterView } from './cluster-view.ts'
import type { Where } from './discovery.ts'
import type { MembersParts } from './ports.ts'
import type { Reconfigurer } from './reconfigurer.ts'
import type { SeenPeer } from './report.ts'

type Ask =
  | { readonly op: 'nodes' | 'pending' | 'addresses' }
  | { readonly op: 'approve'; readonly fingerprint: string }
  | { readonly op: 'promote' | 'demote' | 'row'; readonly id: NodeId }
  | { readonly op: 'transfer'; readonly to?: NodeId }

type ClusterCallParts = Pick<MembersParts, 'nodeId' | 'raft' | 'rows' | 'peers' | 'joins'>

/** How long the leader is waited for where there is no answer without it. */
const leaderTimeoutMs = 5000

export class ClusterCall {
  readonly #parts: ClusterCallParts
  readonly #cluster: ClusterView
  readonly #reconfigurer: Reconfigurer

  constructor(parts: ClusterCallParts, cluster: ClusterView, reconfigurer: Reconfigurer) {
    this.#parts = parts
    this.#cluster = cluster
    this.#reconfigurer = reconfigurer
  }

  /** To be served on the peer port. */
  get handlers(): PeerHandlers['calls'] {
    return { cluster: async ({ head }) => ({ head: await this.#answer(askFrom(head)) }) }
  }

  /** Sends a request to the leader, which may be this node. Rejects with `FndError`. */
  askLeader(ask: Ask): Promise<unknown> {
    const { raft, nodeId } = this.#parts
    const { lead } = raft.status()
    if (lead === nodeId) return this.#answer(ask)
    if (lead === 0) return Promise.reject(this.#cluster.whyLeaderless())
    return this.ask(lead, ask, leaderTimeoutMs)
  }

  /** Sends a request to another node. Rejects with `FndError`. */
  async ask(to: NodeId, ask: Ask, timeoutMs: number): Promise<unknown> {
    return (await this.#parts.peers.call(to, 'cluster', ask, { timeoutMs })).head
  }

  async #answer(ask: Ask): Promise<unknown> {
    const { joins, raft, nodeId, rows, peers } = this.#parts
    if (ask.op === 'nodes') return this.#cluster.nodes()
    if (ask.op === 'addresses') return connectedAt(peers.states())
    if (ask.op === 'row') return rows.nodes().find(row => row.id === ask.id)?.state ?? null
    if (raft.status().role !== 'leader') {
      throw new FndError('no-leader', { detail: `node ${nodeId} no longer leads` })
    }
    switch (ask.op) {
      case 'pending':
        return joins.pending()
      case 'approve':
        return joins.approve(ask.fingerprint)
      case 'promote':
        return this.#reconfigurer.promote(ask.id)
      case 'demote':
        return this.#reconfigurer.demote(ask.id)
      case 'transfer':
        return this.#reconfigurer.handOver(ask.to)
    }
  }
}

/** Parses a request. Throws `FndError` if it is malformed or unknown. */
function askFrom(head: unknown): Ask {
  const { op, id, to, fingerprint } = (head ?? {}) as Record<string, unknown>
  const isAsk =
    op === 'nodes' ||
    op === 'pending' ||
    op === 'addresses' ||
    (op === 'approve' && typeof fingerprint === 'string') ||
    ((op === 'promote' || op === 'demote' || op === 'row') && Number.isSafeInteger(id)) ||
    (op === 'transfer' && (to === undefined || Number.isSafeInteger(to)))
  if (!isAsk) throw new FndError('peer-method-unknown', { detail: `cluster: ${String(op)}` })
  return head as Ask
}

/** Addresses of the connected peers, for another node's discovery. */
function connectedAt(peers: readonly SeenPeer[]): readonly Where[] {
  return peers.filter(({ isConnected }) => isConnected).map(({ id, address }) => ({ id, address }))
}
