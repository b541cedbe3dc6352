/** Calls through triggers that have their own host name. */

import { FndError } from '../base/errors.ts'
import type { HttpRequest } from '../http/server/request.ts'
import { pathOf } from '../http/url.ts'
import { wildcardOf } from '../model/routing/hosts.ts'
import type { FnRoute } from '../store/state/state.ts'
import { type CallRoute, handleCall, type Planned } from './call-handler.ts'
import type { GatewayDeps } from './deps.ts'
import { type FastPath, pathStart } from './fast-path.ts'
import { IncomingHead } from './request-headers.ts'
import { planTriggerCall, respondToTrigger } from './triggers.ts'

/** The `Location` of a queued call must work under the host name that received the call. */
const queuedCallUrl = /^\w+:\/\/[^/]+\/fnd\/v1\/calls\/\w{26}\./

/** The host names of fnd itself, and its routes there. */
export interface OwnRoutes {
  isOwnHost(name: string): boolean
  isOwnRoute(name: string, url: string): boolean
}

/** All other paths of such a host belong to functions, except fnd's own routes. */
export function hostFastPath(deps: GatewayDeps, { isOwnHost, isOwnRoute }: OwnRoutes): FastPath {
  const { routes } = deps
  const counter = deps.counterOf('any', '/t/:app/*source')
  return request => {
    if (!routes.hasHosts) return undefined
    const { url } = request
    const name = hostOf(url)
    const isServed = routes.isHost(name) || (!isOwnHost(name) && routes.isHost(wildcardOf(name)))
    if (!isServed || queuedCallUrl.test(url) || isOwnRoute(name, url)) return undefined
    const target = routes.redirectOf(name, request.method, url)
    if (target !== undefined) return Promise.resolve(redirect(deps, request, target))
    return handleCall(callRoute, deps, counter, request, name)
  }
}

/** Keeps the scheme and port that the client used, also behind a proxy. */
function redirect({ callers }: GatewayDeps, request: HttpRequest, name: string): Response {
  const { url, headers } = request
  const path = pathStart(url)
  const authority = url.slice(url.indexOf('://') + 3, path)
  const { scheme, host } = callers.of(request, authority, new IncomingHead(headers).forwarded)
  const location = `${scheme}://${name}${/:\d+$/.exec(host)?.[0] ?? ''}${url.slice(path)}`
  return new Response(null, { status: 308, headers: { location } })
}

/** Most requests have the origin of the one before, and a known string is looked up faster. */
let last = { start: '/', name: '' }

function hostOf(url: string): string {
  if (!url.startsWith(last.start)) {
    const [origin = '', name = ''] = /^https?:\/\/([^/:?#]+)[^/]*/i.exec(url) ?? []
    last = { start: `${origin}/`, name: name.toLowerCase().replace(/\.$/, '') }
  }
  return last.name
}

function plan(deps: GatewayDeps, request: HttpRequest, name: string): Planned<FnRoute> {
  const { url } = request
  const found = deps.routes.fnByHost(name, request.method, pathOf(url))
  if (found === undefined) throw new FndError('trigger-not-found')
  return planTriggerCall(deps, request, found, '')
}

const callRoute: CallRoute<FnRoute, GatewayDeps> = { plan, respond: respondToTrigger }
