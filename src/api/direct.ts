/**
 * Calls past the router. What Elysia makes for a request, a context and two promises, is a third of
 * the garbage of a hot call, so URLs that plainly name a function are answered before it sees them.
 * It has the same routes still, for whatever is left and for the OpenAPI document.
 */

import type { HttpRequest } from '../http/server/request.ts'
import type { AnyResponse, Handler } from '../http/server/response.ts'

/** A handler that returns undefined to leave a request to the router. Never rejects. */
export type Direct = (request: HttpRequest) => Promise<AnyResponse> | undefined

type Fetch = (request: Request) => Response | Promise<Response>

export function pastRouter(host: Direct, invoke: Direct, gateway: Direct, router: Fetch): Handler {
  return request => host(request) ?? invoke(request) ?? gateway(request) ?? router(request.toWeb())
}

/** Where the path of a request's URL begins. */
export function pathStart(url: string): number {
  return url.indexOf('/', 'https://'.length)
}
