/** API v1 of Fn 0.3 and IronFunctions, and the management API of fnlb. */
import { t } from 'elysia'
import {
  annotationsSchema,
  configSchema,
  createdAtSchema,
  integer,
  oneOf,
  updatedAtSchema,
} from './fields.ts'
import { bytes, group, type Json, json } from './route.ts'

const sharedFields = {
  config: { ...configSchema, additionalProperties: t.String() },
  annotations: annotationsSchema,
  created_at: createdAtSchema,
  updated_at: updatedAtSchema,
}

export const v1AppFields = t.Partial(
  t.Object({ name: t.String(), syslog_url: t.String(), ...sharedFields }),
)

export const v1RouteFields = t.Partial(
  t.Object({
    path: t.String({ description: 'The path under `/r/<app>`, starting with `/`. Immutable.' }),
    image: t.String(),
    memory: integer({ minimum: 0, description: 'MB. Default 128.' }),
    type: t.String({ description: '`sync` or `async`.' }),
    format: t.String({ description: '`default`, `http`, `json`, `cloudevent` or `http-stream`.' }),
    timeout: integer({ description: 'Seconds a call may take. Default 30.' }),
    idle_timeout: integer({ description: 'Seconds an idle container is kept. Default 30.' }),
    headers: t.Object({}, { additionalProperties: t.Array(t.String()) }),
    cpus: t.String({ description: 'CPU limit: `100m` or `0.1`.' }),
    tmpfs_size: integer({ minimum: 0, description: 'Size of `/tmp` in MB.' }),
    max_concurrency: integer({ description: 'Maximum hot containers on each node.' }),
    jwt_key: t.String({ description: 'Calls need a JWT signed with this key.' }),
    ...sharedFields,
  }),
)

const appBody = { type: 'application/json', schema: () => t.Object({ app: v1AppFields }) }
const routeBody = { type: 'application/json', schema: () => t.Object({ route: v1RouteFields }) }

export const v1ErrorSchema = () =>
  t.Object(
    { request_id: t.Optional(t.String()), error: t.Object({ message: t.String() }) },
    { title: 'V1Error' },
  )

const v1AppSchema = () =>
  t.Object(
    {
      ...v1AppFields.properties,
      id: t.Optional(t.String()),
      config: t.Optional(t.Nullable(configSchema)),
    },
    { title: 'V1App', description: 'An app. IronFunctions shows only its name and config.' },
  )
export type V1App = Json<typeof v1AppSchema>

const v1RouteSchema = () =>
  t.Object(
    { ...v1RouteFields.properties, app_id: t.Optional(t.String()), app_name: t.String() },
    { title: 'V1Route', description: 'An HTTP trigger with its function.' },
  )
export type V1Route = Json<typeof v1RouteSchema>

const v1CallSchema = () =>
  t.Object(
    {
      id: t.String(),
      status: t.String(),
      error: t.Optional(t.String()),
      app_id: t.String(),
      app_name: t.String(),
      path: t.String(),
      created_at: t.String(),
      started_at: t.String(),
      completed_at: t.String(),
    },
    { title: 'V1Call', description: 'The record of a call.' },
  )
export type V1Call = Json<typeof v1CallSchema>

const taskSchema = () =>
  t.Object(
    {
      id: t.String(),
      app_name: t.String(),
      path: t.String(),
      image: t.String(),
      priority: t.Number(),
      timeout: t.Number(),
      payload: t.String(),
      env_vars: t.Record(t.String(), t.String()),
      created_at: t.String(),
    },
    { title: 'V1Task', description: 'A queued call for a runner of IronFunctions.' },
  )
export type V1Task = Json<typeof taskSchema>

const messageSchema = () => t.Object({ message: t.String() })

const oneAppSchema = () => t.Object({ message: t.String(), app: v1AppSchema() })

const oneRouteSchema = () => t.Object({ message: t.String(), route: v1RouteSchema() })

const routeListSchema = () =>
  t.Object({
    message: t.String(),
    next_cursor: t.Optional(t.String()),
    routes: t.Array(v1RouteSchema()),
  })

export const lbMessageSchema = () => t.Object({ msg: t.String() })

const sampleSchema = () =>
  t.Object({
    timestamp: t.String(),
    tp: t.Number(),
    node: t.String(),
    func: t.String(),
    wait: t.Number(),
  })

