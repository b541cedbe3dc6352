/** Handles a request for a host name that this node does not know, or does not know yet. */
import { FndError } from '../base/errors.ts'
import type { CatchUp } from '../gateway/catch-up.ts'
import type { FastPath } from '../gateway/fast-path.ts'
import { visitorErrorResponse } from '../http/error-page.ts'
import { asReceived } from '../http/server/request.ts'
import { toWebResponse } from '../http/server/response.ts'
import type { SiteNames } from './site-names.ts'

type Fetch = (request: Request) => Response | Promise<Response>

export interface UnknownHostDeps {
  readonly catchUp: CatchUp
  /** Handles requests for the host names of functions. */
  readonly host: FastPath
  /** Under any other name, `/` is Fn's ping, which health checks ask for. */
  readonly siteNames: Pick<SiteNames, 'has'>
  readonly isAdmin: (request: Request) => boolean
  /** No function may have this host name. */
  readonly isOwnHost: (name: string) => boolean
}

/** A function's host name has a dot and is not an IP address. */
const namedUrl = /^https?:\/\/([^/:[]+\.[a-z][a-z\d-]*)\.?(?::\d+)?(\/[^?]*)/i
/** Paths that must work without a majority. Calls by path catch up when their lookup fails. */
const ownPaths = /^\/(?:(?:healthz|readyz|metrics|version|stats)$|(?:fnd|invoke|t|r|1\/lb)\/)/

export function withHostCatchUp(deps: UnknownHostDeps, router: Fetch): Fetch {
  const { catchUp, host, isAdmin, isOwnHost } = deps
  const afterCatchUp = async (request: Request, otherwise: Fetch): Promise<Response> => {
    try {
      await catchUp.starting
      await catchUp.confirm()
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      return visitorErrorResponse(request, error)
    }
    return toWebResponse(await (host(asReceived(request)) ?? otherwise(request)))
  }
  return request => {
    const [, name, path = ''] = namedUrl.exec(request.url) ?? []
    if (name === undefined) return router(request)
    const isOwn = ownPaths.test(path) || isOwnHost(name.toLowerCase()) || isAdmin(request)
    if (isOwn) return router(request)
    const isMissingSite = path === '/' && deps.siteNames.has(name.toLowerCase())
    return afterCatchUp(request, isMissingSite ? hostNotFound : router)
  }
}

function hostNotFound(request: Request): Response {
  return visitorErrorResponse(request, new FndError('host-not-found'))
}
