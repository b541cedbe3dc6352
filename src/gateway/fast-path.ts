/**
 * Lets calls bypass the router. Elysia allocates a context and two promises for each request, a
 * third of the garbage of a warm call, so URLs that plainly name a function are handled first.
 * Elysia keeps the same routes, for the remaining URLs and for the OpenAPI document.
 */

import type { HttpRequest } from '../http/server/request.ts'
import type { AnyResponse, Handler } from '../http/server/response.ts'

/** A handler that returns undefined to leave a request to the router. Never rejects. */
export type FastPath = (request: HttpRequest) => Promise<AnyResponse> | undefined

type Fetch = (request: Request) => Response | Promise<Response>

export function withFastPaths(invoke: FastPath, gateway: FastPath, router: Fetch): Handler {
  return request => invoke(request) ?? gateway(request) ?? router(request.toWeb())
}

/** The index at which the path of a request's URL begins. */
export function pathStart(url: string): number {
  return url.indexOf('/', 'https://'.length)
}
