/** Finds where `fnd call` sends a call, and with which token. */

import { pausedSetting } from '../../model/queue/retry-policy.ts'
import { stoppedSetting } from '../../model/services/stopped.ts'
import { invokeKeySetting, privateSetting } from '../../model/settings/settings.ts'
import type { FndClient } from '../client.ts'
import { endpointOf, fnPathFrom, invokeEndpoint, requireFn } from '../objects.ts'

export interface Callee {
  /** `app/name` */
  readonly path: string
  readonly url: string
  /** Undefined if the function needs none, or the client has none that it may send. */
  readonly token: string | undefined
  readonly isPaused: boolean
  readonly isStopped: boolean
  readonly mayReadLogs: boolean
  /** The app has an invoke key, or the function is private. */
  readonly needsCredential: boolean
}

/** For an app with an invoke key, an `Authorization` among the `given` headers may be that key. */
export async function findCallee(
  client: FndClient,
  path: string,
  given?: Headers,
): Promise<Callee> {
  if (client.accessToken !== undefined) {
    // Without a leader this fails, and the lookups below say why or read the node's own state.
    const response = await client.open('GET /fnd/v1/whoami')
    const identity = response.ok ? await response.json() : undefined
    if (identity?.role === 'invoke') {
      return findByEndpoint(
        client,
        path.includes('/') ? path : `${identity.app ?? 'default'}/${path}`,
      )
    }
  }
  const { app, fn } = await requireFn(client, path)
  const isPrivate = fn.annotations?.[privateSetting] === true
  const lacksKey = app.annotations?.[invokeKeySetting] && !given?.has('authorization')
  const needsToken = isPrivate || lacksKey
  return {
    path: `${app.name}/${fn.name}`,
    url: safeUrlOf(
      client,
      endpointOf(fn, invokeEndpoint) ?? `/invoke/${fn.id}`,
      client.token !== undefined,
    ),
    token: needsToken ? client.token : undefined,
    isPaused: Boolean(fn.annotations?.[pausedSetting]),
    isStopped: fn.annotations?.[stoppedSetting] !== undefined,
    mayReadLogs: true,
    needsCredential: isPrivate || Boolean(app.annotations?.[invokeKeySetting]),
  }
}

/** A server's public URL may be plain HTTP, although the client has a safe way to that server. */
function safeUrlOf(client: FndClient, url: string, hasToken: boolean): string {
  if (!hasToken || client.maySendTokenTo(url) || !client.maySendTokenTo(client.callsUrl)) return url
  return `${client.callsUrl}${url.slice(url.lastIndexOf('/invoke/'))}`
}

async function findByEndpoint(client: FndClient, path: string): Promise<Callee> {
  const { appName, fnName } = fnPathFrom(path)
  const found = await client.request('GET /fnd/v1/endpoints/:app/:fn', { app: appName, fn: fnName })
  return {
    path,
    url: safeUrlOf(client, found.invoke_url, true),
    token: client.accessToken,
    isPaused: false,
    isStopped: false,
    mayReadLogs: false,
    needsCredential: true,
  }
}

/** Adds the token, unless the user has given a key. `Authorization` may be for the function. */
export function withCallToken(given: Headers | undefined, token: string | undefined): Headers {
  const headers = new Headers(given)
  if (token !== undefined && !headers.has('fnd-invoke-key')) headers.set('fnd-invoke-key', token)
  return headers
}

/**
 * Adds the token for which the caller is no visitor, and the error of a failed start includes the
 * function's output. It leaves the user's own headers as they are.
 */
export async function addOwnToken(
  client: FndClient,
  callee: Callee,
  headers: Headers,
): Promise<void> {
  const { token } = client
  const key = headers.get('fnd-invoke-key')
  if (token === undefined || key === token || !callee.mayReadLogs) return
  if (!client.maySendTokenTo(new URL(callee.url, client.url).href)) return
  const response = await client.open('GET /fnd/v1/whoami')
  // A server without authentication does not recognize the token, and would pass it on. One without
  // a leader cannot answer, but still accepts the admin token.
  const isRecognized = response.ok
    ? (await response.json()).name !== 'fnd:local'
    : response.status === 503 && client.accessToken === undefined
  if (!isRecognized) return
  if (key === null && !callee.needsCredential) headers.set('fnd-invoke-key', token)
  else if (!headers.has('authorization')) headers.set('authorization', `Bearer ${token}`)
}
