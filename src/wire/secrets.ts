/** Secrets of apps and functions. */
import { t } from 'elysia'
import { appParams, fnParams, listOf, updatedAtSchema, wireObject } from './fields.ts'
import { group, type Json, json } from './route.ts'

const secretSchema = () =>
  t.Object(
    { name: t.String(), updated_at: updatedAtSchema },
    { title: 'Secret', description: 'The name of a secret. Its value is never returned.' },
  )
export type WireSecret = Json<typeof secretSchema>

const pendingSecretSchema = () =>
  t.Object(
    { function: t.String(), name: t.String(), updated_at: updatedAtSchema },
    { title: 'PendingSecret', description: 'A secret of a function that is not deployed yet.' },
  )
export type WirePendingSecret = Json<typeof pendingSecretSchema>

const pendingParams = t.Object({
  ...appParams.properties,
  name: t.String({ description: 'The name that the function will have.' }),
})

const secretsBody = wireObject(
  {
    set: t.Optional(t.Record(t.String(), t.String(), { description: 'Values by name.' })),
    unset: t.Optional(t.Array(t.String(), { description: 'Names to remove.' })),
  },
  'Secrets that are not named are unchanged.',
)
export type SecretsInput = typeof secretsBody.static

export const secretRoutes = {
  ...group({ tag: 'Apps', isReplicated: true })({
    'GET /fnd/v1/apps/:app_id/secrets': {
      summary: 'List the secrets of an app',
      description: 'Returns their names and when they were set.',
      params: appParams,
      response: json(listOf(secretSchema), 'The secrets, sorted by name'),
      errors: [404],
    },
    'PUT /fnd/v1/apps/:app_id/secrets': {
      summary: 'Set and remove secrets of an app',
      description: 'Atomic. Secrets are stored encrypted, and running instances are replaced.',
      note: '`set` has values, and `unset` has names.',
      params: appParams,
      body: secretsBody,
      response: json(listOf(secretSchema), 'The secrets, sorted by name'),
      errors: [400, 404, 409, 413],
    },
    'GET /fnd/v1/apps/:app_id/pending-secrets': {
      summary: 'List the secrets of functions that are not deployed yet',
      description: 'Returns their functions, their names and when they were set.',
      params: appParams,
      response: json(listOf(pendingSecretSchema), 'The secrets, sorted by function and name'),
      errors: [404],
    },
    'PUT /fnd/v1/apps/:app_id/pending-secrets/:name': {
      summary: 'Set and remove secrets of a function before its first deploy',
      description: 'The function gets them when it is created, or at once if it exists.',
      note: '`set` has values, and `unset` has names.',
      params: pendingParams,
      body: secretsBody,
      response: json(listOf(secretSchema), "The function's secrets, sorted by name"),
      errors: [400, 404, 409, 413],
    },
  }),
  ...group({ tag: 'Functions', isReplicated: true })({
    'GET /fnd/v1/fns/:fn_id/secrets': {
      summary: 'List the secrets of a function',
      description: 'Returns their names and when they were set.',
      params: fnParams,
      response: json(listOf(secretSchema), 'The secrets, sorted by name'),
      errors: [404],
    },
    'PUT /fnd/v1/fns/:fn_id/secrets': {
      summary: 'Set and remove secrets of a function',
      description: 'Atomic. Secrets are stored encrypted, and running instances are replaced.',
      note: '`set` has values, and `unset` has names.',
      params: fnParams,
      body: secretsBody,
      response: json(listOf(secretSchema), 'The secrets, sorted by name'),
      errors: [400, 404, 409, 413],
    },
  }),
}
