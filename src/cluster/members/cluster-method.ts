/** The messages of the peer method `cluster`, whose response depends on the request's `op`. */

import * as is from '../../base/shape.ts'
import type { NodeId } from '../../raft/core/types.ts'
import { inHead, openEnum } from '../link/formats.ts'
import { PeerMethod } from '../link/peer-method.ts'
import type { Peers } from '../link/types.ts'
import type { NodeReport, NodesReport, PendingJoin } from './control.ts'

const isRequest = is.union(
  is.object({ op: is.literal('nodes', 'pending', 'addresses') }),
  is.object({ op: is.literal('approve'), fingerprint: is.text }),
  is.object({ op: is.literal('promote', 'demote', 'row', 'abandon'), id: is.integer }),
  is.object({ op: is.literal('transfer'), to: is.optional(is.integer) }),
)

const isNodeReport = is.objectOf<NodeReport>({
  id: is.count,
  uuid: is.text,
  name: is.text,
  role: openEnum(),
  state: openEnum(),
  health: openEnum(),
  peerAddress: is.text,
  apiUrl: is.text,
  version: is.text,
  commandVersion: is.count,
  joinedMs: is.number,
  lag: is.optional(is.number),
  rttMs: is.optional(is.number),
  silentMs: is.optional(is.number),
  problem: is.optional(is.text),
  skewMs: is.optional(is.number),
  filesMissing: is.optional(is.number),
})

const isPendingJoin = is.objectOf<PendingJoin>({
  fingerprint: is.text,
  name: is.text,
  address: is.text,
  remoteAddress: is.text,
  apiUrl: is.text,
  version: is.text,
  sinceMs: is.number,
})

const responses = {
  nodes: is.objectOf<NodesReport>({
    seenBy: is.count,
    leaderId: is.optional(is.count),
    nodes: is.array(isNodeReport),
  }),
  pending: is.array(isPendingJoin),
  addresses: is.array(is.object({ id: is.count, address: is.text })),
  row: is.nullable(is.text),
  approve: is.count,
  transfer: is.count,
  promote: is.unknown,
  demote: is.unknown,
  abandon: is.unknown,
}

export type ClusterRequest = is.Infer<typeof isRequest>
export type ClusterResponse<Q extends ClusterRequest> = is.Infer<(typeof responses)[Q['op']]>

export function clusterMethod<R>(isResponse: is.Check<R>): PeerMethod<ClusterRequest, R> {
  return new PeerMethod('cluster', { request: inHead(isRequest), response: inHead(isResponse) })
}

export function callCluster<Q extends ClusterRequest>(
  peers: Pick<Peers, 'call'>,
  to: NodeId,
  request: Q,
  timeoutMs: number,
): Promise<ClusterResponse<Q>> {
  const isResponse = responses[request.op] as is.Check<ClusterResponse<Q>>
  return clusterMethod(isResponse).call(peers, to, request, timeoutMs)
}
