import { idFrom } from '../../http/url.ts'
import { type AdminDeps, appOf, deletedResponse, requireApp, stampFrom } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { appToWire, jsonResponse } from '../objects/json.ts'
import { listBody, listQuery, pageFrom } from '../objects/page.ts'
import { appPatch, checkSameId, newApp } from '../objects/validate.ts'

export function appsApi(deps: AdminDeps): RouteHandlers {
  const { state } = deps

  return {
    'GET /v2/apps': ({ request }) => {
      const query = listQuery(request)
      const page = pageFrom(query)
      const name = deps.guard.adminRequestOf(request).app ?? query.name
      const apps = state.apps(name ? { name } : {}, page)
      return jsonResponse(listBody(apps, page, appToWire))
    },
    'POST /v2/apps': async ({ body, request }) => {
      const app = newApp(body, stampFrom(deps))
      return jsonResponse(
        appToWire(
          appOf(await deps.guard.adminRequestOf(request).propose({ type: 'app.create', app })),
        ),
      )
    },
    'GET /v2/apps/:app_id': ({ params }) =>
      jsonResponse(appToWire(requireApp(state, params.app_id))),
    'PUT /v2/apps/:app_id': async ({ params, body, request }) => {
      const id = idFrom(params.app_id)
      checkSameId(body, id, 'app')
      const old = requireApp(state, id)
      const patch = appPatch(body, old)
      const atMs = deps.clock.nowMs()
      const outcome = await deps.guard
        .adminRequestOf(request)
        .propose({ type: 'app.update', id, atMs, patch })
      return jsonResponse(appToWire(appOf(outcome)))
    },
    'DELETE /v2/apps/:app_id': async ({ params, request }) => {
      const { id } = requireApp(state, params.app_id)
      return deletedResponse(
        await deps.guard.adminRequestOf(request).propose({ type: 'app.delete', id }),
      )
    },
  }
}
