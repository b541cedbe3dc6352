/** What the old servers answered for paths that they did not have. */
import { FndError } from '../../errors.ts'
import type { Dialect } from '../../store/state/settings.ts'
import { errorResponseTo } from '../errors.ts'
import { pathNotFound } from '../no-route.ts'
import { pathOf } from '../url.ts'

export function v1NotFound(request: Request, dialect: Dialect | undefined): Response {
  const path = pathOf(request.url)
  if (path.startsWith('/v1/apps//')) {
    return errorResponseTo(request, new FndError('invalid-field', { message: 'Missing app name' }))
  }
  const isIron = dialect === 'iron' && !/^\/(v2|fnd)\//.test(path)
  return isIron ? Response.json('Not Found', { status: 404 }) : pathNotFound(request)
}
