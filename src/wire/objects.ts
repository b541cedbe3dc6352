/** Apps, functions and triggers in Fn's API v2. Unknown fields of a request are ignored. */
import { t } from 'elysia'
import { idForm } from '../base/ids/ids.ts'
import { functionSettings } from '../model/settings/function-settings.ts'
import type { Setting } from '../model/settings/setting.ts'
import {
  annotationsSchema,
  appParams,
  configSchema,
  createdAtSchema,
  fnParams,
  idParameter,
  integer,
  listOf,
  optional,
  pageQuery,
  updatedAtSchema,
  wireObject,
} from './fields.ts'
import { group, type Json, json, noBody } from './route.ts'

const { limits } = functionSettings

function describeLimit(subject: string, setting: Setting): string {
  return `${subject}: ${setting.type.range}. Default ${setting.default}.`
}

const emptyConfigSchema = t.Array(t.String(), {
  description: 'Names of variables to set to an empty string. Responses list them in `config`.',
})

const idSchema = t.String({ description: 'Assigned by the server.' })

const nameQuery = optional('Filter by exact name.')

const appFields = t.Object({
  id: idSchema,
  name: t.String({
    description: 'Up to 255 bytes of letters, digits, `_` and `-`. Never changes.',
  }),
  config: t.Optional(configSchema),
  empty_config: t.Optional(emptyConfigSchema),
  annotations: t.Optional(annotationsSchema),
  syslog_url: optional('Syslog URL for logs: tcp, udp, unix, unixgram or tcp+tls.'),
  shape: optional('`GENERIC_X86`, `GENERIC_ARM`, `GENERIC_X86_ARM` or empty.'),
  created_at: createdAtSchema,
  updated_at: updatedAtSchema,
})

export const appSchema = wireObject(
  t.Partial(appFields).properties,
  'A group of functions that share configuration and a URL prefix.',
  'App',
)

const fnFields = t.Object({
  id: idSchema,
  name: t.String({ description: 'Up to 255 bytes, safe in a URL path. Unique in its app.' }),
  app_id: t.String({ description: 'The app it belongs to. Never changes.' }),
  image: t.String({
    description: 'A Docker reference, or `bundle:sha256-<hex>` of an uploaded bundle.',
  }),
  memory: integer({ minimum: 0, description: describeLimit('Memory limit', limits.memoryMb) }),
  timeout: integer({ description: describeLimit('Time limit of a call', limits.timeoutS) }),
  idle_timeout: integer({
    description: describeLimit('Lifetime of an idle instance', limits.idleTimeoutS),
  }),
  config: configSchema,
  empty_config: t.Optional(emptyConfigSchema),
  annotations: t.Optional(annotationsSchema),
  shape: optional("The app's shape when the function was created."),
  created_at: createdAtSchema,
  updated_at: updatedAtSchema,
})

export const fnSchema = wireObject(
  t.Partial(fnFields).properties,
  'Code and its settings. The settings that Fn lacks are `fnd.io/*` annotations, such as ' +
    '`fnd.io/concurrency`.',
  'Fn',
)

const triggerFields = t.Object({
  id: idSchema,
  name: t.String({
    description: 'Up to 255 bytes of letters, digits, `_` and `-`. Unique in its function.',
  }),
  app_id: t.String({ description: 'The app it belongs to. Never changes.' }),
  fn_id: t.String({ description: 'The function to call, in the same app.' }),
  type: t.String({ description: '`http`.' }),
  source: t.String({
    description:
      'Path under `/t/<app>`, with a leading slash. Unique in its app. `/api/*` matches ' +
      '`/api` and everything below it; `/users/:id` has a parameter.',
  }),
  annotations: t.Optional(annotationsSchema),
  created_at: createdAtSchema,
  updated_at: updatedAtSchema,
})

const triggerSchema = wireObject(
  t.Partial(triggerFields).properties,
  'A URL that calls a function.',
  'Trigger',
)

export type FnFields = typeof fnSchema.static

export const storedAppSchema = () =>
  t.Object(appFields.properties, {
    title: 'StoredApp',
    description: appSchema.description ?? '',
  })
export type WireApp = Json<typeof storedAppSchema>

export const storedFnSchema = () =>
  t.Object(fnFields.properties, { title: 'StoredFn', description: fnSchema.description ?? '' })
export type WireFn = Json<typeof storedFnSchema>

export const storedTriggerSchema = () =>
  t.Object(triggerFields.properties, {
    title: 'StoredTrigger',
    description: triggerSchema.description ?? '',
  })
export type WireTrigger = Json<typeof storedTriggerSchema>

const appNetworkSchema = () =>
  t.Object({ gaps: t.Array(t.Object({ nodes: t.Array(t.String()), message: t.String() })) })
export type WireNetworkGap = Json<typeof appNetworkSchema>['gaps'][number]

const triggerParams = t.Object({ trigger_id: idParameter('Id of the trigger') })

