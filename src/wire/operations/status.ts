/** The health, status and load of a node and its cluster. */
import { t } from 'elysia'
import { listOf, namePageQuery, oneOf, optional } from '../fields.ts'
import { bytes, group, type Json, json } from '../route.ts'
import { serviceSchema } from '../services.ts'

const checkSchema = () =>
  t.Object({
    name: t.String(),
    ok: t.Boolean(),
    reason: t.Optional(t.String()),
  })

const readySchema = () =>
  t.Object({
    ready: t.Boolean(),
    message: optional('Why the node is not ready.'),
    checks: t.Array(checkSchema()),
  })

const warningSchema = () =>
  t.Object({
    code: t.String(),
    subject: t.Optional(t.String({ description: 'What it is about, such as a function.' })),
    message: t.String(),
    hint: t.String(),
    nodes: t.Optional(t.Array(t.Number(), { description: 'Ids of the affected nodes.' })),
    expected: t.Optional(t.Boolean({ description: 'It does not count against `health` yet.' })),
  })

const clusterSchema = () =>
  t.Object(
    {
      health: t.String({ description: '`healthy`, `degraded` (see `warnings`) or `no-quorum`.' }),
      id: t.String(),
      node_id: t.Number({ description: 'The receiving node. The indices are also its own.' }),
      name: t.String(),
      role: t.String(),
      state: t.String(),
      term: t.Number(),
      leader_id: t.Nullable(t.Number()),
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
      warnings: t.Array(warningSchema(), {
        description: 'The problems of all nodes, with remedies.',
      }),
    },
    { description: 'The cluster as the receiving node sees it.' },
  )
export type WireCluster = Json<typeof clusterSchema>

const virtualIpSchema = () =>
  t.Object({
    addresses: t.Array(t.String()),
    holder_id: t.Nullable(t.Number()),
    holder_name: t.Nullable(t.String()),
  })
export type WireVirtualIp = Json<typeof virtualIpSchema>

const redisStatusSchema = () =>
  t.Object({
    apps: t.Number(),
    bytes: t.Number(),
    connections: t.Number(),
    addresses: t.Array(t.String()),
  })
export type WireRedisStatus = Json<typeof redisStatusSchema>

const statusSchema = () =>
  t.Object(
    {
      version: t.String(),
      commit: t.String(),
      data: t.String({ description: 'The data directory.' }),
      bundle_bytes_max: t.Number(),
      role: t.String(),
      node_id: t.Number(),
      cluster_id: t.String(),
      term: t.Number(),
      applied_index: t.Number(),
      last_index: t.Number(),
      state_hash: t.String(),
      virtual_ip: t.Optional(virtualIpSchema()),
      redis: t.Optional(redisStatusSchema()),
      services: t.Optional(t.Array(serviceSchema())),
      last_offsite_at: t.Nullable(
        t.String({ description: 'The time of the newest complete off-site backup.' }),
      ),
      last_backup_at: t.Nullable(
        t.String({ description: 'When the last complete backup was saved.' }),
      ),
      isolation: t.String(),
      memory_mb_used: t.Number(),
      memory_mb_available: t.Number(),
      calls_waiting: t.Number(),
      calls_running: t.Number(),
      instances_starting: t.Number(),
      instances: t.Number(),
      cluster: clusterSchema(),
    },
    { title: 'Status', description: 'The node, and the cluster as it sees it.' },
  )
export type WireStatus = Json<typeof statusSchema>

const doctorSchema = () =>
  t.Object(
    {
      checks: t.Array(
        t.Object({
          name: t.String(),
          status: oneOf(['ok', 'warn', 'fail']),
          note: t.String(),
          hint: t.Optional(t.String()),
        }),
      ),
    },
    { title: 'Doctor', description: 'What this host can run and enforce.' },
  )
export type WireDoctor = Json<typeof doctorSchema>

