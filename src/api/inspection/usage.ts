/** What the nodes' resources are used for: their load, warm functions, and Redis by app. */

import { invalidParameter } from '../../base/errors.ts'
import type { MemoryUse } from '../../status/memory-use.ts'
import type { ClusterUsage } from '../../status/usage.ts'
import { memoryUseFnsMax } from '../../wire/operations/status.ts'
import type { WireRedisUsage } from '../../wire/redis.ts'
import { queriedNodesHeaders } from '../cluster/queried-nodes.ts'
import type { RedisReports } from '../functions/redis.ts'
import type { RouteHandlers } from '../handlers.ts'
import { limitFrom } from '../history/parameters.ts'
import { jsonResponse, withHeaders } from '../objects/json.ts'
import { namePage } from './name-page.ts'
import { type InspectionDeps, nameOf } from './search.ts'

export interface UsageApiDeps extends InspectionDeps {
  readonly usage: () => Promise<ClusterUsage>
  readonly memoryUse: (fnIds: readonly string[]) => Promise<MemoryUse>
  readonly redis: Pick<RedisReports, 'report'> & {
    bytesByApp(): Promise<ReadonlyMap<string, number>>
  }
}

export function usageApi(deps: UsageApiDeps): RouteHandlers {
  const { routes, guard } = deps
  return {
    'GET /fnd/v1/usage': async ({ query, request }) => {
      const adminRequest = guard.adminRequestOf(request)
      const { all, ...sources } = await deps.usage()
      const warm = all.flatMap(({ load, warm }) =>
        warm.map(([fnId, instances, busy]) => ({ fnId, node: load.id, instances, busy })),
      )
      const fns = [...Map.groupBy(warm, one => one.fnId)].flatMap(([fnId, places]) => {
        const route = routes.fnById(fnId)
        if (route === undefined || !adminRequest.sees(route.app.name)) return []
        const on = places.map(({ node, instances, busy }) => ({ node, instances, busy }))
        return [{ fn_id: fnId, function: nameOf(route), on }]
      })
      const page = namePage(fns, one => one.function, query)
      return withHeaders(
        jsonResponse({ nodes: all.map(one => one.load), ...page }),
        queriedNodesHeaders(sources),
      )
    },
    'GET /fnd/v1/memory-use': async ({ query, request }) => {
      const adminRequest = guard.adminRequestOf(request)
      const fnIds = [...new Set(query.fn_ids?.split(','))]
      if (fnIds.length > memoryUseFnsMax) {
        throw invalidParameter('fn_ids', `may name at most ${memoryUseFnsMax} functions`)
      }
      const isVisible = (fnId: string) => {
        const route = routes.fnById(fnId)
        return route !== undefined && adminRequest.sees(route.app.name)
      }
      const { items, ...sources } = await deps.memoryUse(fnIds.filter(isVisible))
      return withHeaders(jsonResponse({ items }), queriedNodesHeaders(sources))
    },
    'GET /fnd/v1/redis': async ({ query, request }) =>
      jsonResponse(await redisUsage(deps, request, limitFrom(query.limit))),
  }
}

async function redisUsage(
  { routes, guard, redis }: UsageApiDeps,
  request: Request,
  limit: number,
): Promise<WireRedisUsage> {
  const adminRequest = guard.adminRequestOf(request)
  const apps = [...(await redis.bytesByApp())]
    .sort((a, b) => b[1] - a[1])
    .flatMap(([appId]) => routes.appById(appId) ?? [])
    .filter(app => adminRequest.sees(app.name))
  const items = apps.slice(0, limit).map(async ({ id, name }) => {
    const { keys, bytes, bytes_max, connections } = await redis.report(id)
    return { app_id: id, app: name, keys, bytes, bytes_max, connections }
  })
  return { count: apps.length, items: await Promise.all(items) }
}
