/** Tells callers with a token from visitors, for functions that admit both. */
import { FndError } from '../../base/errors.ts'
import { credentialsOf } from '../../gateway/invoke-key.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import { isInvokeKeyValid, requiresInvokeKey } from '../../model/settings/settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { type Authorizer, mayCall } from '../auth.ts'

/** Names the token or invoke key that may call the route. Undefined for a visitor. */
export function queuedCallerOf(
  authorizer: Pick<Authorizer, 'identityOf'>,
  { headers }: HttpRequest,
  { app }: FnRoute,
): string | undefined {
  for (const presented of credentialsOf(headers)) {
    if (requiresInvokeKey(app.annotations) && isInvokeKeyValid(app.annotations, presented))
      return 'fnd:key'
    try {
      const identity = authorizer.identityOf(presented)
      if (identity !== undefined && mayCall(identity, app.name)) return identity.name
    } catch (error) {
      // The call was admitted without this token, so an invalid one only makes it a visitor's.
      if (!(error instanceof FndError && error.code === 'token-invalid')) throw error
    }
  }
  return undefined
}
