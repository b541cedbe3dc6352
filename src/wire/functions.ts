/** Finds functions, and reports how and where they run. */
import { t } from 'elysia'
import { fnParams, namePageQuery, oneOf, optional } from './fields.ts'
import { storedFnSchema } from './objects.ts'
import { group, type Json, json } from './route.ts'

/** Page size: thousands of functions need few requests, and no request takes long. */
export const listedMax = 1000

const processTypeSchema = () =>
  t.Object(
    {
      type: t.String(),
      command: t.Optional(t.String()),
      count: t.Number(),
      processes: t.Array(
        t.Object({
          name: t.String(),
          node: t.Number(),
          state: t.String(),
          pid: t.Nullable(t.Number()),
          restarts: t.Number(),
          last_exit: t.Nullable(t.String()),
        }),
      ),
    },
    {
      title: 'ProcessType',
      description: 'A process type of a Procfile, with its processes on all nodes.',
    },
  )
export type WireProcessType = Json<typeof processTypeSchema>

const imageStatusSchema = () =>
  t.Object({
    pinned: t.Nullable(
      t.String({ description: 'The digest that all starts use; null if they follow the tag.' }),
    ),
    tag: t.Nullable(
      t.String({ description: 'What the tag resolves to; null if that is unknown.' }),
    ),
    has_moved: t.Boolean({ description: 'The tag now names another image than the pinned one.' }),
  })
export type ImageStatus = Json<typeof imageStatusSchema>

const instanceSchema = () =>
  t.Object({
    id: t.String(),
    pid: t.Number(),
    memory_bytes: t.Nullable(t.Number()),
    node: t.Number(),
  })

const runtimeSchema = () =>
  t.Object({
    concurrency: t.Number(),
    min_instances: t.Number(),
    max_instances: t.Optional(t.Nullable(t.Number())),
    network: t.String(),
    format: t.Optional(t.String()),
    image_status: t.Optional(imageStatusSchema()),
    isolation: t.Object({
      level: t.String(),
      measures: t.Array(t.Object({ name: t.String(), enforced: t.Boolean(), note: t.String() })),
    }),
    waiting: t.Number(),
    starting: t.Number(),
    idle: t.Number(),
    busy: t.Number(),
    paused: t.Number(),
    instances: t.Array(instanceSchema()),
    data_file: optional('A file that a web service wrote, and that will not be kept.'),
    rollout: t.Optional(
      t.Object({ state: oneOf(['running', 'failed']), reason: t.Optional(t.String()) }),
    ),
    is_service: t.Boolean(),
    is_static: t.Boolean(),
    tcp: t.Optional(tcpPortsSchema()),
    published: t.Optional(
      t.Array(t.String(), { description: 'Its published ports, such as `2222/tcp -> 22`.' }),
    ),
    holds_state: t.Boolean({ description: 'It has a volume or a private port.' }),
    serves_http: t.Optional(
      t.Boolean({ description: 'Set while an instance with private ports runs.' }),
    ),
    connections: t.Optional(
      t.Number({ description: 'Clients of its private ports. Absent if a node is too old.' }),
    ),
    restarts: t.Optional(
      t.Number({
        description:
          'How often an instance has crashed or failed its checks since each node started. ' +
          'Absent if a node is too old.',
      }),
    ),
    last_exit: t.Optional(
      t.Object({ reason: t.String(), at: t.String() }, { description: 'The last of `restarts`.' }),
    ),
    process_types: t.Optional(t.Array(processTypeSchema())),
  })
export type FnRuntime = Json<typeof runtimeSchema>

const namedFnSchema = () => t.Object({ ...storedFnSchema().properties, app_name: t.String() })

const runningFnSchema = () =>
  t.Object(
    { ...namedFnSchema().properties, ...runtimeSchema().properties },
    { title: 'RunningFn', description: 'A function with its runtime state.' },
  )
export type RunningFn = Json<typeof runningFnSchema>

/** A function that is deleted during the request has no runtime state. */
const fnReportSchema = () => t.Union([runningFnSchema(), namedFnSchema()])

const fnMatchesSchema = () =>
  t.Object(
    {
      count: t.Number({ description: 'The number of all matches.' }),
      items: t.Array(
        t.Object({
          fn_id: t.String(),
          app_id: t.String(),
          function: t.String({ description: '`app/name`' }),
          image: t.String(),
          memory: t.Number(),
          limits_memory: t.Boolean({ description: 'False if it may exceed `memory`.' }),
          timeout: t.Number(),
          updated_at: t.String(),
          version: t.Number({ description: 'The current version.' }),
          deployed_at: t.String({ description: 'When that version was created.' }),
          is_split: t.Boolean({ description: 'Other versions get a share of the calls.' }),
        }),
      ),
    },
    {
      title: 'FnMatches',
      description: 'A page of the functions that match, sorted by app and name.',
    },
  )

