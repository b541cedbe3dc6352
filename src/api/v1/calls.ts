/** /v1/apps/:app/calls: the call records and logs of Fn 0.3. */
import { Elysia } from 'elysia'
import type { ClusterLogs } from '../../cluster/logs/logs.ts'
import { FndError } from '../../errors.ts'
import type { App } from '../../store/state/objects.ts'
import { boundFrom } from '../calls/records.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { pageFrom } from '../objects/page.ts'
import { mustApp, operation, queryIn, type V1Parts, v1Guard } from './admin.ts'
import type { CallQuery, CallRecord } from './call-history.ts'

interface Parts extends Pick<V1Parts, 'config' | 'token' | 'state'> {
  /** Searches all nodes and the queue; newest first. */
  readonly findCalls: (query: CallQuery) => Promise<readonly CallRecord[]>
  /** What a queued call answered; `''` for other calls. */
  readonly outputOf: (id: string) => Promise<string>
  readonly logs: Pick<ClusterLogs, 'ofCall'>
}

type Params = Readonly<Record<'app' | 'call', string>>

export function v1CallsApi(parts: Parts) {
  const query = ['path', 'from_time', 'to_time', 'cursor', 'per_page']
  return new Elysia()
    .use(v1Guard(parts))
    .get(
      '/v1/apps/:app/calls',
      ({ request, params }) => list(parts, request, params.app),
      operation('List calls, newest first', { query }),
    )
    .get('/v1/apps/:app/calls/:call', ({ params }) => show(parts, params), operation('Get a call'))
    .get(
      '/v1/apps/:app/calls/:call/log',
      ({ request, params }) => showLog(parts, request, params),
      operation('Get the log of a call'),
    )
}

async function list(parts: Parts, request: Request, appName: string): Promise<Response> {
  const app = mustApp(parts.state, appName)
  const { cursor: before, path, ...query } = queryIn(request)
  const { limit } = pageFrom(query)
  const [fromMs, toMs] = [boundFrom(query, 'from_time'), boundFrom(query, 'to_time')]
  const calls = await parts.findCalls({ appId: app.id, path, before, fromMs, toMs, limit })
  return jsonResponse({
    message: 'Successfully listed calls',
    next_cursor: calls[limit - 1]?.id ?? '',
    calls: calls.map(call => callToV1(app, call)),
  })
}

async function findCall(parts: Parts, params: Params): Promise<object | undefined> {
  const app = mustApp(parts.state, params.app)
  const [call] = await parts.findCalls({ appId: app.id, id: params.call ?? '', limit: 1 })
  return call && callToV1(app, call)
}

async function show(parts: Parts, params: Params): Promise<Response> {
  const call = await findCall(parts, params)
  if (call === undefined) throw new FndError('call-not-found')
  return jsonResponse({ message: 'Successfully loaded call', call })
}

async function showLog(parts: Parts, request: Request, params: Params): Promise<Response> {
  if ((await findCall(parts, params)) === undefined) {
    throw new FndError('call-not-found', { message: 'Call log not found' })
  }
  const { lines } = await parts.logs.ofCall(params.call)
  const log = lines.map(line => `${line.text}\n`).join('') + (await parts.outputOf(params.call))
  const accept = request.headers.get('accept') ?? '*/*'
  const type = ['application/json', 'text/plain', '*/*'].find(one => accept.includes(one))
  if (type === undefined) throw new FndError('not-acceptable')
  if (type === 'text/plain') {
    return new Response(log, { headers: { 'content-type': 'text/plain; charset=utf-8' } })
  }
  return jsonResponse({ message: 'Successfully loaded log', log: { call_id: params.call, log } })
}

function callToV1(app: App, call: CallRecord): object {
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
