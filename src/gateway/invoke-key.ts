import { FndError } from '../base/errors.ts'
import type { HeaderReader } from '../http/server/request.ts'
import { isInvokeKeyValid, jwtKeySetting, requiresInvokeKey } from '../model/settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import { jwtError } from './jwt.ts'

/**
 * Rejects a call to an app that requires a key, unless the request has it in `Fnd-Invoke-Key` or,
 * for clients that can set nothing else, as a bearer token. A function with a `jwt_key` requires
 * its JWT at every URL, not only under `/r/`.
 */
export function checkInvokeKey({ app, fn }: FnRoute, headers: HeaderReader): void {
  const jwtKey = fn.annotations[jwtKeySetting]
  const message = jwtKey && jwtError(headers, JSON.parse(jwtKey))
  if (message) throw new FndError('call-key-required', { message })
  if (!requiresInvokeKey(app.annotations)) return
  const own = headers.get('fnd-invoke-key')
  const bearer = /^Bearer +(\S+)$/i.exec(headers.get('authorization') ?? '')?.[1]
  if (!isInvokeKeyValid(app.annotations, own ?? bearer ?? null)) {
    throw new FndError('call-key-required')
  }
}
