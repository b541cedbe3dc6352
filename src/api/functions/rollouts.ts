/** The progress of rollouts, and the restart of a function. */
import { joinLists } from '../../cluster/link/peer-method.ts'
import { idFrom } from '../../http/url.ts'
import { replicaGroupOf } from '../../model/services/replica-groups.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { mountsVolume } from '../../model/volumes/volume-settings.ts'
import type { ReleaseControl } from '../../processes/types.ts'
import type { RolloutService } from '../../rollout/service.ts'
import type { RolloutList, RolloutStatus } from '../../wire/versions.ts'
import { type AdminDeps, deletedResponse, requireApp, requireFn } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

type RolloutsDeps = AdminDeps & {
  readonly rollouts: RolloutService
  readonly releases: ReleaseControl
}

export function rolloutsApi(deps: RolloutsDeps): RouteHandlers {
  const { state, guard, clock } = deps
  return {
    'GET /fnd/v1/apps/:app_id/rollouts': async ({ params }) => {
      const app = requireApp(state, params.app_id)
      return jsonResponse(await listRollouts(deps, app.id))
    },
    'GET /fnd/v1/fns/:fn_id/rollouts': async ({ params }) => {
      const fn = requireFn(state, params.fn_id)
      return jsonResponse(await listRollouts(deps, fn.appId, fn.id))
    },
    'POST /fnd/v1/fns/:fn_id/restart': async ({ params, body, request }) => {
      const id = idFrom(params.fn_id)
      const fn = state.fn(id)
      // A member's rollout stops it first anyway, but only when its replica group can spare it.
      const waitsForGroup =
        replicaGroupOf(fn?.annotations) && mountsVolume(fn?.annotations) && !isStopped(fn)
      const stopsFirst = body.stop_first === true && !waitsForGroup
      const command = { type: 'fn.restart', id, atMs: clock.nowMs(), stopsFirst } as const
      return deletedResponse(await guard.adminRequestOf(request).propose(command))
    },
  }
}

async function listRollouts(
  deps: RolloutsDeps,
  appId: string,
  fnId?: string,
): Promise<RolloutList> {
  const isWanted = (one: { readonly fn_id: string }) => fnId === undefined || one.fn_id === fnId
  const listed = (await deps.rollouts.list(appId)).filter(isWanted)
  const items = await Promise.all(listed.map(one => withWaysOut(deps, one)))
  if (items.some(({ state }) => state === 'running')) return { items }
  const errors = (await deps.rollouts.rootErrors(appId)).filter(isWanted)
  return { items, ...(errors.length > 0 && { root_errors: errors }) }
}

/** Adds what a user needs to know to undo a rollout, or to unblock a running one. */
async function withWaysOut(
  { state, releases }: RolloutsDeps,
  status: RolloutStatus,
): Promise<RolloutStatus> {
  const fn = state.fn(status.fn_id)
  if (fn === undefined || status.state === 'warming') return status
  const serving = state.rollout(fn.id)?.previous.version
  const isOther = serving !== undefined && serving !== state.currentVersion(fn).number
  const mayWait = status.has_volume && status.state === 'running'
  const running = mayWait ? joinLists(await releases.list(status.app)) : []
  return {
    ...status,
    ...(isOther && { serving_version: serving }),
    ...(running.some(one => one.fn === fn.name) && { waits_for: 'release' }),
  }
}
