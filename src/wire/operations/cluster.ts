/** Nodes, membership, backups and certificates. */
import { t } from 'elysia'
import { joinTokenTtlMsMax } from '../../config/cluster.ts'
import { idParameter, integer, listOf, optional, wireObject } from '../fields.ts'
import { bytes, group, type Json, json, noBody } from '../route.ts'

const nodeSchema = () =>
  t.Object(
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
      lag: t.Nullable(
        t.Number({ description: 'Log entries behind the leader; null if no leader responded.' }),
      ),
      rtt_ms: t.Nullable(t.Number({ description: 'Round-trip time to it.' })),
      silent_ms: t.Nullable(
        t.Number({ description: 'Time since its last message; null if none.' }),
      ),
      problem: t.Union([t.String(), t.Null()], { description: 'Why it is not connected.' }),
      skew_ms: t.Nullable(t.Number({ description: 'Its wall clock minus that of `seen_by`.' })),
      files_missing: t.Nullable(
        t.Number({ description: 'Bundles and bodies that it lacks; null if unknown.' }),
      ),
      lost: t.Optional(
        t.Array(t.String(), {
          description: 'After a forced removal: the objects whose files no other node has.',
        }),
      ),
      joined_at: t.String({ description: 'RFC 3339, UTC.' }),
    },
    { title: 'Node', description: 'A node of the cluster.' },
  )
export type WireNode = Json<typeof nodeSchema>

const nodeListSchema = () =>
  t.Object(
    {
      seen_by: t.Number({
        description: 'The node that reports: the leader, or the receiving node if there is none.',
      }),
      leader_id: t.Nullable(t.Number({ description: 'Null if no leader is known.' })),
      items: t.Array(nodeSchema()),
    },
    { title: 'NodeList', description: 'All nodes, sorted by id.' },
  )
export type WireNodes = Json<typeof nodeListSchema>

const leaderSchema = () =>
  t.Object(
    { leader_id: t.Number({ description: 'The id of the new leader.' }) },
    { title: 'Leader', description: 'The leader.' },
  )

const pendingSchema = () =>
  t.Object(
    {
      fingerprint: t.String({
        description: 'The fingerprint of its key, which the node also logs.',
      }),
      name: t.String(),
      address: t.String({ description: 'The peer address that it advertises.' }),
      remote_address: t.String({ description: 'The address that it connects from.' }),
      api_url: t.String(),
      version: t.String(),
      asked_at: t.String({ description: 'RFC 3339, UTC.' }),
    },
    { title: 'PendingJoin', description: 'A node without a join token that waits for approval.' },
  )
export type WirePending = Json<typeof pendingSchema>

const joinedSchema = () =>
  t.Object(
    { node_id: t.Number({ description: 'Its id in the cluster.' }) },
    { title: 'Joined', description: 'A node that was approved.' },
  )

const transferBody = wireObject(
  {
    to: t.Optional(
      integer({ minimum: 1, description: 'Node id. Default: the most up-to-date voter.' }),
    ),
  },
  'The node that becomes leader.',
)

const approveBody = wireObject(
  { fingerprint: t.String({ description: 'As shown in the list of pending nodes.' }) },
  'The node to approve.',
)

const forceQuery = t.Object(
  { force: optional('`true` waits for no migration or scheduled command.') },
  { additionalProperties: true },
)

const nodeParams = t.Object({ node_id: idParameter('Id of the node') })

const leavingSchema = () =>
  t.Object(
    { state: t.String({ description: '`leaving`' }) },
    { title: 'Leaving', description: 'Confirms that this node is leaving.' },
  )

const tokenBody = wireObject(
  {
    ttl_s: t.Optional(
      t.Number({
        multipleOf: 1,
        minimum: 60,
        maximum: joinTokenTtlMsMax / 1000,
        description: 'Lifetime in seconds. Default: one day. Maximum: 30 days.',
      }),
    ),
  },
  'The lifetime of the token.',
)

const tokenSchema = () =>
  t.Object(
    {
      token: t.String({
        description: 'Secret: its holder can join the cluster and read all data.',
      }),
      expires_at: t.String({ description: 'RFC 3339, UTC.' }),
      address: t.String({ description: 'The address to pass to `--join`.' }),
      id: t.Nullable(
        t.String({
          description: 'Null if the cluster could not store it, so that it is unlisted.',
        }),
      ),
    },
    { title: 'JoinToken', description: 'A join token.' },
  )

