/** Fn 0.3 and IronFunctions use the same paths. Detects which one a client expects. */

import { FndError } from '../../base/errors.ts'
import type { HttpRequest } from '../../http/server/request.ts'
import type { Annotations } from '../../model/objects.ts'
import { type Dialect, dialectSetting } from '../../model/settings/settings.ts'

export const texts = {
  fn: {
    appUpdated: 'AppName successfully updated',
    routesListed: 'Successfully listed routes',
    pathInvalid: 'Invalid route path format',
    noRouteToCall: 'Route not found',
  },
  iron: {
    appUpdated: 'App successfully updated',
    // The spelling is IronFunctions' own.
    routesListed: 'Sucessfully listed routes',
    pathInvalid: 'Invalid Path format',
    noRouteToCall: 'Route not found on that application',
  },
} as const

export interface Evidence {
  readonly request: HttpRequest
  readonly configured: Dialect | undefined
  /** The app or route in the request's body. */
  readonly body?: Readonly<Record<string, unknown>> | undefined
  readonly stored?: Dialect | undefined
}

/** The order is documented in docs/fn/api-v1.md. */
export function dialectOf({ request, configured, body, stored }: Evidence): Dialect {
  return (
    dialectFromHeader(request) ??
    configured ??
    (body && dialectFromBody(request, body)) ??
    stored ??
    (body && dialectFromClient(request)) ??
    'fn'
  )
}

export function storedDialect(object?: { readonly annotations: Annotations }): Dialect | undefined {
  const text = object?.annotations[dialectSetting]
  if (text === undefined) return undefined
  return text === '"iron"' ? 'iron' : 'fn'
}

function dialectFromHeader({ headers }: HttpRequest): Dialect | undefined {
  const name = headers.get('fnd-dialect') ?? undefined
  if (name === undefined || name === 'fn' || name === 'iron') return name
  throw new FndError('invalid-field', { message: 'Fnd-Dialect must be fn or iron' })
}

const fnFields = ['created_at', 'updated_at', 'annotations', 'syslog_url', 'cpus', 'tmpfs_size']

function dialectFromBody(
  request: HttpRequest,
  body: Readonly<Record<string, unknown>>,
): Dialect | undefined {
  if (request.method === 'PUT' || fnFields.some(name => name in body)) return 'fn'
  if (body.format === 'json' || body.format === 'cloudevent') return 'fn'
  if (body.jwt_key || body.max_concurrency || /\/[:*]/.test(String(body.path))) return 'iron'
  return undefined
}

/**
 * Fn's client sends `created_at` from 0.4.67 on. Before that, only its token tells it from
 * IronFunctions' client, which can send nothing but a JWT.
 */
function dialectFromClient(request: HttpRequest): Dialect {
  const token = /^bearer +(\S+)/i.exec(request.headers.get('authorization') ?? '')?.[1]
  const isPlainToken = token !== undefined && !/^[\w-]+\.[\w-]+\.[\w-]*$/.test(token)
  return isGoClient(request) && !isPlainToken ? 'iron' : 'fn'
}

/** The last two are those of IronFunctions' `fn deploy`. */
const goAgents = /^(Go-http-client\/|go-resty|Swagger-Codegen\/.*\/go$)/

/** Both command lines use generated Go clients, whose headers are the same. */
export function isGoClient({ headers }: HttpRequest): boolean {
  const isGo = goAgents.test(headers.get('user-agent') ?? '')
  return isGo && headers.get('accept') === 'application/json'
}
