/** Counts the calls of each function, and changes all calls that match a filter. */
import { holdConnection } from '../../http/server/request.ts'
import type { BulkChanges } from '../../queue/bulk-changes.ts'
import type { ChangeType } from '../../queue/calls.ts'
import type { FnBacklog } from '../../queue/functions.ts'
import type { FilterQuery, WireBacklog } from '../../wire/calls.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'
import { changeFilterFrom, countFilterFrom } from './filter.ts'
import { type CallsApiDeps, changeBy, mustRoute, seesFn, withinApp } from './routes.ts'

export interface BacklogsApiDeps extends CallsApiDeps {
  readonly bulk: BulkChanges
  readonly linearize: () => Promise<void>
}

function backlogToWire({
  fnId,
  name,
  isDeleted,
  isPaused,
  unfinished,
  failed,
}: FnBacklog): WireBacklog {
  return { fn_id: fnId, function: name, deleted: isDeleted, paused: isPaused, unfinished, failed }
}

interface ChangeRequest {
  readonly request: Request
  readonly query: FilterQuery & { readonly to?: string | undefined }
}

export function backlogsApi(deps: BacklogsApiDeps): RouteHandlers {
  const { bulk, functions, linearize } = deps
  const change =
    (type: ChangeType) =>
    async ({ request, query }: ChangeRequest) => {
      const filter = changeFilterFrom(type, query)
      holdConnection(request)
      await linearize()
      const toFnId =
        type === 'redrive' && query.to !== undefined ? mustRoute(deps, query.to).fn.id : undefined
      const adminRequest = deps.guard.adminRequestOf(request)
      const options = changeBy(deps, adminRequest, toFnId)
      const { count, skipped, early } = await bulk.change(
        type,
        withinApp(deps, adminRequest, filter),
        options,
      )
      return jsonResponse({ count, skipped: skipped || undefined, early: early || undefined })
    }
  const changeFailed =
    (type: ChangeType) =>
    ({ request, query }: ChangeRequest) =>
      change(type)({ request, query: { fn_id: query.fn_id } })
  return {
    'GET /fnd/v1/queues': async ({ request }) => {
      await linearize()
      const adminRequest = deps.guard.adminRequestOf(request)
      const backlogs = functions.backlogs().filter(({ name }) => seesFn(adminRequest, name))
      return jsonResponse({ items: backlogs.map(backlogToWire) })
    },
    'GET /fnd/v1/matching-calls': async ({ request, query }) => {
      const filter = countFilterFrom(query)
      await linearize()
      const own = withinApp(deps, deps.guard.adminRequestOf(request), filter)
      return jsonResponse({ count: await bulk.count(own) })
    },
    'POST /fnd/v1/matching-calls/cancel': change('cancel'),
    'POST /fnd/v1/matching-calls/redrive': change('redrive'),
    'POST /fnd/v1/matching-calls/drop': change('drop'),
    'POST /fnd/v1/failed-calls/redrive': changeFailed('redrive'),
    'POST /fnd/v1/failed-calls/drop': changeFailed('drop'),
  }
}
