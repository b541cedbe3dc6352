/** Catches up before routing a request for a host name that this node may not know yet. */
import { FndError } from '../base/errors.ts'
import type { CatchUp } from '../gateway/catch-up.ts'
import type { FastPath } from '../gateway/fast-path.ts'
import { errorResponse } from '../http/error-response.ts'
import { asReceived } from '../http/server/request.ts'
import { toWebResponse } from '../http/server/response.ts'

type Fetch = (request: Request) => Response | Promise<Response>

export interface UnknownHostDeps {
  readonly catchUp: CatchUp
  /** Handles requests for the host names of functions. */
  readonly host: FastPath
  readonly isAdmin: (request: Request) => boolean
  /** No function may have this host name. */
  readonly isOwnHost: (name: string) => boolean
}

/** A function's host name has a dot and is not an IP address. */
const namedUrl = /^https?:\/\/([^/:[]+\.[a-z][a-z\d-]*)\.?(?::\d+)?(\/[^?]*)/i
/** These have to work without a majority. Calls by path catch up when their lookup fails. */
const ownPaths = /^\/(?:(?:healthz|readyz|metrics|version|stats)$|(?:fnd|invoke|t|r|1\/lb)\/)/

export function withHostCatchUp(deps: UnknownHostDeps, router: Fetch): Fetch {
  const { catchUp, host, isAdmin, isOwnHost } = deps
  const afterCatchUp = async (request: Request): Promise<Response> => {
    try {
      await catchUp.starting
      await catchUp.confirm()
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      return errorResponse(error)
    }
    return toWebResponse(await (host(asReceived(request)) ?? router(request)))
  }
  return request => {
    const [, name, path = ''] = namedUrl.exec(request.url) ?? []
    if (name === undefined) return router(request)
    const isOwn = ownPaths.test(path) || isOwnHost(name.toLowerCase()) || isAdmin(request)
    return isOwn ? router(request) : afterCatchUp(request)
  }
}
