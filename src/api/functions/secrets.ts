/** Secrets of apps and functions. They can be set and removed; responses hold only their names. */
import { FndError } from '../../base/errors.ts'
import { ownerOfSecret, type SecretScope } from '../../store/state/kinds/secrets.ts'
import type { SecretsInput } from '../../wire/secrets.ts'
import { type AdminDeps, requireApp, requireFn } from '../admin.ts'
import type { Encrypter } from '../deploy/registries.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'

const valueBytesMax = 64 * 1024

export function secretsApi(deps: AdminDeps & { readonly secrets: Encrypter }): RouteHandlers {
  const { state, secrets, clock } = deps
  const appScope = (parameter: unknown): SecretScope => {
    const app = requireApp(state, parameter)
    return { appId: app.id, fnId: '' }
  }
  const fnScope = (parameter: unknown): SecretScope => {
    const fn = requireFn(state, parameter)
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
    { set = {}, unset = [] }: SecretsInput,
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
  return {
    'GET /fnd/v1/apps/:app_id/secrets': ({ params }) => list(appScope(params.app_id)),
    'GET /fnd/v1/fns/:fn_id/secrets': ({ params }) => list(fnScope(params.fn_id)),
    'PUT /fnd/v1/apps/:app_id/secrets': ({ params, body, request }) =>
      update(request, appScope(params.app_id), body),
    'PUT /fnd/v1/fns/:fn_id/secrets': ({ params, body, request }) =>
      update(request, fnScope(params.fn_id), body),
  }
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
