/** /v2/fns/:fn_id/calls: Fn's call records, which fnd has for queued calls. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import type { ClusterLogs } from '../../logs/cluster/logs.ts'
import type { CallView } from '../../queue/calls.ts'
import { jsonResponse } from '../objects/json.ts'
import { idParameter } from '../objects/schemas.ts'
import { listRecords, logOf, recordOf } from '../queue/records.ts'
import { type CallsApiDeps, callRouteOptions, mustRoute } from '../queue/routes.ts'

const fnParams = t.Object({ fn_id: idParameter('Id of the function') })
const params = t.Object({ ...fnParams.properties, call_id: idParameter('Id of the call') })
const text = t.Optional(t.String())
const query = t.Object({ cursor: text, per_page: text, from_time: text, to_time: text })

export function callRecordsApi(deps: CallsApiDeps, logs: Pick<ClusterLogs, 'ofCall'>) {
  const toWire = (view: CallView) => ({
    ...recordOf(view),
    app_id: mustRoute(deps, view.fnId).app.id,
    fn_id: view.fnId,
  })
  return new Elysia()
    .get(
      '/v2/fns/:fn_id/calls',
      async ({ params, query }) => {
        const { fn } = mustRoute(deps, idFrom(params.fn_id))
        const { views, cursor } = await listRecords(deps.calls, [fn.id], query)
        return jsonResponse({ next_cursor: cursor, items: views.map(toWire) })
      },
      { params: fnParams, query, ...callRouteOptions('List call records, newest first', 200, 400) },
    )
    .get(
      '/v2/fns/:fn_id/calls/:call_id',
      async ({ params }) => {
        const view = await deps.calls.get(idFrom(params.call_id))
        if (view.fnId !== idFrom(params.fn_id)) throw new FndError('call-not-found')
        return jsonResponse(toWire(view))
      },
      { params, ...callRouteOptions('Get the record of a queued call', 200) },
    )
    .get(
      '/v2/fns/:fn_id/calls/:call_id/log',
      async ({ params: { fn_id, call_id } }) =>
        jsonResponse({ call_id, log: await logOf(logs, [idFrom(fn_id)], idFrom(call_id)) }),
      { params, ...callRouteOptions('Get the output of a call', 200) },
    )
}
