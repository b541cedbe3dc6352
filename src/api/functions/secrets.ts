/** Secrets of apps and functions. They can be set and removed; responses hold only their names. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import { ownerOfSecret, type SecretScope } from '../../store/state/kinds/secrets.ts'
import type { AdminDeps } from '../admin.ts'
import type { Encrypter } from '../deploy/registries.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import * as wire from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

const valueBytesMax = 64 * 1024

export const secretSchema = t.Object(
  { name: t.String(), updated_at: wire.updatedAtSchema },
  { description: 'The name of a secret. Its value is never returned.' },
)

export const secretsBody = wire.wireObject(
  {
    set: t.Optional(t.Record(t.String(), t.String(), { description: 'Values by name.' })),
    unset: t.Optional(t.Array(t.String(), { description: 'Names to remove.' })),
  },
  'Secrets that are not named are unchanged.',
)

function routesOf(owner: string, tag: string) {
  const common = { tags: [tag], security }
  const listed = { 200: json('SecretList', 'The secrets, sorted by name') }
  const list = {
    detail: {
      ...common,
      summary: `List the secrets of ${owner}`,
      description: 'Returns their names and when they were set.',
      responses: responses(listed, 404),
    },
  }
  const update = {
    body: secretsBody,
    detail: {
      ...common,
      summary: `Set and remove secrets of ${owner}`,
      description: 'Atomic. Secrets are stored encrypted, and running instances are replaced.',
      responses: responses(listed, 400, 404, 409, 413, 503),
    },
  }
  return { list, update }
}

const ofApp = routesOf('an app', 'Apps')
const ofFn = routesOf('a function', 'Functions')
const appParams = { params: t.Object({ app_id: wire.idParameter('Id of the app') }) }
const fnParams = { params: t.Object({ fn_id: wire.idParameter('Id of the function') }) }
const appPath = '/fnd/v1/apps/:app_id/secrets'
const fnPath = '/fnd/v1/fns/:fn_id/secrets'

export function secretsApi(deps: AdminDeps & { readonly secrets: Encrypter }) {
  const { state, secrets, clock } = deps
  const appScope = (parameter: unknown): SecretScope => {
    const app = state.app(idFrom(parameter))
    if (app === undefined) throw new FndError('app-not-found')
    return { appId: app.id, fnId: '' }
  }
  const fnScope = (parameter: unknown): SecretScope => {
    const fn = state.fn(idFrom(parameter))
    if (fn === undefined) throw new FndError('fn-not-found')
    return { appId: fn.appId, fnId: fn.id }
  }
  const list = (scope: SecretScope) => {
    const items = state
      .secrets(scope)
      .map(one => ({ name: one.name, updated_at: timeText(one.updatedMs) }))
    return jsonResponse({ items })
  }
  const update = async (
    request: Request,
    scope: SecretScope,
    { set = {}, unset = [] }: typeof secretsBody.static,
  ) => {
    const sealed = Object.entries(set).map(([name, value]) => {
      checkSecret(name, value)
      return [name, secrets.seal(value, ownerOfSecret(scope, name))]
    })
    if (sealed.length + unset.length === 0) throw invalid('set and unset are both empty')
    const change = { ...scope, atMs: clock.nowMs(), set: Object.fromEntries(sealed), unset }
    const outcome = await deps.guard.visitOf(request).propose({ type: 'secrets.update', ...change })
    if (!outcome.ok) throw new FndError(outcome.code)
    return list(scope)
  }
  return new Elysia()
    .get(appPath, ({ params }) => list(appScope(params.app_id)), { ...ofApp.list, ...appParams })
    .get(fnPath, ({ params }) => list(fnScope(params.fn_id)), { ...ofFn.list, ...fnParams })
    .put(appPath, ({ params, body, request }) => update(request, appScope(params.app_id), body), {
      ...ofApp.update,
      ...appParams,
    })
    .put(fnPath, ({ params, body, request }) => update(request, fnScope(params.fn_id), body), {
      ...ofFn.update,
      ...fnParams,
    })
}

function invalid(message: string): FndError {
  return new FndError('invalid-field', { field: 'set', message })
}

function checkSecret(name: string, value: string): void {
  // An invalid name is not echoed, because it may be a secret value passed by mistake.
  if (!/^[A-Za-z_]\w{0,127}$/.test(name)) {
    throw invalid('a secret name must be 1 to 128 letters, digits or _, and not start with a digit')
  }
  if (name.startsWith('FN_')) throw invalid(`${name}: names that begin with FN_ are reserved`)
  if (value.includes('\0')) throw invalid(`${name} must not contain a NUL character`)
  if (Buffer.byteLength(value) > valueBytesMax)
    throw invalid(`${name} is longer than ${valueBytesMax} bytes`)
}
