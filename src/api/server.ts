/**
 * The whole HTTP API as one Elysia instance.
 *
 * An admin route is defined in `src/wire`, and its feature supplies only the handler. This file
 * puts the same hooks around all of them: the guard checks the token against `access/table.ts`, and
 * routes of replicated data get the read consistency that the request asks for. A handler changes
 * nothing itself, but proposes a command through its `AdminRequest`, which adds the audit
 * record.
 *
 * These hooks are scoped to the admin routes. Calls see only the error hook, which costs nothing
 * unless a request fails. That hook uses few context fields, because Elysia prepares every field
 * that a hook mentions for every call; `route` is a constant.
 */
import { type AnyElysia, Elysia } from 'elysia'
import type { ReadBarrier } from '../cluster/read-consistency.ts'
import { definitionOf } from '../wire/routes.ts'
import type { Guard } from './access/guard.ts'
import { accessTable, isOpen } from './access/table.ts'
import type { AdminDeps } from './admin.ts'
import { withReadConsistency } from './consistency.ts'
import { docsApi } from './docs.ts'
import { makeErrorMapper } from './errors.ts'
import { type RouteHandlers, routerOf } from './handlers.ts'
import { makeNoRoute } from './not-found.ts'
import { type CounterOf, RequestCount } from './request-metrics.ts'

export interface ApiDeps extends AdminDeps {
  readonly guard: Guard
  readonly readBarrier: ReadBarrier
  /** fnd's version, for the OpenAPI document. */
  readonly version: string
  readonly counterOf: CounterOf
  /** The handlers of each feature's admin routes. */
  readonly features: readonly RouteHandlers[]
  /** The routers of calls. Like all others, their routes need rows in the access table. */
  readonly gateways: readonly AnyElysia[]
  /** Responds to an unknown path. */
  readonly notFound: (request: Request) => Response
}

/** Routes that need the same hooks share a router, because each router costs time at the start. */
function adminRouters(
  { features, guard, readBarrier, state }: ApiDeps,
  count: RequestCount,
): AnyElysia[] {
  const all = features.flatMap(handlers => Object.entries(handlers))
  const groups = Map.groupBy(all, ([key]) => {
    const { isReplicated, isCounted } = definitionOf(key) ?? {}
    return [isReplicated, isCounted, isOpen(accessTable[key])].join()
  })
  return Array.from(groups.values(), entries => {
    const { isReplicated, isCounted = true } = definitionOf(entries[0]?.[0] ?? '') ?? {}
    const router = routerOf(Object.fromEntries(entries))
    const guarded = guard.wrap(
      isReplicated ? withReadConsistency(readBarrier, state, router) : router,
    )
    return isCounted ? count.wrap(guarded) : guarded
  })
}

export function makeApi(deps: ApiDeps): AnyElysia {
  const mapError = makeErrorMapper({
    ids: deps.ids,
    noRoute: request => noRoute(request),
  })
  let document: object | undefined

  const app: AnyElysia = new Elysia({
    // `/x/` is not `/x`: Fn redirects it.
    strictPath: true,
    // Requests are checked, not copied: a copy would cost time on every call.
    normalize: false,
    // Bun's own router matches paths differently; tests and the server must use the same one.
    systemRouter: false,
    // Where Elysia looks for the path: after `http://` or, if true, after `https://abc`.
    handler: { standardHostname: deps.config.tls !== undefined },
  })
  const count = new RequestCount(deps.counterOf)
  app.onError(({ error, request, route }) => {
    deps.guard.recordFailure(request, error)
    return count.countFailure(request, route, mapError(error, request))
  })
  for (const router of adminRouters(deps, count)) app.use(router)
  const docs = docsApi(async () => {
    const { openApiDocument } = await import('./openapi.ts')
    document ??= openApiDocument(app, deps.version)
    return document
  })
  for (const instance of [...deps.gateways, docs]) app.use(deps.guard.wrap(instance))
  const noRoute = makeNoRoute(app, deps.notFound)
  return app
}