export const compatRoutes = {
  ...group({ tag: 'API v1', isReplicated: true, isRaw: true })({
    'GET /v1/apps': {
      summary: 'List apps',
      rawQuery: ['cursor', 'per_page'],
      response: json(() =>
        t.Object({
          message: t.String(),
          next_cursor: t.Optional(t.String()),
          apps: t.Array(v1AppSchema()),
        }),
      ),
    },
    'POST /v1/apps': {
      summary: 'Create an app',
      rawBody: appBody,
      response: json(oneAppSchema),
    },
    'GET /v1/apps/:app': {
      summary: 'Get an app',
      response: json(oneAppSchema),
    },
    'PATCH /v1/apps/:app': {
      summary: 'Update an app',
      rawBody: appBody,
      response: json(oneAppSchema),
    },
    'DELETE /v1/apps/:app': {
      summary: 'Delete an app',
      response: json(messageSchema),
    },
    'GET /v1/routes': {
      summary: 'List the routes of all apps',
      rawQuery: ['image'],
      response: json(routeListSchema),
    },
    'GET /v1/apps/:app/routes': {
      summary: 'List routes',
      rawQuery: ['image', 'cursor', 'per_page'],
      response: json(routeListSchema),
    },
    'POST /v1/apps/:app/routes': {
      summary: 'Create a route',
      rawBody: routeBody,
      response: json(oneRouteSchema),
    },
    'GET /v1/apps/:app/routes/*': {
      summary: 'Get a route',
      response: json(oneRouteSchema),
    },
    'PUT /v1/apps/:app/routes/*': {
      summary: 'Create or update a route',
      rawBody: routeBody,
      response: json(oneRouteSchema),
    },
    'PATCH /v1/apps/:app/routes/*': {
      summary: 'Update a route',
      rawBody: routeBody,
      response: json(oneRouteSchema),
    },
    'DELETE /v1/apps/:app/routes/*': {
      summary: 'Delete a route',
      response: json(messageSchema),
    },
  }),
  ...group({ tag: 'API v1', isReplicated: true, isCounted: false, isRaw: true })({
    'GET /v1/apps/:app/calls': {
      summary: 'List calls, newest first',
      rawQuery: ['path', 'from_time', 'to_time', 'cursor', 'per_page'],
      response: json(() =>
        t.Object({ message: t.String(), next_cursor: t.String(), calls: t.Array(v1CallSchema()) }),
      ),
    },
    'GET /v1/apps/:app/calls/:call': {
      summary: 'Get a call',
      response: json(() => t.Object({ message: t.String(), call: v1CallSchema() })),
    },
    'GET /v1/apps/:app/calls/:call/log': {
      summary: 'Get the log of a call',
      otherType: 'text/plain',
      response: json(() =>
        t.Object({ message: t.String(), log: t.Object({ call_id: t.String(), log: t.String() }) }),
      ),
    },
  }),
  ...group({ tag: 'API v1', isCounted: false, isRaw: true })({
    'GET /tasks': {
      summary: 'Reserve a task',
      note: 'IronFunctions has tasks for external consumers of the queue.',
      statuses: [202],
      response: json(() => t.Nullable(taskSchema())),
    },
    'DELETE /tasks': {
      summary: 'Finish a task',
      statuses: [202],
      response: json(() => t.Record(t.String(), t.Unknown())),
    },
    'GET /stats': {
      summary: 'Count queued, running and finished calls',
      note: 'These are the [call counts](../fn/api-v1.md#calls) of IronFunctions. Access is as for `/metrics`.',
      response: json(() =>
        t.Object({ Queue: t.Number(), Running: t.Number(), Complete: t.Number() }),
      ),
    },
  }),
  ...group({ tag: 'fnlb', isCounted: false, isRaw: true })({
    'GET /1/lb/nodes': {
      summary: 'List the nodes',
      response: json(() => t.Object({ nodes: t.Record(t.String(), oneOf(['online', 'offline'])) })),
    },
    'PUT /1/lb/nodes': {
      summary: 'Add a node',
      response: json(lbMessageSchema),
    },
    'DELETE /1/lb/nodes': {
      summary: 'Remove a node',
      response: json(lbMessageSchema),
    },
    'GET /1/lb/stats': {
      summary: 'Get calls and wait times for each second of the last minute',
      response: json(() => t.Object({ stats: t.Nullable(t.Array(sampleSchema())) })),
    },
    'GET /1/lb/dash': {
      summary: 'Get a dashboard page with charts of the stats',
      response: bytes('text/html'),
    },
  }),
}
