/** Routes that read the history of calls, merged over all nodes. */

import { FndError } from '../../base/errors.ts'
import type { Clock } from '../../base/time/clock.ts'
import type { ClusterHistory } from '../../history/cluster.ts'
import { everything } from '../../history/query.ts'
import type { RouteTable } from '../../store/state/routing/routes.ts'
import type { Reads } from '../../store/state/state.ts'
import { deploysMax } from '../../wire/history.ts'
import type { JsonResponse } from '../../wire/route.ts'
import { type QueriedNodes, queriedNodesHeaders } from '../cluster/queried-nodes.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, withHeaders } from '../objects/json.ts'
import { limitFrom, seriesRange, windowRange } from './parameters.ts'
import { seriesToWire, topToWire } from './wire.ts'

export interface HistoryApiDeps {
  readonly history: Pick<ClusterHistory, 'series' | 'ranking'>
  readonly routes: Pick<RouteTable, 'fnById' | 'appById'>
  readonly state: Pick<Reads, 'deploys'>
  readonly clock: Clock
  /** The id of the only app that a request may read; undefined if it may read all. */
  readonly onlyAppOf: (request: Request) => string | undefined
}

interface Selection {
  readonly fn_id?: string | undefined
  readonly app_id?: string | undefined
}

/** Decides what a request reads. An app that it may not read appears not to exist. */
function scopeOf({ routes, onlyAppOf }: HistoryApiDeps, request: Request, given: Selection) {
  const onlyApp = onlyAppOf(request)
  const appId = given.app_id || onlyApp
  const isForeign = onlyApp !== undefined && appId !== onlyApp
  if (appId !== undefined && (isForeign || !routes.appById(appId))) {
    throw new FndError('app-not-found')
  }
  if (!given.fn_id) return { appId, subject: appId ?? everything }
  const owner = routes.fnById(given.fn_id)?.app.id
  if (owner === undefined || (appId !== undefined && owner !== appId))
    throw new FndError('fn-not-found')
  return { appId: owner, fnId: given.fn_id, subject: given.fn_id }
}

function respond<Body extends object>(body: Body, sources: QueriedNodes): JsonResponse<Body> {
  return withHeaders(jsonResponse(body), queriedNodesHeaders(sources))
}

export function historyApi(deps: HistoryApiDeps): RouteHandlers {
  const { history, state, clock } = deps
  return {
    'GET /fnd/v1/history': async ({ request, query: given }) => {
      const { subject, appId, fnId } = scopeOf(deps, request, given)
      const nowMs = clock.nowMs()
      const query = { kind: 'series', subject, ...seriesRange(given, nowMs) } as const
      const series = await history.series(query)
      const deploys = state.deploys({ ...query, appId, fnId }, deploysMax)
      return respond(seriesToWire(query, series, deploys, nowMs), series)
    },
    'GET /fnd/v1/top': async ({ request, query: given }) => {
      const { appId } = scopeOf(deps, request, { app_id: given.app_id })
      const [nowMs, limit] = [clock.nowMs(), limitFrom(given.limit)]
      const query = { kind: 'functions', appId, ...windowRange(given.window, nowMs) } as const
      const ranking = await history.ranking(query)
      return respond(topToWire(query, ranking, limit, nowMs), ranking)
    },
  }
}
