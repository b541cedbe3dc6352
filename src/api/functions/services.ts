/** The states of services, and stopping and starting a function. */
import { FndError } from '../../base/errors.ts'
import { finishedMarker, isFinished } from '../../model/services/finished.ts'
import { stoppedMsOf, stoppedSetting } from '../../model/services/stopped.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import type { ListStarts } from '../../rollout/waiting-starts.ts'
import type { ServiceStates } from '../../uptime/services.ts'
import type { ReadUsage } from '../../uptime/usage.ts'
import { type AdminDeps, deletedResponse, requireFn } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export type ListServices = ServiceStates['list']

export function servicesApi(
  { state, guard, clock }: AdminDeps,
  nodeId: number,
  services: { readonly list: ListServices; readonly readUsage: ReadUsage },
  listStarts: ListStarts,
): RouteHandlers {
  const store = async (request: Request, id: string, annotations: Record<string, string>) => {
    const patch = { annotations }
    const command = { type: 'fn.update', id, atMs: clock.nowMs(), patch } as const
    return deletedResponse(await guard.adminRequestOf(request).propose(command))
  }
  return {
    'GET /fnd/v1/services': async ({ query, request }) => {
      const { appId } = guard.adminRequestOf(request)
      const filter = { appId: appId ?? query.app_id, sendsChecks: query.check === 'true' }
      const all = await services.list(query.fn_ids?.split(','), filter)
      return jsonResponse({ items: all.filter(one => (query.app_id ?? one.app_id) === one.app_id) })
    },
    'GET /fnd/v1/service-usage': async ({ query, request }) => {
      const { appId } = guard.adminRequestOf(request)
      const { items, missing_nodes } = await services.readUsage(query.app_id ?? appId)
      const visible = items.filter(one => appId === undefined || one.app_id === appId)
      return jsonResponse({ items: visible, missing_nodes })
    },
    'GET /fnd/v1/starts': async ({ query, request }) => {
      const { appId } = guard.adminRequestOf(request)
      const all = await listStarts(query.app)
      return jsonResponse({ items: all.filter(one => appId === undefined || one.app_id === appId) })
    },
    'GET /fnd/v1/discards': async ({ query, request }) => {
      const node = query.own_node === 'true' ? nodeId : undefined
      const ended = { fnIds: query.fn_ids?.split(','), node, isRestart: query.restart === 'true' }
      return jsonResponse({ items: await guard.adminRequestOf(request).discardsOf(ended) })
    },
    'POST /fnd/v1/fns/:fn_id/stop': ({ params, request }) => {
      const fn = requireFn(state, params.fn_id)
      return store(request, fn.id, { [stoppedSetting]: String(stoppedMsOf(fn) ?? clock.nowMs()) })
    },
    'POST /fnd/v1/fns/:fn_id/start': ({ params, query, request }) => {
      const fn = requireFn(state, params.fn_id)
      const isRestoring = state.app(fn.appId)?.annotations[restoringSetting] === 'true'
      if (isRestoring) throw new FndError('app-restoring')
      const runsAgain = isFinished(fn) && query.keep_finished !== 'true'
      return store(request, fn.id, {
        [stoppedSetting]: '""',
        ...(runsAgain && { [finishedMarker]: '""' }),
      })
    },
  }
}