const scaleSchema = () =>
  t.Object(
    {
      hint: t.String({ description: '`out` (add nodes), `in` (remove nodes) or `steady`.' }),
      nodes: t.Number({ description: 'The recommended number of nodes.' }),
      nodes_now: t.Number({ description: 'The current number, without draining nodes.' }),
      reasons: t.Array(t.Object({ code: t.String(), message: t.String() }), {
        description: 'The most important reason comes first.',
      }),
      items: t.Array(
        t.Object({
          id: t.Number(),
          name: t.String(),
          seconds: t.Number({ description: 'Length of the sampled period, at most 600.' }),
          wait_ms: t.Number({ description: 'The longest that a call waited for a slot.' }),
          refused: t.Number({ description: 'Calls rejected for lack of memory for an instance.' }),
          memory_mb: t.Number({ description: 'Memory available to functions.' }),
          memory_mb_used: t.Number({ description: 'Peak memory used by functions.' }),
          cores: t.Number(),
          cores_busy: t.Number({
            description: 'CPU utilization in the busiest 10 s, from 0 to 1.',
          }),
          fnd_busy: t.Number({
            description: 'The share of one core that fnd itself used, likewise.',
          }),
        }),
        { description: 'The nodes that responded.' },
      ),
      missing: t.Array(t.Object({ id: t.Number(), name: t.String() }), {
        description: 'The nodes that did not respond.',
      }),
    },
    { title: 'Scale', description: 'Whether there should be more nodes or fewer, and why.' },
  )
export type WireScale = Json<typeof scaleSchema>

const loadSchema = () =>
  t.Object({
    id: t.Number(),
    cores: t.Number(),
    cores_busy: t.Nullable(t.Number({ description: 'From 0 to 1, in the last 10 s that ended.' })),
    memory_mb: t.Number({ description: 'Memory available to functions.' }),
    memory_mb_used: t.Number(),
    disk_bytes: t.Number({ description: 'The file system of the data directory.' }),
    disk_bytes_free: t.Number(),
    calls_running: t.Number(),
    calls_waiting: t.Number(),
  })
export type NodeLoad = Json<typeof loadSchema>

const warmSchema = () =>
  t.Object({
    node: t.Number(),
    instances: t.Number({ description: 'Idle, paused and busy ones, of all versions.' }),
    busy: t.Number(),
  })

const usageSchema = () =>
  t.Object(
    {
      nodes: t.Array(loadSchema(), { description: 'The nodes that responded.' }),
      count: t.Number({ description: 'The number of all warm functions that match.' }),
      items: t.Array(
        t.Object({ fn_id: t.String(), function: t.String(), on: t.Array(warmSchema()) }),
      ),
    },
    {
      title: 'Usage',
      description: 'The load of each node, and the functions that have instances, by name.',
    },
  )
export type WireUsage = Json<typeof usageSchema>

/** As many as two pages of the console's list. */
export const memoryUseFnsMax = 100

const memoryUseSchema = () =>
  t.Object(
    {
      fn_id: t.String(),
      largest_bytes: t.Number({ description: 'Its largest instance or worker on any node.' }),
    },
    {
      title: 'MemoryUse',
      description: 'The memory that a function uses, to compare with its limit.',
    },
  )
export type WireMemoryUse = Json<typeof memoryUseSchema>

const quotaUseSchema = () =>
  t.Object(
    { app_id: t.String(), node: t.Number(), used_mb: t.Number() },
    { title: 'QuotaUse', description: 'The memory that an app holds on a node.' },
  )
export type WireQuotaUse = Json<typeof quotaUseSchema>

