/**
 * Registry credentials with which an app pulls its images. They can be set, replaced and removed.
 * Responses contain only the host and the username.
 */
import { FndError } from '../../base/errors.ts'
import { isDomain } from '../../model/images/reference.ts'
import { hostOf } from '../../model/images/registry-auth.ts'
import { ownerOfLogin, type RegistryLogin } from '../../model/objects.ts'
import type { RegistryInput, WireRegistry } from '../../wire/images.ts'
import { type AdminDeps, deletedResponse, requireApp } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'

/** Encrypts a secret for storage. The result can be decrypted only for the same `owner`. */
export interface Encrypter {
  seal(secret: string, owner: string): string
}

const secretLengthMax = 16 * 1024

function hostFrom(parameter: unknown): string {
  const host = hostOf(String(parameter))
  if (host.length > 255 || !isDomain(host)) {
    throw new FndError('registry-invalid', { field: 'host' })
  }
  return host
}

/** The secret part of a login. The username stays readable, so that it can be listed. */
function secretFrom(body: RegistryInput): { username: string; secret: string } {
  const { username = '', password = '', identity_token: token = '' } = body
  const invalid = (field: string, message: string): FndError =>
    new FndError('invalid-field', { field, message })
  if (token !== '' && password !== '') {
    throw invalid('identity_token', 'give either username and password, or identity_token')
  }
  if (token === '' && username === '') throw invalid('username', 'username is missing')
  if (token === '' && password === '') throw invalid('password', 'password is missing')
  if (username.includes(':')) throw invalid('username', 'username must not contain a colon')
  const isLong = [username, password, token].some(text => text.length > secretLengthMax)
  if (isLong)
    throw invalid('password', `credentials are at most ${secretLengthMax} characters long`)
  return { username, secret: JSON.stringify({ password, identityToken: token }) }
}

function registryToWire({ host, username, updatedMs }: RegistryLogin): WireRegistry {
  return { host, username, updated_at: timeText(updatedMs) }
}

export function registriesApi(deps: AdminDeps & { readonly secrets: Encrypter }): RouteHandlers {
  const { state, secrets, clock } = deps

  const mustFind = (appId: string, host: string): RegistryLogin => {
    const found = state.registries(appId).find(one => one.host === host)
    if (found === undefined) throw new FndError('registry-not-found')
    return found
  }

  return {
    'GET /fnd/v1/apps/:app_id/registries': ({ params }) => {
      const { id } = requireApp(state, params.app_id)
      return jsonResponse({ items: state.registries(id).map(registryToWire) })
    },
    'GET /fnd/v1/apps/:app_id/registries/:host': ({ params }) => {
      const { id } = requireApp(state, params.app_id)
      return jsonResponse(registryToWire(mustFind(id, hostFrom(params.host))))
    },
    'PUT /fnd/v1/apps/:app_id/registries/:host': async ({ params, body, request }) => {
      const appId = requireApp(state, params.app_id).id
      const host = hostFrom(params.host)
      const { username, secret } = secretFrom(body)
      // Encrypted before the proposal, because the Raft log is retained and replicated.
      const sealed = secrets.seal(secret, ownerOfLogin({ appId, host }))
      const login = { appId, host, username, sealed, updatedMs: clock.nowMs() }
      const outcome = await deps.guard
        .adminRequestOf(request)
        .propose({ type: 'registry.set', login })
      if (!outcome.ok) throw new FndError(outcome.code)
      return jsonResponse(registryToWire(login))
    },
    'DELETE /fnd/v1/apps/:app_id/registries/:host': async ({ params, request }) => {
      const appId = requireApp(state, params.app_id).id
      const host = hostFrom(params.host)
      return deletedResponse(
        await deps.guard.adminRequestOf(request).propose({ type: 'registry.delete', appId, host }),
      )
    },
  }
}
