/** What the nodes' resources are used for: their load, warm functions, and Redis by app. */
import { Elysia, t } from 'elysia'
import { type QueriedNodes, queriedNodesHeaders } from '../cluster/queried-nodes.ts'
import type { RedisReports } from '../functions/redis.ts'
import { limitFrom } from '../history/parameters.ts'
import { jsonResponse } from '../objects/json.ts'
import { json, responses } from '../openapi-parts.ts'
import { optional } from '../queue/filter.ts'
import { namePage, namePageQuery } from './name-page.ts'
import { type InspectionDeps, nameOf } from './search.ts'

const loadSchema = t.Object({
  id: t.Number(),
  cores: t.Number(),
  cores_busy: t.Nullable(t.Number({ description: 'From 0 to 1, in the last 10 s that ended.' })),
  memory_mb: t.Number({ description: 'Memory available to functions.' }),
  memory_mb_used: t.Number(),
  disk_bytes: t.Number({ description: 'The file system of the data directory.' }),
  disk_bytes_free: t.Number(),
  calls_running: t.Number(),
  calls_waiting: t.Number(),
})

const warmSchema = t.Object({
  node: t.Number(),
  instances: t.Number({ description: 'Idle, paused and busy ones, of all versions.' }),
  busy: t.Number(),
})

export const usageSchema = t.Object(
  {
    nodes: t.Array(loadSchema, { description: 'The nodes that responded.' }),
    count: t.Number({ description: 'The number of all warm functions that match.' }),
    items: t.Array(t.Object({ fn_id: t.String(), function: t.String(), on: t.Array(warmSchema) })),
  },
  { description: 'The load of each node, and the functions that have instances, by name.' },
)

export const redisUsageSchema = t.Object(
  {
    count: t.Number({ description: 'The number of all apps with Redis.' }),
    items: t.Array(
      t.Object({
        app_id: t.String(),
        app: t.String(),
        keys: t.Nullable(t.Number({ description: 'Null if there is no leader to count them.' })),
        bytes: t.Number(),
        bytes_max: t.Number(),
        connections: t.Number(),
      }),
    ),
  },
  { description: 'The apps that have Redis, the largest first.' },
)

export type WireUsage = typeof usageSchema.static
export type WireRedisUsage = typeof redisUsageSchema.static

/** One node's share. Peers send it as JSON. */
export interface NodeUsage {
  readonly load: typeof loadSchema.static
  readonly warm: readonly (readonly [fnId: string, instances: number, busy: number])[]
}

export interface UsageApiDeps extends InspectionDeps {
  readonly usage: () => Promise<QueriedNodes & { readonly all: readonly NodeUsage[] }>
  readonly redis: Pick<RedisReports, 'report'> & {
    bytesByApp(): Promise<ReadonlyMap<string, number>>
  }
}

export function usageApi(deps: UsageApiDeps) {
  const { routes, guard } = deps
  return new Elysia({ prefix: '/fnd/v1' })
    .get(
      '/usage',
      async ({ query, request }) => {
        const visit = guard.visitOf(request)
        const { all, ...sources } = await deps.usage()
        const warm = all.flatMap(({ load, warm }) =>
          warm.map(([fnId, instances, busy]) => ({ fnId, node: load.id, instances, busy })),
        )
        const fns = [...Map.groupBy(warm, one => one.fnId)].flatMap(([fnId, places]) => {
          const route = routes.fnById(fnId)
          if (route === undefined || !visit.sees(route.app.name)) return []
          const on = places.map(({ node, instances, busy }) => ({ node, instances, busy }))
          return [{ fn_id: fnId, function: nameOf(route), on }]
        })
        const page = namePage(fns, one => one.function, query)
        const response = jsonResponse({ nodes: all.map(one => one.load), ...page })
        for (const [name, value] of Object.entries(queriedNodesHeaders(sources))) {
          response.headers.set(name, value)
        }
        return response
      },
      {
        query: t.Object(namePageQuery),
        detail: {
          tags: ['Cluster'],
          summary: 'Get the load of each node, and where functions are warm',
          responses: responses({ 200: json('Usage', 'The usage') }, 400),
        },
      },
    )
    .get(
      '/redis',
      async ({ query, request }) =>
        jsonResponse(await redisUsage(deps, request, limitFrom(query.limit))),
      {
        query: t.Object({ limit: optional('Apps to return, up to 1000; 50 by default') }),
        detail: {
          tags: ['Apps'],
          summary: 'List the Redis usage of each app',
          responses: responses({ 200: json('RedisUsage', 'The usage') }, 400, 503),
        },
      },
    )
}

async function redisUsage(
  { routes, guard, redis }: UsageApiDeps,
  request: Request,
  limit: number,
): Promise<WireRedisUsage> {
  const visit = guard.visitOf(request)
  const apps = [...(await redis.bytesByApp())]
    .sort((a, b) => b[1] - a[1])
    .flatMap(([appId]) => routes.appById(appId) ?? [])
    .filter(app => visit.sees(app.name))
  const items = apps.slice(0, limit).map(async ({ id, name }) => {
    const { keys, bytes, bytes_max, connections } = await redis.report(id)
    return { app_id: id, app: name, keys, bytes, bytes_max, connections }
  })
  return { count: apps.length, items: await Promise.all(items) }
}
