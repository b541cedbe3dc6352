import { FndError } from '../errors.ts'
import type { HeaderReader } from '../http/server/request.ts'
import { asksForInvokeKey, isInvokeKeyRight, jwtKeySetting } from '../store/state/settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import { jwtFault } from './v1/jwt.ts'

/**
 * Refuses a call of an app that asks for a key, unless the request carries it: as `Fnd-Invoke-Key`,
 * or as a bearer token for clients that can set nothing else. A function with a `jwt_key` needs its
 * JWT at every address, not only under `/r/`.
 */
export function checkInvokeKey({ app, fn }: FnRoute, headers: HeaderReader): void {
  const jwtKey = fn.annotations[jwtKeySetting]
  const message = jwtKey && jwtFault(headers, JSON.parse(jwtKey))
  if (message) throw new FndError('call-key-required', { message })
  if (!asksForInvokeKey(app.annotations)) return
  const own = headers.get('fnd-invoke-key')
  const bearer = /^Bearer +(\S+)$/i.exec(headers.get('authorization') ?? '')?.[1]
  if (!isInvokeKeyRight(app.annotations, own ?? bearer ?? null)) {
    throw new FndError('call-key-required')
  }
}
