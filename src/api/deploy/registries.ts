/**
 * Registry credentials with which an app pulls its images. They can be set, replaced and removed.
 * Responses contain only the host and the username.
 */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import { isDomain } from '../../model/image-reference.ts'
import { type App, ownerOfLogin, type RegistryLogin } from '../../model/objects.ts'
import { hostOf } from '../../model/registry-auth.ts'
import { type AdminDeps, deletedResponse } from '../admin.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import * as wire from '../objects/schemas.ts'
import { json, noContent, responses, adminSecurity as security } from '../openapi-parts.ts'

/** Encrypts a secret for storage. The result can be decrypted only for the same `owner`. */
export interface Encrypter {
  seal(secret: string, owner: string): string
}

export const registrySchema = t.Object(
  {
    host: t.String({ description: 'As in image names; `docker.io` for Docker Hub.' }),
    username: t.String({ description: 'Empty with an identity token.' }),
    updated_at: wire.updatedAtSchema,
  },
  { description: 'A registry for which an app has credentials. Passwords are never returned.' },
)

export const registryBody = wire.wireObject(
  {
    username: t.Optional(t.String()),
    password: t.Optional(t.String({ description: 'A password or an access token.' })),
    identity_token: t.Optional(
      t.String({ description: 'The token from `docker login`. Replaces username and password.' }),
    ),
  },
  'Credentials of a registry.',
)

const secretLengthMax = 16 * 1024
const appParams = t.Object({ app_id: wire.idParameter('Id of the app') })
const params = t.Object({
  app_id: wire.idParameter('Id of the app'),
  host: wire.idParameter('`host` or `host:port`; `docker.io` for Docker Hub'),
})
const tags = ['Images']
const path = '/fnd/v1/apps/:app_id/registries'

const listRoute = {
  params: appParams,
  detail: {
    tags,
    security,
    summary: 'List the registries that an app has credentials for',
    description: 'Returns hosts and usernames.',
    responses: responses({ 200: json('RegistryList', 'The registries, sorted by host') }, 404),
  },
}

const getRoute = {
  params,
  detail: {
    tags,
    security,
    summary: 'Check whether an app has credentials for a registry',
    description: 'Returns the host and the username.',
    responses: responses({ 200: json('Registry', 'The app has credentials') }, 400, 404),
  },
}

const putRoute = {
  params,
  body: registryBody,
  detail: {
    tags,
    security,
    summary: 'Set the credentials of an app for a registry',
    description: 'Replaces earlier credentials. They are stored encrypted and never returned.',
    responses: responses({ 200: json('Registry', 'Stored') }, 400, 404, 413),
  },
}

const deleteRoute = {
  params,
  detail: {
    tags,
    security,
    summary: 'Remove the credentials of an app for a registry',
    description: "Later pulls from that registry use the node's own credentials, if any.",
    responses: responses(noContent, 400, 404),
  },
}

function hostFrom(parameter: unknown): string {
  const host = hostOf(String(parameter))
  if (host.length > 255 || !isDomain(host)) {
    throw new FndError('registry-invalid', { field: 'host' })
  }
  return host
}

/** The secret part of a login. The username stays readable, so that it can be listed. */
function secretFrom(body: typeof registryBody.static): { username: string; secret: string } {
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

function registryToWire({ host, username, updatedMs }: RegistryLogin): object {
  return { host, username, updated_at: timeText(updatedMs) }
}

export function registriesApi(deps: AdminDeps & { readonly secrets: Encrypter }) {
  const { state, secrets, clock } = deps

  const mustFindApp = (parameter: unknown): App => {
    const app = state.app(idFrom(parameter))
    if (app === undefined) throw new FndError('app-not-found')
    return app
  }

  const mustFind = (appId: string, host: string): RegistryLogin => {
    const found = state.registries(appId).find(one => one.host === host)
    if (found === undefined) throw new FndError('registry-not-found')
    return found
  }

  return new Elysia()
    .get(
      path,
      ({ params }) => {
        const { id } = mustFindApp(params.app_id)
        return jsonResponse({ items: state.registries(id).map(registryToWire) })
      },
      listRoute,
    )
    .get(
      `${path}/:host`,
      ({ params }) => {
        const { id } = mustFindApp(params.app_id)
        return jsonResponse(registryToWire(mustFind(id, hostFrom(params.host))))
      },
      getRoute,
    )
    .put(
      `${path}/:host`,
      async ({ params, body, request }) => {
        const appId = mustFindApp(params.app_id).id
        const host = hostFrom(params.host)
        const { username, secret } = secretFrom(body)
        // Encrypted before the proposal, because the Raft log is retained and replicated.
        const sealed = secrets.seal(secret, ownerOfLogin({ appId, host }))
        const login = { appId, host, username, sealed, updatedMs: clock.nowMs() }
        const outcome = await deps.guard.visitOf(request).propose({ type: 'registry.set', login })
        if (!outcome.ok) throw new FndError(outcome.code)
        return jsonResponse(registryToWire(login))
      },
      putRoute,
    )
    .delete(
      `${path}/:host`,
      async ({ params, request }) => {
        const appId = mustFindApp(params.app_id).id
        const host = hostFrom(params.host)
        return deletedResponse(
          await deps.guard.visitOf(request).propose({ type: 'registry.delete', appId, host }),
        )
      },
      deleteRoute,
    )
}