const storedJoinTokenSchema = () =>
  t.Object(
    {
      id: t.String(),
      created_at: t.String(),
      created_by: t.String(),
      expires_at: t.String(),
      uses: t.Number({ description: 'The nodes that have joined with it.' }),
    },
    { title: 'StoredJoinToken', description: 'A join token, without its secret.' },
  )
export type WireJoinToken = Json<typeof storedJoinTokenSchema>

const certificatesSchema = () =>
  t.Object({
    items: t.Array(
      t.Object({
        names: t.Array(t.String()),
        source: t.String({ description: '`file` or `acme`.' }),
        expires_at: optional('Absent until it is issued.'),
        next_order_at: optional('The next renewal or retry.'),
        error: optional('Why the last order or reload failed.'),
      }),
    ),
  })

export type WireCertificate = Json<typeof certificatesSchema>['items'][number]

const missingCertificateSchema = () =>
  t.Object({
    name: t.String(),
    reason: t.String({ description: 'Why it has no valid certificate.' }),
    hint: t.String({ description: 'What to do about it.' }),
  })

export type WireMissingCertificate = Json<typeof missingCertificateSchema>

export const clusterRoutes = {
  ...group({ tag: 'Cluster' })({
    'GET /fnd/v1/nodes': {
      summary: 'List the nodes',
      description: "Returns the leader's view, or the local view if no leader is reachable.",
      note: "It has each node's role, state, health, lag, round-trip time, version and addresses, as seen by the node in `seen_by`.",
      response: json(nodeListSchema, 'All nodes'),
    },
    'GET /fnd/v1/nodes/pending': {
      summary: 'List the nodes that wait to join',
      description: 'Nodes that have no join token need approval.',
      response: json(listOf(pendingSchema), 'The pending nodes'),
      errors: [503],
    },
    'POST /fnd/v1/nodes/approve': {
      summary: 'Approve a pending node',
      description:
        "Compare the fingerprint with the one in the node's own log. Any node accepts this " +
        'request and forwards it to the leader.',
      body: approveBody,
      response: json(joinedSchema, 'The node has joined'),
      errors: [400, 404, 503],
    },
    'POST /fnd/v1/nodes/transfer': {
      summary: 'Transfer leadership',
      description: 'Any node accepts this request and forwards it to the leader.',
      note: 'Without `to`, the most up-to-date voter is chosen. Returns `leader_id`.',
      body: transferBody,
      response: json(leaderSchema, 'The new leader'),
      errors: [400, 404, 409, 503],
    },
    'GET /fnd/v1/nodes/:node_id': {
      summary: 'Get a node',
      description: 'Returns one entry of the node list.',
      params: nodeParams,
      response: json(nodeSchema, 'The node'),
      errors: [404],
    },
    'DELETE /fnd/v1/nodes/:node_id': {
      summary: 'Remove a node from the cluster',
      description:
        'Permanent: the node finishes its calls and exits. An unreachable node is removed only ' +
        'with `force=true`. The removal is complete when the node is no longer listed.',
      note: 'Returns 202.',
      params: nodeParams,
      query: t.Object(
        {
          force: optional('`true` removes an unreachable node, and waits for no running command.'),
        },
        { additionalProperties: true },
      ),
      statuses: [202],
      response: json(nodeSchema, 'The removal has started'),
      errors: [400, 404, 409, 503],
    },
    'POST /fnd/v1/nodes/:node_id/drain': {
      summary: 'Drain a node',
      description:
        'The node accepts no new calls and fails `/readyz`. It transfers leadership, and is ' +
        'demoted to learner if another node can vote instead.',
      params: nodeParams,
      query: forceQuery,
      response: json(nodeSchema, 'The updated node'),
      errors: [404, 409, 503],
    },
    'POST /fnd/v1/nodes/:node_id/undrain': {
      summary: 'Undrain a node',
      description: 'Lets a drained node accept calls again.',
      params: nodeParams,
      response: json(nodeSchema, 'The updated node'),
      errors: [404, 409, 503],
    },
    'POST /fnd/v1/nodes/:node_id/promote': {
      summary: 'Promote a learner to voter',
      description: 'It replaces another voter, so that the number of voters stays odd.',
      params: nodeParams,
      response: json(nodeSchema, 'The updated node'),
      errors: [404, 409, 503],
    },
    'POST /fnd/v1/nodes/:node_id/demote': {
      summary: 'Demote a voter to learner',
      description: 'Another node becomes a voter.',
      params: nodeParams,
      response: json(nodeSchema, 'The updated node'),
      errors: [404, 409, 503],
    },
    'POST /fnd/v1/leave': {
      query: forceQuery,
      summary: 'Remove this node from the cluster',
      description:
        'The node transfers leadership, finishes its calls, is removed, and exits with status ' +
        '0.',
      note: 'Returns 202.',
      statuses: [202],
      response: json(leavingSchema, 'The node is leaving'),
      errors: [409, 503],
    },
    'POST /fnd/v1/token': {
      summary: 'Create a join token',
      description: "The token pins the cluster's CA. Only its hash is stored.",
      note: '`ttl_s` is from 60 to 2592000 seconds, and one day by default. The response also has its `id`, `expires_at` and the `address` to join.',
      body: tokenBody,
      response: json(tokenSchema, 'The token'),
      errors: [400, 409],
    },
    'GET /fnd/v1/join-tokens': {
      summary: 'List the join tokens',
      description: 'Leaves out expired tokens, and those that have no id.',
      response: json(listOf(storedJoinTokenSchema), 'Oldest first'),
      errors: [503],
    },
    'DELETE /fnd/v1/join-tokens/:id': {
      summary: 'Revoke a join token',
      description: 'Nodes that have joined with it stay members.',
      params: t.Object({ id: idParameter('Id of the token') }),
      response: noBody('Deleted'),
      errors: [404, 409, 503],
    },
    'DELETE /fnd/v1/join-tokens': {
      summary: 'Revoke all join tokens',
      description: 'Includes those that have no id.',
      response: noBody('Deleted'),
      errors: [409, 503],
    },
    'POST /fnd/v1/backup/saved': {
      summary: 'Record that a complete backup has been saved',
      description: 'Only the client knows whether a download has reached its disk.',
      response: noBody('Recorded'),
      errors: [409, 503],
    },
    'GET /fnd/v1/backup': {
      summary: 'Download a backup',
      description:
        "Contains this node's state, bundles and keys, which is all that a new cluster needs. " +
        'Keep it secret. `Fnd-Applied-Index` is the last change in it, and ' +
        '`Fnd-Missing-Bundles` counts the bundles that no node had. `Fnd-Damaged-Files` names, ' +
        'URL-encoded, the first damaged files that were left out. `fnd restore` verifies its ' +
        'integrity. `Fnd-Backup-Complete` is `false` if it lacks anything. With the request ' +
        'header `Fnd-Accept-Incomplete: true`, files on unreachable nodes are left out too.',
      note: 'Without that header, such a file fails the request. At most five damaged files are named.',
      response: bytes('application/octet-stream', 'The backup'),
      errors: [503],
    },
  }),
  ...group({ tag: 'Cluster', isCounted: false })({
    'GET /fnd/v1/certificates': {
      summary: 'List TLS certificates',
      response: json(certificatesSchema, 'The certificates'),
    },
    'POST /fnd/v1/fns/:fn_id/certificates': {
      summary: "Request the missing certificates of a function's host names",
      description:
        "Retries failed validations within the CA's limits, and waits up to 5 s for a first order.",
      note: 'Returns the host names that [lack a certificate](../topics/https.md#deploying-before-dns-is-ready), each with `name`, `reason` and `hint`.',
      params: t.Object({ fn_id: t.String() }),
      isRaw: true,
      response: json(listOf(missingCertificateSchema), 'The names without a valid certificate'),
      errors: [404],
    },
    'POST /fnd/v1/certificates/:name/renew': {
      summary: 'Renew an ACME certificate now',
      params: t.Object({ name: t.String() }),
      isRaw: true,
      response: noBody('The renewal is scheduled'),
      errors: [404, 503],
    },
  }),
  ...group({ tag: 'Node' })({
    'POST /fnd/v1/cluster/note': {
      summary: 'Propose a command of the next version',
      description: 'Changes nothing. Responds 409 until every node supports the command.',
      body: t.Object({ text: t.String() }),
      response: noBody('Every node supports it'),
      errors: [400, 409],
    },
  }),
}
