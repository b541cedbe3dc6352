/** The responses of Fn 0.3 and IronFunctions to unknown paths. */

import { errorResponseTo } from '../../api/errors.ts'
import { pathNotFound } from '../../api/not-found.ts'
import { FndError } from '../../base/errors.ts'
import { pathOf } from '../../http/url.ts'
import type { Dialect } from '../../model/settings/settings.ts'

export function v1NotFound(request: Request, dialect: Dialect | undefined): Response {
  const path = pathOf(request.url)
  if (path.startsWith('/v1/apps//')) {
    return errorResponseTo(request, new FndError('invalid-field', { message: 'Missing app name' }))
  }
  const isIron = dialect === 'iron' && !/^\/(v2|fnd)\//.test(path)
  return isIron ? Response.json('Not Found', { status: 404 }) : pathNotFound(request)
}