export const statusRoutes = {
  ...group({ tag: 'Node' })({
    'GET /fnd/v1/status': {
      summary: 'Get the status of this node',
      description:
        'Returns the version, replication state, memory and running functions. `cluster` is ' +
        "this node's view, with the warnings of all nodes. Works without a leader.",
      note: '`cluster` has the leader, the voters, `health` and `warnings` (`code`, `message`, `hint`, optionally `nodes`). `virtual_ip` has `addresses`, `holder_id` and `holder_name`. With `check=true`, every node runs a test function first.',
      query: t.Object(
        {
          check: optional('`true`: every node starts a test function first.'),
        },
        { additionalProperties: true },
      ),
      response: json(statusSchema, 'The node and the cluster'),
    },
    'GET /fnd/v1/doctor': {
      summary: 'Check what this host can run and enforce',
      description: 'The same report as `fnd doctor`.',
      note: 'Each of its `checks` has `name`, `status` (`ok`, `warn`, `fail`), `note`, and optionally `hint`.',
      response: json(doctorSchema, 'A report'),
    },
  }),
  ...group({ tag: 'Monitoring', isCounted: false })({
    'GET /': {
      summary: 'Link to the API documentation',
      note: 'It leads a browser to the [console](../topics/monitoring.md#the-console).',
      response: json(() => t.Object({ goto: t.String(), hello: t.Literal('world!') })),
    },
    'GET /healthz': {
      summary: 'Check liveness',
      description: 'Responds 200 while the process works. Restart the node if this fails.',
      response: json(() => t.Object({ status: t.Literal('ok') })),
    },
    'GET /readyz': {
      summary: 'Check readiness to accept calls',
      description:
        'Responds 503 with `Retry-After` and a reason while the node starts, drains or cannot ' +
        'write. If this fails, send calls to other nodes; do not restart the node.',
      note: 'It also fails while the node stops or leaves, or a Docker daemon that it needs is unavailable.',
      statuses: [200, 503],
      response: json(readySchema),
    },
    'GET /version': {
      summary: 'Get the version of fnd',
      note: 'Returns `version` and `commit`.',
      response: json(() => t.Object({ version: t.String(), commit: t.String() })),
    },
    'GET /metrics': {
      summary: 'Get metrics in the Prometheus text format',
      note: 'See [Metrics](metrics.md), and [who needs no token](../topics/access.md#who-gets-the-metrics).',
      response: bytes('text/plain'),
    },
  }),
  ...group({ tag: 'Cluster', isCounted: false })({
    'GET /fnd/v1/scale': {
      summary: 'Get a scaling recommendation',
      description:
        'Based on the wait times, memory and CPU of all nodes in the last minutes. Any node can ' +
        'serve this request, and lists the nodes that did not respond.',
      note: 'See [The scaling hint](../topics/api.md#the-scaling-hint).',
      response: json(scaleSchema, 'The hint, its reasons and its figures'),
    },
    'GET /fnd/v1/usage': {
      summary: 'Get the load of each node, and where functions are warm',
      note: '`nodes` has their CPU, memory, disk and calls, and `items` says where each function has instances. It pages like the search of functions.',
      query: t.Object(namePageQuery),
      response: json(usageSchema, 'The usage'),
      errors: [400],
    },
  }),
  ...group({ tag: 'Functions', isCounted: false })({
    'GET /fnd/v1/memory-use': {
      summary: 'Get the memory that functions use',
      description:
        'One item for each of the functions that has a measurable instance or worker. ' +
        '`Fnd-Missing-Nodes` lists the nodes that did not respond.',
      note: 'It takes up to 100 `fn_ids`. An item has `fn_id`, and in `largest_bytes` the memory of the largest instance or worker on any node.',
      query: t.Object({
        fn_ids: optional(`The functions, separated by commas; at most ${memoryUseFnsMax}.`),
      }),
      response: json(listOf(memoryUseSchema), '`items` of `fn_id` and `largest_bytes`'),
      errors: [400],
    },
  }),
  ...group({ tag: 'Apps', isCounted: false })({
    'GET /fnd/v1/quota-use': {
      summary: 'Get the memory that apps with a quota use',
      description: 'One item for each such app on each responding node where it holds memory.',
      note: 'An item has `app_id`, `node` and `used_mb`.',
      response: json(listOf(quotaUseSchema), '`items` of `app_id`, `node` and `used_mb`'),
    },
  }),
}
