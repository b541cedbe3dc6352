import { Elysia, t } from 'elysia'
import type { ClusterLogs } from '../../cluster/logs/logs.ts'
import { FndError } from '../../errors.ts'
import type { CallView } from '../../queue/calls.ts'
import { adminOnly } from '../admin.ts'
import { listRecords, logOf, recordOf } from '../calls/records.ts'
import { type CallsApiParts, described, mustRoute } from '../calls/routes.ts'
import { jsonResponse } from '../objects/json.ts'
import { idParameter } from '../objects/schemas.ts'
import { idFrom } from '../url.ts'

const fnParams = t.Object({ fn_id: idParameter('Id of the function') })
const params = t.Object({ ...fnParams.properties, call_id: idParameter('Id of the call') })
const text = t.Optional(t.String())
const query = t.Object({ cursor: text, per_page: text, from_time: text, to_time: text })

export function callRecordsApi(parts: CallsApiParts, logs: Pick<ClusterLogs, 'ofCall'>) {
  const toWire = (view: CallView) => ({
    ...recordOf(view),
    app_id: mustRoute(parts, view.fnId).app.id,
    fn_id: view.fnId,
  })
  return new Elysia()
    .use(adminOnly(parts.authorize))
    .get(
      '/v2/fns/:fn_id/calls',
      async ({ params, query }) => {
        const { fn } = mustRoute(parts, idFrom(params.fn_id))
        const { views, cursor } = await listRecords(parts.calls, [fn.id], query)
        return jsonResponse({ next_cursor: cursor, items: views.map(toWire) })
      },
      { params: fnParams, query, ...described('Records of queued calls, newest first', 200, 400) },
    )
    .get(
      '/v2/fns/:fn_id/calls/:call_id',
      async ({ params }) => {
        const view = await parts.calls.get(idFrom(params.call_id))
        if (view.fnId !== idFrom(params.fn_id)) throw new FndError('call-not-found')
        return jsonResponse(toWire(view))
      },
      { params, ...described('The record of a queued call', 200) },
    )
    .get(
      '/v2/fns/:fn_id/calls/:call_id/log',
      async ({ params: { fn_id, call_id } }) =>
        jsonResponse({ call_id, log: await logOf(logs, [idFrom(fn_id)], idFrom(call_id)) }),
      { params, ...described('What a call printed', 200) },
    )
}
