/** Routes that read the history of calls, merged over all nodes. */
import { Elysia, t } from 'elysia'
import type { Clock } from '../../base/clock.ts'
import { FndError } from '../../base/errors.ts'
import type { ClusterHistory } from '../../history/cluster.ts'
import { everything } from '../../history/query.ts'
import type { RouteTable } from '../../store/state/routes.ts'
import { type QueriedNodes, queriedNodesHeaders } from '../cluster/queried-nodes.ts'
import { jsonResponse } from '../objects/json.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'
import { timeForms } from '../time-range.ts'
import { limitFrom, limitMax, seriesRange, windowRange } from './parameters.ts'
import { seriesToWire, topToWire } from './wire.ts'

export interface HistoryApiDeps {
  readonly history: Pick<ClusterHistory, 'series' | 'ranking'>
  readonly routes: Pick<RouteTable, 'fnById' | 'appById'>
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
  if (appId !== undefined && (appId !== (onlyApp ?? appId) || !routes.appById(appId))) {
    throw new FndError('app-not-found')
  }
  if (!given.fn_id) return { appId, subject: appId ?? everything }
  const owner = routes.fnById(given.fn_id)?.app.id
  if (owner === undefined || owner !== (appId ?? owner)) throw new FndError('fn-not-found')
  return { appId: owner, subject: given.fn_id }
}

const optional = (description: string) => t.Optional(t.String({ description }))
const tags = ['Monitoring']

function respond(body: object, sources: QueriedNodes): Response {
  const response = jsonResponse(body)
  for (const [name, value] of Object.entries(queriedNodesHeaders(sources))) {
    response.headers.set(name, value)
  }
  return response
}

export function historyApi(deps: HistoryApiDeps) {
  const { history, clock } = deps
  return new Elysia({ name: 'api/history', prefix: '/fnd/v1' })
    .get(
      '/history',
      async ({ request, query: given }) => {
        const { subject } = scopeOf(deps, request, given)
        const nowMs = clock.nowMs()
        const query = { kind: 'series', subject, ...seriesRange(given, nowMs) } as const
        const series = await history.series(query)
        return respond(seriesToWire(query, series, nowMs), series)
      },
      {
        query: t.Object({
          fn_id: optional('Only this function'),
          app_id: optional('Only this app'),
          since: optional(`From ${timeForms}; an hour before \`until\``),
          until: optional('Given like `since`; now by default'),
          step: optional('Whole minutes within the last day, otherwise whole hours'),
        }),
        detail: {
          tags,
          security,
          summary: 'Get calls, errors and latency over time',
          responses: responses({ 200: json('History', 'One item for each step') }, 400, 404, 503),
        },
      },
    )
    .get(
      '/top',
      async ({ request, query: given }) => {
        const { appId } = scopeOf(deps, request, { app_id: given.app_id })
        const [nowMs, limit] = [clock.nowMs(), limitFrom(given.limit)]
        const query = { kind: 'functions', appId, ...windowRange(given.window, nowMs) } as const
        const ranking = await history.ranking(query)
        return respond(topToWire(query, ranking, limit, nowMs), ranking)
      },
      {
        query: t.Object({
          app_id: optional('Only this app'),
          window: optional('From `1m` to `24h`; `5m` by default'),
          limit: optional(`Functions to return, up to ${limitMax}; 50 by default`),
        }),
        detail: {
          tags,
          security,
          summary: 'Rank the active functions, worst first',
          responses: responses({ 200: json('Top', 'The ranking') }, 400, 404, 503),
        },
      },
    )
}