export const objectRoutes = {
  ...group({ tag: 'Apps', isReplicated: true })({
    'GET /v2/apps': {
      summary: 'List apps',
      description: 'Sorted by name and paginated.',
      query: t.Object({ ...pageQuery, name: nameQuery }, { additionalProperties: true }),
      response: json(listOf(storedAppSchema, 'AppList'), 'A page of apps'),
      errors: [400],
    },
    'POST /v2/apps': {
      summary: 'Create an app',
      description: 'Names are unique.',
      body: appSchema,
      response: json(storedAppSchema, 'The created app'),
      errors: [400, 409, 413],
    },
    'GET /v2/apps/:app_id': {
      summary: 'Get an app',
      description: 'Looks up by id; use the list with `name` to find an id.',
      params: appParams,
      response: json(storedAppSchema, 'The app'),
      errors: [404],
    },
    'GET /fnd/v1/apps/:app_id/network': {
      summary: "Show what is not in force of an app's firewall and service names",
      description: 'Nodes that do not respond are left out.',
      note: 'Each of its `gaps` has the names of `nodes`, and a `message`.',
      params: appParams,
      response: json(appNetworkSchema, 'Without gaps if everything is in force'),
      errors: [404],
    },
    'PUT /v2/apps/:app_id': {
      summary: 'Update an app',
      description: 'Omitted fields keep their value. The name cannot change.',
      params: appParams,
      body: appSchema,
      response: json(storedAppSchema, 'The updated app'),
      errors: [400, 404, 409, 413],
    },
    'DELETE /v2/apps/:app_id': {
      summary: 'Delete an app',
      description: 'Also deletes its functions and triggers.',
      params: appParams,
      response: noBody('Deleted'),
      errors: [404],
    },
  }),
  ...group({ tag: 'Functions', isReplicated: true })({
    'GET /v2/fns': {
      summary: 'List the functions of an app',
      description: 'Sorted by name and paginated. The list is empty for an unknown app.',
      query: t.Object(
        {
          ...pageQuery,
          app_id: optional('Id of the app. Required.'),
          name: nameQuery,
        },
        { additionalProperties: true },
      ),
      response: json(listOf(storedFnSchema, 'FnList'), 'A page of functions'),
      errors: [400],
    },
    'POST /v2/fns': {
      summary: 'Create a function',
      description: 'The image is not checked until the first call.',
      query: t.Object(
        {
          id: t.Optional(
            t.String({
              pattern: idForm.source,
              description: 'An id to keep, as `fnd import` does.',
            }),
          ),
        },
        { additionalProperties: true },
      ),
      body: fnSchema,
      response: json(storedFnSchema, 'The created function'),
      errors: [400, 404, 409, 413],
    },
    'GET /v2/fns/:fn_id': {
      summary: 'Get a function',
      description: 'The annotation `fnproject.io/fn/invokeEndpoint` is the URL that calls it.',
      params: fnParams,
      response: json(storedFnSchema, 'The function'),
      errors: [404],
    },
    'PUT /v2/fns/:fn_id': {
      summary: 'Update a function',
      description:
        'Omitted or zero fields keep their value. The name, app and shape cannot change.',
      params: fnParams,
      body: fnSchema,
      response: json(storedFnSchema, 'The updated function'),
      errors: [400, 404, 413],
    },
    'DELETE /v2/fns/:fn_id': {
      summary: 'Delete a function',
      description: 'Also deletes its triggers.',
      params: fnParams,
      response: noBody('Deleted'),
      errors: [404],
    },
  }),
  ...group({ tag: 'Triggers', isReplicated: true })({
    'GET /v2/triggers': {
      summary: 'List the triggers of an app',
      description: 'Sorted by name and paginated.',
      query: t.Object(
        {
          ...pageQuery,
          app_id: optional('Id of the app. Required.'),
          fn_id: optional('Id of the function.'),
          name: nameQuery,
        },
        { additionalProperties: true },
      ),
      response: json(listOf(storedTriggerSchema, 'TriggerList'), 'A page of triggers'),
      errors: [400],
    },
    'POST /v2/triggers': {
      summary: 'Create a trigger',
      description: 'Triggers may share a source if their `fnd.io/methods` do not overlap.',
      body: triggerSchema,
      response: json(storedTriggerSchema, 'The created trigger'),
      errors: [400, 404, 409, 413],
    },
    'GET /v2/triggers/:trigger_id': {
      summary: 'Get a trigger',
      description: 'The annotation `fnproject.io/trigger/httpEndpoint` is its URL.',
      params: triggerParams,
      response: json(storedTriggerSchema, 'The trigger'),
      errors: [404],
    },
    'PUT /v2/triggers/:trigger_id': {
      summary: 'Update a trigger',
      description: 'Name, function, source and annotations may change.',
      params: triggerParams,
      body: triggerSchema,
      response: json(storedTriggerSchema, 'The updated trigger'),
      errors: [400, 404, 409, 413],
    },
    'DELETE /v2/triggers/:trigger_id': {
      summary: 'Delete a trigger',
      description: 'Its function is not deleted.',
      params: triggerParams,
      response: noBody('Deleted'),
      errors: [404],
    },
    'GET /v2/runner/apps/:app_id/triggerBySource/:type/*': {
      summary: 'Find a trigger by its source',
      description:
        "For Fn's load balancer nodes: the source keeps its slash, so two slashes follow the " +
        'type.',
      note: 'It returns the oldest trigger with that source.',
      params: t.Object({
        app_id: idParameter('Id of the app'),
        type: idParameter('`http`'),
        '*': idParameter('The source, with its leading slash'),
      }),
      response: json(storedTriggerSchema, 'The trigger'),
      errors: [404],
    },
  }),
}
