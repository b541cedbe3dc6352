/** Tries the handlers of a request in order: function hosts, CORS, the fast path, the router. */

import type { AnyElysia } from 'elysia'
import { withCors } from '../api/cors.ts'
import { adminHandler, type Fetch, mainRouter } from '../api/listeners/handlers.ts'
import type { AdminPorts, AdminSide } from '../api/listeners/ports.ts'
import { ownHosts } from '../api/own-hosts.ts'
import { isCallPath } from '../api/sides.ts'
import { SiteNames } from '../api/site-names.ts'
import { withHostCatchUp } from '../api/unknown-host.ts'
import type { Logger } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import type { GatewayDeps } from '../gateway/deps.ts'
import { withFastPaths } from '../gateway/fast-path.ts'
import { hostFastPath } from '../gateway/hosts.ts'
import { invokeFastPath } from '../gateway/invoke.ts'
import { serviceHandler } from '../gateway/service-calls.ts'
import { triggerFastPath } from '../gateway/triggers.ts'
import type { Handler } from '../http/server/response.ts'
import { pathOf } from '../http/url.ts'
import { clusterVersionHeader, damageHeader } from '../model/access.ts'
import { floor } from '../model/floor.ts'
import type { Store } from '../store/replica.ts'
import type { FnRoute } from '../store/state/state.ts'

export interface DispatchDeps {
  readonly config: Config
  readonly api: AnyElysia
  readonly gateway: GatewayDeps & Required<Pick<GatewayDeps, 'catchUp' | 'explain'>>
  readonly store: Store
  readonly log: Logger
  readonly adminPorts: AdminPorts
}

export interface Handlers extends Readonly<Record<'main' | AdminSide, Handler>> {
  /** For the port at which a service's own app calls it by name. */
  readonly service: (findService: () => FnRoute | undefined) => Handler
}

export function makeDispatcher(deps: DispatchDeps): Handlers {
  const { config, api, gateway, store, adminPorts } = deps
  const { isOwnHost, isOwnRoute } = ownRouteTests(deps)
  const host = hostFastPath(gateway, { isOwnHost, isOwnRoute })
  const { catchUp, explain } = gateway
  const siteNames = new SiteNames(config, deps.log)
  const recordNames = () => siteNames.record(store.routes.hostNames())
  store.onTable('triggers', recordNames)
  recordNames()
  const router = withHostCatchUp(
    { catchUp, host, isOwnHost, siteNames, isAdmin: explain.isAllowed },
    withMark(store, mainRouter(config, adminPorts, api.fetch)),
  )
  const rest = withCors(
    config.cors,
    withFastPaths(invokeFastPath(gateway), triggerFastPath(gateway), router),
  )
  const marked = withMark(store, api.fetch)
  const route: Handler = request => marked(request.toWeb())
  return {
    main: request => host(request) ?? rest(request),
    service: findService => serviceHandler(gateway, findService),
    admin: adminHandler('admin', config, adminPorts, withCors(config.cors, route)),
    console: adminHandler('console', config, adminPorts, route),
  }
}

function withMark({ state, scrubber }: Store, router: Fetch): Fetch {
  const respond = async (request: Request): Promise<Response> => {
    const response = await router(request)
    // Clients refuse a server below the floor, but must be able to remove a dead member here.
    const version = Math.max(state.clusterVersion(), floor.commandVersion)
    response.headers.set(clusterVersionHeader, String(version))
    if (scrubber.hasNewDamage || scrubber.damage.length > 0) response.headers.set(damageHeader, '1')
    return response
  }
  return request => (isCallPath(pathOf(request.url)) ? router(request) : respond(request))
}

/**
 * A function may have been given a host name before that name became fnd's own. The function keeps
 * `/` and the paths that fnd does not use, so that its site stays up.
 */
function ownRouteTests({ config, api, store, log }: DispatchDeps) {
  const firstSegment = (path: string) => path.split('/', 2)[1]
  const segments = new Set(api.routes.map(({ path }) => firstSegment(path)))
  segments.delete('')
  let names = new Map<string, string>()
  const refresh = () => {
    const before = names
    names = ownHosts(config, store.state.nodes())
    for (const [host, use] of names) {
      if (before.has(host) || !store.routes.isHost(host)) continue
      log.warn(
        { host },
        `a function has the host name ${host}, which is ${use}. fnd's own routes take precedence ` +
          'there; give the function or fnd another name',
      )
    }
  }
  store.onNodes(refresh)
  refresh()
  return {
    isOwnHost: (host: string) => names.has(host),
    isOwnRoute: (host: string, url: string) =>
      names.has(host) && segments.has(firstSegment(pathOf(url))),
  }
}
