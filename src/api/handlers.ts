/** Binds handlers to the definitions of their routes. */
import { type AnyElysia, Elysia } from 'elysia'
import type { JsonResponse } from '../wire/route.ts'
import {
  type AdminRoutes,
  definitionOf,
  type ParameterNames,
  type PartOf,
  type ResultOf,
  type RouteKey,
} from '../wire/routes.ts'

interface Context<Key extends RouteKey> {
  readonly request: Request
  readonly params: PartOf<Key, 'params', Record<ParameterNames<Key>, string>>
  readonly query: PartOf<Key, 'query', unknown>
  readonly body: PartOf<Key, 'body', unknown>
}

type ResponseOf<Key extends RouteKey> = AdminRoutes[Key] extends { otherType: string }
  ? Response
  : ResultOf<Key> extends undefined
    ? Response
    : JsonResponse<ResultOf<Key>>

export type RouteHandlers = {
  readonly [Key in RouteKey]?: (context: Context<Key>) => ResponseOf<Key> | Promise<ResponseOf<Key>>
}

/** Returns a router that validates requests. It does not check access. */
export function routerOf(handlers: RouteHandlers): AnyElysia {
  const router: AnyElysia = new Elysia()
  for (const [key, handler] of Object.entries<unknown>(handlers)) {
    const [method = '', path = ''] = key.split(' ')
    const { params, query, body, isRaw } = definitionOf(key) ?? {}
    const options = { params, query, body, ...(isRaw && { parse: 'none' }) }
    // `RouteHandlers` has checked the context against the same schemas.
    router.route(method, path, handler as () => Response, options)
  }
  return router
}
