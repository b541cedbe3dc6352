/** Routes that list and manage the nodes of the cluster. */

import { FndError } from '../../base/errors.ts'
import { buildOf } from '../../cluster/members/build.ts'
import type {
  ClusterControl,
  ClusterStatus,
  NodeReport,
  PendingJoin,
} from '../../cluster/members/control.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { Audit } from '../../store/state/kinds/access/audit.ts'
import type { WireNode, WirePending } from '../../wire/operations/cluster.ts'
import type { WireCluster } from '../../wire/operations/status.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { type PlannedMoveDeps, waitBeforeMove } from './planned-moves.ts'

export function nodeToWire(node: NodeReport): WireNode {
  const { version, commit } = buildOf(node)
  return {
    id: node.id,
    uuid: node.uuid,
    name: node.name,
    role: node.role,
    state: node.state,
    health: node.health,
    address: node.peerAddress,
    api_url: node.apiUrl,
    version,
    commit: commit ?? null,
    command_version: node.commandVersion,
    lag: node.lag ?? null,
    rtt_ms: node.rttMs ?? null,
    silent_ms: node.silentMs ?? null,
    problem: node.problem ?? null,
    skew_ms: node.skewMs ?? null,
    files_missing: node.filesMissing ?? null,
    joined_at: timeText(node.joinedMs),
  }
}

export function clusterToWire(status: ClusterStatus): WireCluster {
  return {
    health: status.health,
    id: status.clusterId,
    node_id: status.nodeId,
    name: status.name,
    role: status.role,
    state: status.state,
    term: status.term,
    leader_id: status.leaderId ?? null,
    leader_name: status.leaderName ?? null,
    voters: status.voters,
    learners: status.learners,
    is_joint: status.isJoint,
    voters_alive: status.votersAlive,
    quorum: status.quorum,
    commit_index: status.commitIndex,
    applied_index: status.appliedIndex,
    last_index: status.lastIndex,
    command_version: status.commandVersion,
    warnings: status.warnings,
  }
}

function pendingToWire(pending: PendingJoin): WirePending {
  const { fingerprint, name, address, remoteAddress, apiUrl, version, sinceMs } = pending
  return {
    fingerprint,
    name,
    address,
    remote_address: remoteAddress,
    api_url: apiUrl,
    version,
    asked_at: timeText(sinceMs),
  }
}

function idFrom(parameter: unknown): number {
  if (typeof parameter === 'string' && /^[1-9]\d{0,14}$/.test(parameter)) return Number(parameter)
  throw new FndError('node-not-found')
}

export function isForced(text: string | undefined): boolean {
  if (text === undefined || text === 'false' || text === '0') return false
  if (text === 'true' || text === '1') return true
  throw new FndError('invalid-field', { field: 'force', message: 'force must be true or false' })
}

type NodesApiDeps = AdminDeps &
  PlannedMoveDeps & {
    readonly cluster: ClusterControl
    /** Stops the members of replica groups on a drained node at once. */
    readonly drainMembers: (node: number) => Promise<void>
  }

async function nodeBody(cluster: ClusterControl, id: number): Promise<WireNode> {
  const node = (await cluster.nodes()).nodes.find(one => one.id === id)
  if (node === undefined) throw new FndError('node-not-found')
  return nodeToWire(node)
}

export function nodesApi(deps: NodesApiDeps): RouteHandlers {
  const { cluster } = deps
  return {
    'GET /fnd/v1/nodes': async () => {
      const { seenBy, leaderId, nodes } = await cluster.nodes()
      const items = nodes.map(nodeToWire)
      return jsonResponse({ seen_by: seenBy, leader_id: leaderId ?? null, items })
    },
    'GET /fnd/v1/nodes/pending': async () =>
      jsonResponse({ items: (await cluster.pending()).map(pendingToWire) }),
    'POST /fnd/v1/nodes/approve': async ({ body }) =>
      jsonResponse({ node_id: await cluster.approve(body.fingerprint) }),
    'POST /fnd/v1/nodes/transfer': async ({ body }) =>
      jsonResponse({ leader_id: await cluster.transfer(body.to) }),
    'GET /fnd/v1/nodes/:node_id': async ({ params }) =>
      jsonResponse(await nodeBody(cluster, idFrom(params.node_id))),
    'DELETE /fnd/v1/nodes/:node_id': async ({ params, query, request }) => {
      const id = idFrom(params.node_id)
      const force = isForced(query.force)
      const node = await nodeBody(cluster, id)
      const adminRequest = deps.guard.adminRequestOf(request)
      await adminRequest.reviewEnding({ node: id })
      await waitBeforeMove(deps, request, { node: id }, force)
      const audit = adminRequest.audit({ summary: force ? 'forced' : '' })
      // The node's volumes move first, which can take long.
      holdConnection(request)
      const lost = await cluster.remove(id, force, audit)
      return jsonResponse({ ...node, state: 'leaving', lost }, 202)
    },
  }
}

/** Operations on a single node. */
export function nodeActionsApi(deps: NodesApiDeps): RouteHandlers {
  const { cluster } = deps
  /** Makes a handler that applies an action to a node and returns the updated node. */
  const change =
    (act: (id: number, audit: Audit | undefined) => Promise<void>) =>
    async ({ params, request }: { params: { node_id: unknown }; request: Request }) => {
      const id = idFrom(params.node_id)
      await act(id, deps.guard.adminRequestOf(request).audit())
      return jsonResponse(await nodeBody(cluster, id))
    }
  return {
    'POST /fnd/v1/nodes/:node_id/drain': async ({ params, query, request }) => {
      const node = idFrom(params.node_id)
      await deps.guard.adminRequestOf(request).reviewEnding({ node })
      await waitBeforeMove(deps, request, { node }, isForced(query.force))
      return change(async (id, audit) => {
        await cluster.drain(id, audit)
        if (isForced(query.force)) await deps.drainMembers(id)
      })({ params, request })
    },
    'POST /fnd/v1/nodes/:node_id/undrain': change((id, audit) => cluster.undrain(id, audit)),
    'POST /fnd/v1/nodes/:node_id/promote': change(id => cluster.promote(id)),
    'POST /fnd/v1/nodes/:node_id/demote': change(id => cluster.demote(id)),
  }
}
