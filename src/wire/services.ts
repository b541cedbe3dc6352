/** Whether services and their workers run, and stopping and starting them. */
import { t } from 'elysia'
import { serviceStates } from '../model/services/state.ts'
import { startStages } from '../model/services/waiting-start.ts'
import { fnParams, oneOf, optional } from './fields.ts'
import { group, type Json, json, noBody } from './route.ts'

export const serviceSchema = () =>
  t.Object(
    {
      app_id: t.String(),
      fn_id: t.String(),
      function: t.String({ description: '`app/name`' }),
      type: t.String({ description: '`web`, or the name of a worker type.' }),
      state: oneOf(serviceStates),
      reason: t.String({ description: "It never contains the app's output." }),
      hint: optional('The suggested remedy.'),
      since: t.String({ description: 'When the state began.' }),
      wanted: t.Number({ description: 'How many should run without any request.' }),
      running: t.Number(),
      is_service: t.Boolean({ description: 'False for a function with a handler.' }),
      is_settled: t.Boolean({ description: 'False while the result of a start or stop is open.' }),
      exits_at_once: t.Boolean({ description: 'The worker ends early without an error.' }),
      replica_group: optional('The group of which it is a member. Worker types have none.'),
      is_primary: t.Optional(
        t.Boolean({ description: 'Whether it passes its primary check; absent if it has none.' }),
      ),
      check: t.Optional(
        t.Object(
          { path: t.String(), status: t.Number({ description: '0 without a response in 3 s.' }) },
          { description: 'With `check`: the result for a running service that speaks HTTP.' },
        ),
      ),
    },
    { title: 'ServiceState', description: 'The state of one process type in the whole cluster.' },
  )
export type WireService = Json<typeof serviceSchema>

const usageSchema = () =>
  t.Object(
    {
      app_id: t.String(),
      fn_id: t.String(),
      function: t.String({ description: '`app/name`' }),
      type: t.String({ description: '`web`, the name of a worker type, `release` or `exec`.' }),
      running: t.Number(),
      memory_bytes: t.Number({ description: 'Without the cache of files.' }),
      cpu_cores: t.Number({ description: '1 is one busy core.' }),
    },
    { title: 'ServiceUsage', description: 'What one process type uses in the whole cluster.' },
  )
export type WireServiceUsage = Json<typeof usageSchema>

const startSchema = () =>
  t.Object(
    {
      app_id: t.String(),
      fn: t.String({ description: 'The name of the service.' }),
      age_ms: t.Number(),
      stage: oneOf(startStages),
      reason: t.String({ description: 'What the start waits for.' }),
      awaited_port: t.Optional(t.Number()),
      open_ports: t.Array(t.Number()),
      output: t.String({ description: 'What its health command printed last.' }),
    },
    { title: 'Start', description: 'An instance of a service that is not ready yet.' },
  )
export type WireStart = Json<typeof startSchema>

const discardSchema = () =>
  t.Object(
    {
      function: t.String({ description: '`app/function`' }),
      path: t.String(),
      is_container: t.Boolean(),
      warning: t.String({ description: 'As a request that ends the service would word it.' }),
    },
    { title: 'Discard', description: 'A database outside a volume.' },
  )
export type WireDiscard = Json<typeof discardSchema>

export const serviceRoutes = group({ tag: 'Functions', isReplicated: true, isCounted: false })({
  'GET /fnd/v1/services': {
    summary: 'Get the states of services and their workers',
    description: 'It includes functions that are kept warm, have a volume, or are stopped.',
    query: t.Object(
      {
        fn_ids: optional('Only these functions, separated by commas.'),
        app_id: optional('Only this app'),
        check: optional('`true` requests `/` or the health path of each running web service.'),
      },
      { additionalProperties: true },
    ),
    response: json(() => t.Object({ items: t.Array(serviceSchema()) }), 'The worst comes first'),
  },
  'GET /fnd/v1/service-usage': {
    summary: 'Measure the memory and CPU use of services and their workers',
    description: 'It takes half a second, over which the CPU use is averaged.',
    query: t.Object({ app_id: optional('Only this app') }, { additionalProperties: true }),
    response: json(
      () => t.Object({ items: t.Array(usageSchema()), missing_nodes: t.Array(t.Number()) }),
      'The largest comes first',
    ),
  },
  'GET /fnd/v1/starts': {
    summary: "List the starts of an app's services that are under way",
    description: 'The list includes trial starts, whose app may not exist yet.',
    query: t.Object(
      { app: t.String({ description: 'The name of the app.' }) },
      { additionalProperties: true },
    ),
    response: json(() => t.Object({ items: t.Array(startSchema()) }), 'What each one waits for'),
  },
  'GET /fnd/v1/discards': {
    summary: 'List the databases that services would lose if they stopped',
    description: 'It names one database outside a volume for each running service that has any.',
    query: t.Object({
      fn_ids: optional('Ids of functions, separated by commas. Default: all.'),
      own_node: optional('`true` considers only the processes on the node that responds.'),
      restart: optional('With true, leaves out services that start the same container again'),
    }),
    response: json(() => t.Object({ items: t.Array(discardSchema()) }), 'The databases'),
  },
  'POST /fnd/v1/fns/:fn_id/stop': {
    summary: 'Stop a function',
    description: 'Callers get 503, queued calls wait, workers end, and the data stays.',
    params: fnParams,
    response: noBody('Its processes are being stopped'),
    errors: [404, 409],
  },
  'POST /fnd/v1/fns/:fn_id/start': {
    summary: 'Start a function that was stopped or has finished',
    params: fnParams,
    query: t.Object(
      { keep_finished: optional('`true` does not run a finished service again.') },
      { additionalProperties: true },
    ),
    response: noBody('Its processes are being started'),
    errors: [404, 409],
  },
})