export type WireFnMatch = Json<typeof fnMatchesSchema>['items'][number]

const nameSchema = () => t.Object({ id: t.Number(), name: t.String() })

const routeSchema = () =>
  t.Object(
    {
      node: t.Nullable(nameSchema()),
      why: t.String({ description: 'A stable code for the decision.' }),
      reason: t.String({ description: 'The same in words.' }),
      seen_by: nameSchema(),
      items: t.Array(
        t.Object({
          id: t.Number(),
          name: t.String(),
          standing: t.String({ description: 'How suitable the node is for the next call.' }),
          free: t.Number({ description: 'Free slots: calls that could start immediately.' }),
          running: t.Number(),
          wait_ms: t.Number({ description: 'How long another call would wait for a slot.' }),
          cores_busy: t.Number({ description: 'CPU utilization, from 0 to 1.' }),
          has_memory: t.Boolean({ description: 'Whether there is memory for another instance.' }),
        }),
        { description: 'Nodes in order of preference. The first with capacity is the home node.' },
      ),
    },
    { title: 'Route', description: 'Where the receiving node would run the next call.' },
  )
export type WireRoute = Json<typeof routeSchema>

export const functionRoutes = {
  ...group({ tag: 'Functions', isReplicated: true })({
    'GET /fnd/v1/fns': {
      summary: 'List the functions of all apps',
      description: `Sorted by id, ${listedMax} to a page. \`next\` is absent on the last page.`,
      note: 'Pass `next` as `after` for the next page.',
      query: t.Object(
        {
          app_id: optional('Only the functions of this app.'),
          after: optional('`next` of the previous page.'),
        },
        { additionalProperties: true },
      ),
      response: json(
        () => t.Object({ items: t.Array(storedFnSchema()), next: t.Optional(t.String()) }),
        'A report',
      ),
    },
    'GET /fnd/v1/fns/:fn_id': {
      summary: 'Get a function with its runtime state',
      description:
        "Returns Fn's fields, the app's name, the settings, and this node's isolation and image " +
        'status. Counts of calls and instances cover all nodes, and each instance names its ' +
        '`node`. `Fnd-Missing-Nodes` lists the nodes that did not respond.',
      note: "The fields include `app_name`, `is_service`, `image_status` (`pinned`, the daemon's `tag`, `has_moved`), each instance's pid and memory, `connections`, `restarts` and `last_exit`.",
      params: fnParams,
      response: json(fnReportSchema, 'A report'),
      errors: [404],
    },
  }),
  ...group({ tag: 'Functions', isReplicated: true, isCounted: false })({
    'GET /fnd/v1/fns/search': {
      summary: 'Search the functions of all apps by name',
      note: 'It finds those whose `app/name` has every word of `search`, or equals `name`. Returns their `count`, and up to `limit` (50, at most 1000) from `offset`, by name, each with its current `version`.',
      query: t.Object(
        {
          ...namePageQuery,
          name: optional('Only the function with exactly this `app/name`'),
          app_id: optional('Only the functions of this app'),
        },
        { additionalProperties: true },
      ),
      response: json(fnMatchesSchema, 'The matches'),
      errors: [400],
    },
  }),
  ...group({ tag: 'Functions', isCounted: false })({
    'GET /fnd/v1/fns/:fn_id/route': {
      summary: 'Explain where the next call would run',
      description: "Returns the receiving node's view of each node, and its decision.",
      params: fnParams,
      response: json(routeSchema, 'The decision and its inputs'),
      errors: [404],
    },
  }),
  ...group({ tag: 'Invocation', isCounted: false })({
    'GET /fnd/v1/endpoints/:app/:fn': {
      summary: 'Get the URL at which a function is called by its id',
      description: 'Takes the names of the app and the function, and the role `invoke`.',
      note: 'Returns `invoke_url`.',
      params: t.Object({ app: t.String(), fn: t.String() }),
      response: json(() => t.Object({ invoke_url: t.String() }), 'An object with `invoke_url`'),
      errors: [404, 503],
    },
  }),
}

export function tcpPortsSchema() {
  const address = t.String({ description: '`host:port`, the same on every node.' })
  const is_for_tunnels = t.Optional(
    t.Boolean({
      description: 'The port is not in `tcp`, so only the users of a node can connect.',
    }),
  )
  return t.Array(t.Object({ port: t.Number(), address, is_for_tunnels }), {
    description: 'Its private ports.',
  })
}
