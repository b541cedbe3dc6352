import { FndError } from '../base/errors.ts'
import type { HeaderReader, HttpRequest } from '../http/server/request.ts'
import {
  isInvokeKeyValid,
  isPrivate,
  jwtKeySetting,
  requiresInvokeKey,
} from '../model/settings/settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import { jwtError } from './jwt.ts'
import { basicPasswordOf, type TokenFinder } from './request-headers.ts'

export interface CallTokens extends TokenFinder {
  /**
   * The name of the token, if it may call the app. Undefined if `presented` is no token at all.
   * Throws `FndError` for one that is revoked, lacks the right, or cannot be confirmed.
   */
  callerOf(presented: string, appName: string, request: HttpRequest): string | undefined
  /**
   * Whether the request has a token that may call the app, or needs none because authentication is
   * off. Throws `FndError` for a token that is revoked or cannot be confirmed.
   */
  hasCallToken(request: HttpRequest, appName: string): boolean
}

/** No token has this name. */
const invokeKeyName = 'fnd:key'
const privateMessage =
  'This address is private; send a token or the invoke key of its app as "Authorization: Bearer <token>"'

/**
 * Rejects a call to a private function, or to an app that has an invoke key, unless the request has
 * that key or one of fnd's tokens. Returns the name of the credential; undefined if none is needed.
 * A function with a `jwt_key` requires its JWT at every URL, not only under `/r/`.
 */
export function checkInvokeKey(
  { app, fn }: FnRoute,
  request: HttpRequest,
  tokens: CallTokens,
): string | undefined {
  const { headers } = request
  const jwtKey = fn.annotations[jwtKeySetting]
  const message = jwtKey && jwtError(headers, JSON.parse(jwtKey))
  if (message) throw new FndError('call-key-required', { message })
  if (!isPrivate(fn.annotations) && !requiresInvokeKey(app.annotations)) return undefined
  const presented = headers.get('fnd-invoke-key') ?? authorizationOf(headers)
  if (presented !== undefined) {
    if (isInvokeKeyValid(app.annotations, presented)) return invokeKeyName
    const name = tokens.callerOf(presented, app.name, request)
    if (name !== undefined) return name
  }
  throw new FndError(
    'call-key-required',
    isPrivate(fn.annotations) ? { message: privateMessage } : {},
  )
}

/** Whether the caller is no visitor. Throws as `hasCallToken` does. */
export function hasCredential({ app }: FnRoute, request: HttpRequest, tokens: CallTokens): boolean {
  const isKey = (text: string) => isInvokeKeyValid(app.annotations, text)
  if (requiresInvokeKey(app.annotations) && credentialsOf(request.headers).some(isKey)) return true
  return tokens.hasCallToken(request, app.name)
}

/** Both credentials of a call, since a token may accompany an invoke key. */
export function credentialsOf(headers: HeaderReader): string[] {
  return [headers.get('fnd-invoke-key'), authorizationOf(headers)].flatMap(text => text ?? [])
}

/** A password serves the clients that take nothing but a URL. */
function authorizationOf(headers: HeaderReader): string | undefined {
  const authorization = headers.get('authorization') ?? ''
  return /^Bearer +(\S+)$/i.exec(authorization)?.[1] ?? basicPasswordOf(authorization)
}
