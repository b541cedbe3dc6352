/** Finds where `fnd call` sends a call, and with which token. */
import { pausedSetting } from '../../model/retry-policy.ts'
import { invokeKeySetting, privateSetting } from '../../model/settings.ts'
import type { FndClient } from '../client.ts'
import { endpointOf, fnPathFrom, invokeEndpoint, requireFn } from '../objects.ts'

export interface Callee {
  /** `app/name` */
  readonly path: string
  readonly url: string
  /** Undefined if the function needs none, or the client has none that it may send. */
  readonly token: string | undefined
  readonly isPaused: boolean
}

export async function findCallee(client: FndClient, path: string): Promise<Callee> {
  if (client.accessToken !== undefined) {
    // Without a leader this fails, and the lookups below say why or read the node's own state.
    const response = await client.send('/fnd/v1/whoami')
    const { role, app } = Object(response.ok && (await response.json()))
    if (role === 'invoke') {
      return findByEndpoint(client, path.includes('/') ? path : `${app ?? 'default'}/${path}`)
    }
  }
  const { app, fn } = await requireFn(client, path)
  const ofKey = app.annotations?.[invokeKeySetting] ? client.accessToken : undefined
  return {
    path: `${app.name}/${fn.name}`,
    url: endpointOf(fn, invokeEndpoint) ?? `/invoke/${fn.id}`,
    token: fn.annotations?.[privateSetting] === true ? client.token : ofKey,
    isPaused: Boolean(fn.annotations?.[pausedSetting]),
  }
}

async function findByEndpoint(client: FndClient, path: string): Promise<Callee> {
  const { appName, fnName } = fnPathFrom(path)
  const names = [appName, fnName].map(encodeURIComponent).join('/')
  const found = (await client.json('GET', `/fnd/v1/endpoints/${names}`)) as { invoke_url: string }
  return { path, url: found.invoke_url, token: client.accessToken, isPaused: false }
}

/** Adds the token, unless the user has given a credential. */
export function withCallToken(given: Headers | undefined, token: string | undefined): Headers {
  const headers = new Headers(given)
  const hasOwn = headers.has('fnd-invoke-key') || headers.has('authorization')
  if (token !== undefined && !hasOwn) headers.set('fnd-invoke-key', token)
  return headers
}
