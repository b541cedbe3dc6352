/** Routes that list and manage the nodes of the cluster. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { buildOf } from '../../cluster/members/build.ts'
import type {
  ClusterControl,
  ClusterStatus,
  NodeReport,
  PendingJoin,
} from '../../cluster/members/control.ts'
import type { Audit } from '../../store/state/kinds/audit.ts'
import type { AdminDeps } from '../admin.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import * as wire from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

const nullable = (schema: ReturnType<typeof t.Number>) => t.Union([schema, t.Null()])

export const nodeSchema = t.Object(
  {
    id: t.Number({ description: 'Assigned by the cluster and never reused.' }),
    uuid: t.String({ description: 'Identifies its data directory.' }),
    name: t.String({ description: 'Display name; need not be unique.' }),
    role: t.String({
      description: '`leader`, `voter`, `learner`, or `none` if not in the Raft configuration.',
    }),
    state: t.String({ description: '`active`, `draining`, `leaving` or `replaced`.' }),
    health: t.String({
      description: '`up`, `slow` (far behind), `down`, or `unknown` (no contact yet).',
    }),
    address: t.String({ description: 'The address of its peer port.' }),
    api_url: t.String({ description: 'The URL of its HTTP API.' }),
    version: t.String({ description: 'The version of fnd that it runs.' }),
    commit: t.Nullable(t.String({ description: 'The commit that it was built from.' })),
    command_version: t.Number({ description: 'The newest command version that it supports.' }),
    lag: nullable(
      t.Number({ description: 'Log entries behind the leader; null if no leader responded.' }),
    ),
    rtt_ms: nullable(t.Number({ description: 'Round-trip time to it.' })),
    silent_ms: nullable(t.Number({ description: 'Time since its last message; null if none.' })),
    problem: t.Union([t.String(), t.Null()], { description: 'Why it is not connected.' }),
    skew_ms: nullable(t.Number({ description: 'Its wall clock minus that of `seen_by`.' })),
    files_missing: nullable(
      t.Number({ description: 'Bundles and bodies that it lacks; null if unknown.' }),
    ),
    lost: t.Optional(
      t.Array(t.String(), {
        description: 'After a forced removal: the objects whose files no other node has.',
      }),
    ),
    joined_at: t.String({ description: 'RFC 3339, UTC.' }),
  },
  { description: 'A node of the cluster.' },
)

export const nodeListSchema = t.Object(
  {
    seen_by: t.Number({
      description: 'The node that reports: the leader, or the receiving node if there is none.',
    }),
    leader_id: nullable(t.Number({ description: 'Null if no leader is known.' })),
    items: t.Array(t.Unknown({ $ref: '#/components/schemas/Node' })),
  },
  { description: 'All nodes, sorted by id.' },
)

export const leaderSchema = t.Object(
  { leader_id: t.Number({ description: 'The id of the new leader.' }) },
  { description: 'The leader.' },
)

export const pendingSchema = t.Object(
  {
    fingerprint: t.String({ description: 'The fingerprint of its key, which the node also logs.' }),
    name: t.String(),
    address: t.String({ description: 'The peer address that it advertises.' }),
    remote_address: t.String({ description: 'The address that it connects from.' }),
    api_url: t.String(),
    version: t.String(),
    asked_at: t.String({ description: 'RFC 3339, UTC.' }),
  },
  { description: 'A node without a join token that waits for approval.' },
)

export const joinedSchema = t.Object(
  { node_id: t.Number({ description: 'Its id in the cluster.' }) },
  { description: 'A node that was approved.' },
)

const warningSchema = t.Object({
  code: t.String(),
  message: t.String(),
  hint: t.String(),
  nodes: t.Optional(t.Array(t.Number(), { description: 'Ids of the affected nodes.' })),
  expected: t.Optional(t.Boolean({ description: 'It does not count against `health` yet.' })),
})

export const clusterSchema = t.Object(
  {
    health: t.String({ description: '`healthy`, `degraded` (see `warnings`) or `no-quorum`.' }),
    id: t.String(),
    node_id: t.Number({ description: 'The receiving node. The indices are also its own.' }),
    name: t.String(),
    role: t.String(),
    state: t.String(),
    term: t.Number(),
    leader_id: nullable(t.Number()),
    leader_name: t.Union([t.String(), t.Null()]),
    voters: t.Array(t.Number()),
    learners: t.Array(t.Number()),
    is_joint: t.Boolean({ description: 'A change of several voters is in progress.' }),
    voters_alive: t.Number({ description: 'Voters that the receiving node can reach.' }),
    quorum: t.Number({ description: 'Voters that are needed to commit a change.' }),
    commit_index: t.Number(),
    applied_index: t.Number(),
    last_index: t.Number(),
    command_version: t.Number(),
    warnings: t.Array(warningSchema, { description: 'The problems of all nodes, with remedies.' }),
  },
  { description: 'The cluster as the receiving node sees it.' },
)

export const transferBody = wire.wireObject(
  {
    to: t.Optional(
      wire.integer({ minimum: 1, description: 'Node id. Default: the most up-to-date voter.' }),
    ),
  },
  'The node that becomes leader.',
)

export const approveBody = wire.wireObject(
  { fingerprint: t.String({ description: 'As shown in the list of pending nodes.' }) },
  'The node to approve.',
)

const tags = ['Cluster']
const params = t.Object({ node_id: wire.idParameter('Id of the node') })
const forceQuery = t.Object(
  { force: t.Optional(t.String({ description: '`true` removes an unreachable node.' })) },
  { additionalProperties: true },
)
const viaLeader = 'Any node accepts this request and forwards it to the leader.'

function actionRoute(summary: string, description: string) {
  return {
    params,
    detail: {
      tags,
      security,
      summary,
      description,
      responses: responses({ 200: json('Node', 'The updated node') }, 404, 409, 503),
    },
  }
}

const listRoute = {
  detail: {
    tags,
    security,
    summary: 'List the nodes',
    description: "Returns the leader's view, or the local view if no leader is reachable.",
    responses: responses({ 200: json('NodeList', 'All nodes') }),
  },
}

const getRoute = {
  params,
  detail: {
    tags,
    security,
    summary: 'Get a node',
    description: 'Returns one entry of the node list.',
    responses: responses({ 200: json('Node', 'The node') }, 404),
  },
}

const deleteRoute = {
  params,
  query: forceQuery,
  detail: {
    tags,
    security,
    summary: 'Remove a node from the cluster',
    description:
      'Permanent: the node finishes its calls and exits. An unreachable node is removed only ' +
      'with `force=true`. The removal is complete when the node is no longer listed.',
    responses: responses({ 202: json('Node', 'The removal has started') }, 400, 404, 409, 503),
  },
}

const drainRoute = actionRoute(
  'Drain a node',
  'The node accepts no new calls and fails `/readyz`. It transfers leadership, and is demoted ' +
    'to learner if another node can vote instead.',
)
const undrainRoute = actionRoute('Undrain a node', 'Lets a drained node accept calls again.')
const promoteRoute = actionRoute(
  'Promote a learner to voter',
  'It replaces another voter, so that the number of voters stays odd.',
)
const demoteRoute = actionRoute('Demote a voter to learner', 'Another node becomes a voter.')

const transferRoute = {
  body: transferBody,
  detail: {
    tags,
    security,
    summary: 'Transfer leadership',
    description: viaLeader,
    responses: responses({ 200: json('Leader', 'The new leader') }, 400, 404, 409, 503),
  },
}

const pendingRoute = {
  detail: {
    tags,
    security,
    summary: 'List the nodes that wait to join',
    description: 'Nodes that have no join token need approval.',
    responses: responses({ 200: json('PendingJoinList', 'The pending nodes') }, 503),
  },
}

const approveRoute = {
  body: approveBody,
  detail: {
    tags,
    security,
    summary: 'Approve a pending node',
    description: `Compare the fingerprint with the one in the node's own log. ${viaLeader}`,
    responses: responses({ 200: json('Joined', 'The node has joined') }, 400, 404, 503),
  },
}

export function nodeToWire(node: NodeReport): object {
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

export function clusterToWire(status: ClusterStatus): object {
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

function pendingToWire(pending: PendingJoin): object {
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

function isForced(text: string | undefined): boolean {
  if (text === undefined || text === 'false' || text === '0') return false
  if (text === 'true' || text === '1') return true
  throw new FndError('invalid-field', { field: 'force', message: 'force must be true or false' })
}

type NodesApiDeps = AdminDeps & { readonly cluster: ClusterControl }

async function nodeBody(cluster: ClusterControl, id: number): Promise<object> {
  const node = (await cluster.nodes()).nodes.find(one => one.id === id)
  if (node === undefined) throw new FndError('node-not-found')
  return nodeToWire(node)
}

export function nodesApi(deps: NodesApiDeps) {
  const { cluster } = deps
  return new Elysia()
    .get(
      '/fnd/v1/nodes',
      async () => {
        const { seenBy, leaderId, nodes } = await cluster.nodes()
        const items = nodes.map(nodeToWire)
        return jsonResponse({ seen_by: seenBy, leader_id: leaderId ?? null, items })
      },
      listRoute,
    )
    .get(
      '/fnd/v1/nodes/pending',
      async () => jsonResponse({ items: (await cluster.pending()).map(pendingToWire) }),
      pendingRoute,
    )
    .post(
      '/fnd/v1/nodes/approve',
      async ({ body }) => jsonResponse({ node_id: await cluster.approve(body.fingerprint) }),
      approveRoute,
    )
    .post(
      '/fnd/v1/nodes/transfer',
      async ({ body }) => jsonResponse({ leader_id: await cluster.transfer(body.to) }),
      transferRoute,
    )
    .get(
      '/fnd/v1/nodes/:node_id',
      async ({ params }) => jsonResponse(await nodeBody(cluster, idFrom(params.node_id))),
      getRoute,
    )
    .delete(
      '/fnd/v1/nodes/:node_id',
      async ({ params, query, request }) => {
        const id = idFrom(params.node_id)
        const force = isForced(query.force)
        const node = await nodeBody(cluster, id)
        const audit = deps.guard.visitOf(request).audit({ summary: force ? 'forced' : '' })
        const lost = await cluster.remove(id, force, audit)
        return jsonResponse({ ...node, state: 'leaving', lost }, 202)
      },
      deleteRoute,
    )
}

/** Operations on a single node. */
export function nodeActionsApi(deps: NodesApiDeps) {
  const { cluster } = deps
  /** Makes a handler that applies an action to a node and returns the updated node. */
  const change =
    (act: (id: number, audit: Audit | undefined) => Promise<void>) =>
    async ({ params, request }: { params: { node_id: unknown }; request: Request }) => {
      const id = idFrom(params.node_id)
      await act(id, deps.guard.visitOf(request).audit())
      return jsonResponse(await nodeBody(cluster, id))
    }
  const path = '/fnd/v1/nodes/:node_id' as const
  return new Elysia()
    .post(
      `${path}/drain`,
      change((id, audit) => cluster.drain(id, audit)),
      drainRoute,
    )
    .post(
      `${path}/undrain`,
      change((id, audit) => cluster.undrain(id, audit)),
      undrainRoute,
    )
    .post(
      `${path}/promote`,
      change(id => cluster.promote(id)),
      promoteRoute,
    )
    .post(
      `${path}/demote`,
      change(id => cluster.demote(id)),
      demoteRoute,
    )
}
