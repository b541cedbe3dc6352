/** /v1/apps/:app/calls: the call records and logs of Fn 0.3. */
import type { RouteHandlers } from '../../api/handlers.ts'
import { jsonResponse, timeText } from '../../api/objects/json.ts'
import { pageFrom } from '../../api/objects/page.ts'
import { boundFrom } from '../../api/queue/records.ts'
import { FndError } from '../../base/errors.ts'
import type { ClusterLogs } from '../../logs/cluster/logs.ts'
import type { App } from '../../model/objects.ts'
import type { V1Call } from '../../wire/compat.ts'
import { mustApp, queryIn, type V1Deps } from './admin.ts'
import type { CallQuery, CallRecord } from './call-history.ts'

interface V1CallsDeps extends Pick<V1Deps, 'guard' | 'state'> {
  /** Searches all nodes and the queue; newest first. */
  readonly findCalls: (query: CallQuery) => Promise<readonly CallRecord[]>
  /** Returns the response body of a queued call, or `''` for other calls. */
  readonly outputOf: (id: string) => Promise<string>
  readonly logs: Pick<ClusterLogs, 'ofCall'>
}

type Params = Readonly<Record<'app' | 'call', string>>

export function v1CallsApi(deps: V1CallsDeps): RouteHandlers {
  return {
    'GET /v1/apps/:app/calls': ({ request, params }) => list(deps, request, params.app),
    'GET /v1/apps/:app/calls/:call': ({ params }) => show(deps, params),
    'GET /v1/apps/:app/calls/:call/log': ({ request, params }) => showLog(deps, request, params),
  }
}

async function list(deps: V1CallsDeps, request: Request, appName: string) {
  const app = mustApp(deps.state, appName)
  const { cursor: before, path, ...query } = queryIn(request)
  const { limit } = pageFrom(query)
  const [fromMs, toMs] = [boundFrom(query, 'from_time'), boundFrom(query, 'to_time')]
  const calls = await deps.findCalls({ appId: app.id, path, before, fromMs, toMs, limit })
  return jsonResponse({
    message: 'Successfully listed calls',
    next_cursor: calls[limit - 1]?.id ?? '',
    calls: calls.map(call => callToV1(app, call)),
  })
}

async function findCall(deps: V1CallsDeps, params: Params): Promise<V1Call | undefined> {
  const app = mustApp(deps.state, params.app)
  const [call] = await deps.findCalls({ appId: app.id, id: params.call ?? '', limit: 1 })
  return call && callToV1(app, call)
}

async function show(deps: V1CallsDeps, params: Params) {
  const call = await findCall(deps, params)
  if (call === undefined) throw new FndError('call-not-found')
  return jsonResponse({ message: 'Successfully loaded call', call })
}

async function showLog(deps: V1CallsDeps, request: Request, params: Params): Promise<Response> {
  const { lines } = await deps.logs.ofCall(params.call, [mustApp(deps.state, params.app).id])
  const hasRecord = (await findCall(deps, params)) !== undefined
  // The log of a synchronous call outlives its record.
  if (!hasRecord && lines.length === 0) {
    throw new FndError('call-not-found', { message: 'Call log not found' })
  }
  const showsOutput = hasRecord && deps.guard.adminRequestOf(request).has('deploy')
  const output = showsOutput ? await deps.outputOf(params.call) : ''
  const log = lines.map(line => `${line.text}\n`).join('') + output
  const accept = request.headers.get('accept') ?? '*/*'
  const type = ['application/json', 'text/plain', '*/*'].find(one => accept.includes(one))
  if (type === undefined) throw new FndError('not-acceptable')
  if (type === 'text/plain') {
    return new Response(log, { headers: { 'content-type': 'text/plain; charset=utf-8' } })
  }
  return jsonResponse({ message: 'Successfully loaded log', log: { call_id: params.call, log } })
}

function callToV1(app: App, call: CallRecord): V1Call {
  return {
    id: call.id,
    status: call.status,
    error: call.error,
    app_id: app.id,
    app_name: app.name,
    path: call.path,
    created_at: timeText(call.createdMs),
    started_at: timeText(call.startedMs),
    completed_at: timeText(call.completedMs),
  }
}
