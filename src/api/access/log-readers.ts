/** Decides whether the sender of a call may see the function's output in an error. */
import { ignoreOperational } from '../../base/errors.ts'
import type { Config } from '../../config/config.ts'
import { isRelayed } from '../../gateway/forwarded.ts'
import { credentialsOf } from '../../gateway/invoke-key.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import { includesRole } from '../../model/access.ts'
import type { Authorizer } from '../auth.ts'

export interface LogReaderDeps {
  readonly config: Pick<Config, 'isAuthOff' | 'isDevelopment'>
  readonly authorizer: Authorizer
}

/** The sender's address proves nothing, since a proxy on loopback relays anyone's requests. */
export function mayReadLogs(
  { config, authorizer }: LogReaderDeps,
  request: HttpRequest,
  appName: string,
): boolean {
  if (config.isDevelopment) return true
  const { headers } = request
  if (credentialsOf(headers).some(text => isReaderToken(authorizer, text, appName))) return true
  // Without authentication, a local process may read logs. A proxy may expose only the functions.
  if (!config.isAuthOff || isRelayed(request)) return false
  return authorizer.identify(request)?.role === 'admin'
}

function isReaderToken(authorizer: Authorizer, text: string, appName: string): boolean {
  try {
    const identity = authorizer.identityOf(text)
    if (identity === undefined || !includesRole(identity.role, 'read')) return false
    return !identity.token?.app || identity.token.app === appName
  } catch (error) {
    // A revoked or expired token counts as none, and the call's own error is sent.
    ignoreOperational(error)
    return false
  }
}
