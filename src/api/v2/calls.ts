/** /v2/fns/:fn_id/calls: Fn's call records, which fnd has for queued calls. */
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import type { ClusterLogs } from '../../logs/cluster/logs.ts'
import type { CallView } from '../../queue/calls.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'
import { listRecords, logOf, recordOf } from '../queue/records.ts'
import { type CallsApiDeps, mustRoute } from '../queue/routes.ts'

export function callRecordsApi(
  deps: CallsApiDeps,
  logs: Pick<ClusterLogs, 'ofCall'>,
): RouteHandlers {
  const toWire = (view: CallView) => ({
    ...recordOf(view),
    app_id: mustRoute(deps, view.fnId).app.id,
    fn_id: view.fnId,
  })
  return {
    'GET /v2/fns/:fn_id/calls': async ({ params, query }) => {
      const { fn } = mustRoute(deps, idFrom(params.fn_id))
      const { views, cursor } = await listRecords(deps.calls, [fn.id], query)
      return jsonResponse({ next_cursor: cursor, items: views.map(toWire) })
    },
    'GET /v2/fns/:fn_id/calls/:call_id': async ({ params }) => {
      const view = await deps.calls.get(idFrom(params.call_id))
      if (view.fnId !== idFrom(params.fn_id)) throw new FndError('call-not-found')
      return jsonResponse(toWire(view))
    },
    'GET /v2/fns/:fn_id/calls/:call_id/log': async ({ params: { fn_id, call_id } }) =>
      jsonResponse({
        call_id: String(call_id),
        log: await logOf(logs, [idFrom(fn_id)], idFrom(call_id)),
      }),
  }
}
