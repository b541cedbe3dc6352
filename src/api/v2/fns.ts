import { FndError } from '../../base/errors.ts'
import type { TryStart } from '../../exec/instances/trial.ts'
import { holdConnection } from '../../http/server/request.ts'
import { idFrom } from '../../http/url.ts'
import { asksForNode } from '../../model/manifests/on-node.ts'
import type { Annotations, App, Fn } from '../../model/objects.ts'
import { openInvokeSetting, openInvokeSince } from '../../model/routing/open-invoke.ts'
import { functionMemoryMbMax } from '../../model/settings/sections/instance.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import {
  type AdminDeps,
  deletedResponse,
  fnOf,
  fnStampFrom,
  publicBase,
  requireApp,
  requireFn,
} from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { defaultsFor, type EnvironmentDeps, fetchBundles } from '../objects/environment.ts'
import { fnToWire, jsonResponse } from '../objects/json.ts'
import { listBody, listQuery, pageFrom } from '../objects/page.ts'
import { checkSameId, fnPatch, newFn } from '../objects/validate.ts'
import { withVisitorMark } from '../objects/visitor-mark.ts'

export function fnsApi(
  deps: AdminDeps & EnvironmentDeps & { readonly tryStart: TryStart },
): RouteHandlers {
  const { state, config } = deps

  return {
    'GET /v2/fns': ({ request }) => {
      const query = listQuery(request)
      if (!query.app_id) throw new FndError('fn-app-id-missing', { field: 'app_id' })
      const page = pageFrom(query)
      const name = query.name ? { name: query.name } : {}
      const fns = state.fns({ appId: query.app_id, ...name }, page)
      const base = publicBase(config, request)
      return jsonResponse(listBody(fns, page, fn => fnToWire(fn, base)))
    },
    'POST /v2/fns': async ({ body, query, request }) => {
      const adminRequest = deps.guard.adminRequestOf(request)
      // The id may be that of a deleted function, whose calls and logs the new one would get.
      if (query.id && adminRequest.app)
        throw adminRequest.refuseOutside('the id of a function cannot be chosen')
      await fetchBundles(deps, [body])
      const stamp = { ...fnStampFrom(deps, body), ...(query.id && { id: query.id }) }
      const given = newFn(body, stamp, defaultsFor(deps, body))
      const app = state.app(given.appId)
      if (app === undefined) throw new FndError('app-not-found', { field: 'app_id' })
      const fn = withVisitorMark(state, app.id, given)
      const outcome = await adminRequest.propose({
        type: 'fn.create',
        fn: {
          ...fn,
          shape: app.shape,
          annotations: { ...fnApiDefaults(deps, app), ...fn.annotations },
        },
      })
      return jsonResponse(fnToWire(fnOf(outcome), publicBase(config, request)))
    },
    'GET /v2/fns/:fn_id': ({ params, request }) => {
      const fn = requireFn(state, params.fn_id)
      return jsonResponse(fnToWire(fn, publicBase(config, request)))
    },
    'PUT /v2/fns/:fn_id': async ({ params, body, request }) => {
      const id = idFrom(params.fn_id)
      checkSameId(body, id, 'fn')
      const old = requireFn(state, id)
      const patch = withVisitorMark(state, old.appId, fnPatch(body, old), old)
      const wanted = patchedFn(old, patch)
      if (wanted.memoryMb > functionMemoryMbMax) await fetchBundles(deps, [wanted])
      const adminRequest = deps.guard.adminRequestOf(request)
      const command = { type: 'fn.update', id, atMs: deps.clock.nowMs(), patch } as const
      const app = requireApp(state, old.appId)
      // A function without instances has no rollout that would show whether it still starts.
      if (switchesRuntime(app, old, wanted)) {
        await fetchBundles(deps, [wanted])
        adminRequest.check(command)
        await adminRequest.checkNodes(command)
        holdConnection(request)
        await adminRequest.record({ app: app.name, object: old.name }, 'fn.trial')
        await deps.tryStart(app, wanted)
      }
      const outcome = await adminRequest.propose(command)
      return jsonResponse(fnToWire(fnOf(outcome), undefined))
    },
    'DELETE /v2/fns/:fn_id': async ({ params, request }) => {
      const { id } = requireFn(state, params.fn_id)
      return deletedResponse(
        await deps.guard.adminRequestOf(request).propose({ type: 'fn.delete', id }),
      )
    },
  }
}

/** A restore brings back what was there, also if that does not start. */
function switchesRuntime(app: App, old: Fn, wanted: Fn): boolean {
  const isCode = wanted.image.startsWith('bundle:') && !(restoringSetting in app.annotations)
  return isCode && asksForNode(old) !== asksForNode(wanted)
}

/** Fn's CLI sends no token with a call. A restore brings the settings that its backup has. */
function fnApiDefaults({ state }: AdminDeps, app: App): Annotations {
  const isOpen = state.clusterVersion() >= openInvokeSince && !(restoringSetting in app.annotations)
  return isOpen ? { [openInvokeSetting]: 'true' } : {}
}
