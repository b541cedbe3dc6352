/** Counts the calls of each function, and changes all calls that match a filter. */
import { Elysia, t } from 'elysia'
import { holdConnection } from '../../http/server/request.ts'
import type { BulkChanges } from '../../queue/bulk-changes.ts'
import type { ChangeType } from '../../queue/calls.ts'
import type { FnBacklog } from '../../queue/functions.ts'
import { jsonResponse } from '../objects/json.ts'
import { changeFilterFrom, type FilterQuery, filterQuery } from './filter.ts'
import {
  type CallsApiDeps,
  callRouteOptions,
  changeBy,
  mustRoute,
  seesFn,
  targetQuery,
  withinApp,
} from './routes.ts'

export interface BacklogsApiDeps extends CallsApiDeps {
  readonly bulk: BulkChanges
  readonly linearize: () => Promise<void>
}

export type WireBacklog = ReturnType<typeof backlogToWire>

function backlogToWire({ fnId, name, isDeleted, isPaused, unfinished, failed }: FnBacklog) {
  return { fn_id: fnId, function: name, deleted: isDeleted, paused: isPaused, unfinished, failed }
}

interface ChangeRequest {
  readonly request: Request
  readonly query: FilterQuery & { readonly to?: string | undefined }
}

export function backlogsApi(deps: BacklogsApiDeps) {
  const { bulk, functions, linearize } = deps
  const change =
    (type: ChangeType) =>
    async ({ request, query }: ChangeRequest) => {
      const filter = changeFilterFrom(type, query)
      holdConnection(request)
      await linearize()
      const toFnId =
        type === 'redrive' && query.to !== undefined ? mustRoute(deps, query.to).fn.id : undefined
      const visit = deps.guard.visitOf(request)
      const options = changeBy(deps, visit, toFnId)
      const { count, skipped, early } = await bulk.change(
        type,
        withinApp(deps, visit, filter),
        options,
      )
      return jsonResponse({ count, skipped: skipped || undefined, early: early || undefined })
    }
  const changeFailed =
    (type: ChangeType) =>
    ({ request, query }: ChangeRequest) =>
      change(type)({ request, query: { fn_id: query.fn_id } })
  const ofFunction = t.Object({ fn_id: filterQuery.fn_id })
  return new Elysia({ prefix: '/fnd/v1' })
    .get(
      '/queues',
      async ({ request }) => {
        await linearize()
        const visit = deps.guard.visitOf(request)
        const backlogs = functions.backlogs().filter(({ name }) => seesFn(visit, name))
        return jsonResponse({ items: backlogs.map(backlogToWire) })
      },
      callRouteOptions('Count the unfinished and failed calls of each function', 200),
    )
    .post('/matching-calls/cancel', change('cancel'), {
      query: t.Object(filterQuery),
      ...callRouteOptions('Cancel all calls that match', 200, 400),
    })
    .post('/matching-calls/redrive', change('redrive'), {
      query: t.Object({ ...filterQuery, ...targetQuery }),
      ...callRouteOptions('Run all calls that match again', 200, 400, 409, 429),
    })
    .post('/matching-calls/drop', change('drop'), {
      query: t.Object(filterQuery),
      ...callRouteOptions('Delete all calls that match', 200, 400),
    })
    .post('/failed-calls/redrive', changeFailed('redrive'), {
      query: ofFunction,
      ...callRouteOptions('Run all failed calls again', 200, 429),
    })
    .post('/failed-calls/drop', changeFailed('drop'), {
      query: ofFunction,
      ...callRouteOptions('Delete all failed calls', 200),
    })
}
