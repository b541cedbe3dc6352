import { FndError } from '../base/errors.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { isInvokeKeyValid, jwtKeySetting, requiresInvokeKey } from '../model/settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import { jwtError } from './jwt.ts'
import type { TokenFinder } from './request-headers.ts'

export interface CallTokens extends TokenFinder {
  /**
   * Whether `presented` is a token that may call the app. False if it is no token at all. Throws
   * `FndError` for one that is revoked, lacks the right, or cannot be confirmed.
   */
  mayCall(presented: string, appName: string, request: HttpRequest): boolean
}

/**
 * Rejects a call to an app that requires a key, unless the request has it in `Fnd-Invoke-Key` or,
 * for clients that can set nothing else, as a bearer token. One of fnd's tokens can replace the
 * key. A function with a `jwt_key` requires its JWT at every URL, not only under `/r/`.
 */
export function checkInvokeKey(
  { app, fn }: FnRoute,
  request: HttpRequest,
  tokens: CallTokens,
): void {
  const { headers } = request
  const jwtKey = fn.annotations[jwtKeySetting]
  const message = jwtKey && jwtError(headers, JSON.parse(jwtKey))
  if (message) throw new FndError('call-key-required', { message })
  if (!requiresInvokeKey(app.annotations)) return
  const own = headers.get('fnd-invoke-key')
  const bearer = /^Bearer +(\S+)$/i.exec(headers.get('authorization') ?? '')?.[1]
  const presented = own ?? bearer ?? null
  if (isInvokeKeyValid(app.annotations, presented)) return
  if (presented === null || !tokens.mayCall(presented, app.name, request)) {
    throw new FndError('call-key-required')
  }
}
