/** The progress of rollouts, and the restart of a function. */
import { idFrom } from '../../http/url.ts'
import type { RolloutService } from '../../rollout/service.ts'
import { type AdminDeps, deletedResponse, requireApp, requireFn } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export function rolloutsApi(
  deps: AdminDeps & { readonly rollouts: RolloutService },
): RouteHandlers {
  const { state, rollouts, guard, clock } = deps
  return {
    'GET /fnd/v1/apps/:app_id/rollouts': async ({ params }) => {
      const app = requireApp(state, params.app_id)
      return jsonResponse({ items: await rollouts.list(app.id) })
    },
    'GET /fnd/v1/fns/:fn_id/rollouts': async ({ params }) => {
      const fn = requireFn(state, params.fn_id)
      const all = await rollouts.list(fn.appId)
      return jsonResponse({ items: all.filter(({ fn_id }) => fn_id === fn.id) })
    },
    'POST /fnd/v1/fns/:fn_id/restart': async ({ params, body, request }) => {
      const [id, stopsFirst] = [idFrom(params.fn_id), body.stop_first === true]
      const command = { type: 'fn.restart', id, atMs: clock.nowMs(), stopsFirst } as const
      return deletedResponse(await guard.visitOf(request).propose(command))
    },
  }
}
