/** Responds as Fn does when no route matches: 404, 405, or a redirect for a trailing slash. */
import type { AnyElysia } from 'elysia'
import { FndError } from '../base/errors.ts'
import { pathOf, queryOf } from '../http/url.ts'
import { errorResponseTo } from './errors.ts'

interface Route {
  readonly method: string
  readonly pattern: RegExp
}

function patternOf(path: string): RegExp {
  const parts = path.split('/').map(part => {
    if (part.startsWith(':')) return '[^/]+'
    return part.split('*').map(RegExp.escape).join('.*')
  })
  return new RegExp(`^${parts.join('/')}$`)
}

export function pathNotFound(request: Request): Response {
  const detail = `${request.method} ${pathOf(request.url)}`
  return errorResponseTo(request, new FndError('path-not-found', { detail }))
}

/** Built once, used only when nothing matched. */
export function makeNoRoute(
  app: AnyElysia,
  notFound = pathNotFound,
): (request: Request) => Response {
  const routes: readonly Route[] = app.routes.map(({ method, path }) => ({
    method,
    pattern: patternOf(path),
  }))
  const methodsOf = (path: string): readonly string[] => {
    const methods = routes.filter(route => route.pattern.test(path)).map(route => route.method)
    // Elysia serves HEAD for every GET route.
    return [...new Set(methods.includes('GET') ? [...methods, 'HEAD'] : methods)]
  }

  return request => {
    const path = pathOf(request.url)
    const methods = methodsOf(path)
    // Go clients drop the slash of the route `/`, and the old servers redirected them to it.
    if (path.endsWith('/routes') && methodsOf(`${path}/`).includes(request.method)) {
      return new Response(null, { status: 307, headers: { location: `${path}/` } })
    }
    const shorter = path.slice(0, -1)
    const isMeantShorter = path.endsWith('/routes/') && methodsOf(shorter).includes(request.method)
    if (methods.length > 0 && !isMeantShorter) {
      const error = new FndError('method-not-allowed', { detail: `${request.method} ${path}` })
      const response = errorResponseTo(request, error)
      response.headers.set('allow', methods.join(', '))
      return response
    }
    // Two leading slashes would send the client to another host.
    if (path.endsWith('/') && !path.startsWith('//') && methodsOf(shorter).length > 0) {
      const status = request.method === 'GET' ? 301 : 307
      return new Response(null, { status, headers: { location: shorter + queryOf(request.url) } })
    }
    return notFound(request)
  }
}
