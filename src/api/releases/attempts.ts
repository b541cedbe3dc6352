/** The routes with which a client reports that a deploy begins, and how it ends. */

import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { releasesSince } from '../../model/releases/release.ts'
import { findRecentFailure } from '../../model/releases/rollback.ts'
import { type AdminDeps, requireApp, requireFn } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { checkName } from '../objects/validate.ts'
import { findAppByName } from './marks.ts'

type Deps = AdminDeps & { readonly readBarrier: ReadBarrier }

export function deployAttemptsApi(deps: Deps): RouteHandlers {
  const { state, clock, ids, guard, readBarrier } = deps
  const findAppId = async (name: string): Promise<string | undefined> => {
    await readBarrier.linearize()
    return findAppByName(deps, name)?.id
  }
  return {
    'POST /fnd/v1/deploy-attempts/:app': async ({ params, body, request }) => {
      const { id = ids.next(), fns, rolls_back: rollsBack } = body
      checkName(params.app, 'app')
      const appId = (await findAppId(params.app)) ?? ''
      const adminRequest = guard.adminRequestOf(request)
      const attempt = {
        id,
        atMs: clock.nowMs(),
        author: adminRequest.identity.name,
        fns,
        rollsBack,
      }
      if (appId !== '' || state.clusterVersion() >= releasesSince)
        await adminRequest.proposeAttempt({
          type: 'deploy-attempt.put',
          appId,
          appName: params.app,
          ...attempt,
        })
      return jsonResponse({ id })
    },
    'DELETE /fnd/v1/deploy-attempts/:app/:id': async ({ params: { app, id }, request }) => {
      const appId = await findAppId(app)
      if (appId)
        await guard
          .adminRequestOf(request)
          .proposeAttempt({ type: 'deploy-attempt.succeed', appId, id })
      return new Response(null, { status: 204 })
    },
    'DELETE /fnd/v1/fns/:fn_id/deploy-attempt': async ({ params, request }) => {
      await readBarrier.linearize()
      const { appId, name } = requireFn(state, params.fn_id)
      const open = state.openDeploys(requireApp(state, appId))
      const failure = findRecentFailure(open, clock.nowMs(), name)
      if (failure === undefined) return jsonResponse({ attempt: null })
      const { id, author, atMs } = failure.deploy
      await guard
        .adminRequestOf(request)
        .proposeAttempt({ type: 'deploy-attempt.settle', appId, id, target: '' })
      const attempt = { author, created_at: timeText(atMs), changed: failure.hasChanged }
      return jsonResponse({ attempt })
    },
  }
}
