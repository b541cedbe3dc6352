/** Secrets of apps and functions. They can be set and removed; responses hold only their names. */

import { FndError } from '../../base/errors.ts'
import { fileSecretPrefix } from '../../model/images/mounted-files.ts'
import { deployedSecretsOf } from '../../model/settings/settings.ts'
import {
  ownerOfSecret,
  type SecretScope,
  secretsMax,
} from '../../store/state/kinds/secrets/secrets.ts'
import type { SecretsInput } from '../../wire/secrets.ts'
import { type AdminDeps, fnStampFrom, requireApp, requireFn } from '../admin.ts'
import type { Encrypter } from '../deploy/registries.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { checkName } from '../objects/validate.ts'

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
  const itemsOf = (scope: SecretScope) =>
    state.secrets(scope).map(one => ({ name: one.name, updated_at: timeText(one.updatedMs) }))
  const list = (scope: SecretScope) => jsonResponse({ items: itemsOf(scope) })
  /** `pendingName` is that of a function which does not exist yet. */
  const update = async (
    request: Request,
    scope: SecretScope,
    { set = {}, unset = [] }: SecretsInput,
    pendingName?: string,
  ) => {
    checkSecretCount(set)
    const sealed = Object.entries(set).map(([name, value]) => {
      checkSecret(name, value, deployedSecretsOf(state.fn(scope.fnId)).includes(name))
      return [name, secrets.seal(value, ownerOfSecret(scope, name))]
    })
    if (sealed.length + unset.length === 0) throw invalid('set and unset are both empty')
    const change = { ...scope, atMs: clock.nowMs(), set: Object.fromEntries(sealed), unset }
    const outcome = await deps.guard
      .adminRequestOf(request)
      .propose(
        pendingName === undefined
          ? { type: 'secrets.update', ...change }
          : { type: 'secrets.prepare', ...change, name: pendingName },
      )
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
    'GET /fnd/v1/apps/:app_id/pending-secrets': ({ params }) => {
      const items = state
        .pendingFns(requireApp(state, params.app_id).id)
        .flatMap(fn => itemsOf(fn).map(one => ({ function: fn.name, ...one })))
      return jsonResponse({ items })
    },
    'PUT /fnd/v1/apps/:app_id/pending-secrets/:name': ({ params, body, request }) => {
      const { name } = params
      const appId = requireApp(state, params.app_id).id
      checkName(name, 'fn')
      const [fn] = state.fns({ appId, name }, { after: '', limit: 1 })
      if (fn !== undefined) return update(request, { appId, fnId: fn.id }, body)
      const { id: fnId } = fnStampFrom(deps, { app_id: appId, name })
      return update(request, { appId, fnId }, body, name)
    },
  }
}

function invalid(message: string): FndError {
  return new FndError('invalid-field', { field: 'set', message })
}

/** The state machine checks the total, but only after all values have been encrypted. */
export function checkSecretCount(values: object): void {
  if (Object.keys(values).length > secretsMax) throw new FndError('secrets-too-many')
}

/** Images take names such as `discovery.type` from a deploy. Typed, that may be a pasted value. */
export function checkSecret(name: string, value: string, isDeployed: boolean): void {
  const mayHaveDots = isDeployed || name.startsWith(fileSecretPrefix)
  // An invalid name is not echoed, because it may be a secret value passed by mistake.
  if (!/^[A-Za-z_]\w{0,127}$/.test(mayHaveDots ? name.replace(/[.-]/g, '_') : name)) {
    throw invalid('a secret name must be 1 to 128 letters, digits or _, and not start with a digit')
  }
  if (name.startsWith('FN_')) throw invalid(`${name}: names that begin with FN_ are reserved`)
  if (value.includes('\0')) throw invalid(`${name} must not contain a NUL character`)
  if (Buffer.byteLength(value) > valueBytesMax)
    throw invalid(`${name} is longer than ${valueBytesMax} bytes`)
}
