/** The routes with which a client reports that a deploy begins, and how it ends. */

import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { type AdminDeps, requireFn } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { isChangedBy } from './history.ts'

type Deps = AdminDeps & { readonly readBarrier: ReadBarrier }

export function deployAttemptsApi(deps: Deps): RouteHandlers {
  const { state, clock, ids, guard, readBarrier } = deps
  const findAppId = async (name: string): Promise<string | undefined> => {
    await readBarrier.linearize()
    return state.apps({ name }, { after: '', limit: 1 })[0]?.id
  }
  return {
    'POST /fnd/v1/deploy-attempts/:app': async ({ params, body, request }) => {
      const { id = ids.next(), fns } = body
      const appId = await findAppId(params.app)
      const adminRequest = guard.adminRequestOf(request)
      const author = adminRequest.identity.name
      const attempt = { id, atMs: clock.nowMs(), author, ...(fns && { fns }) }
      if (appId)
        await adminRequest.proposeAttempt({ type: 'deploy-attempt.put', appId, ...attempt })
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
      const fn = requireFn(state, params.fn_id)
      const attempt = state.deployAttempt(fn.appId, fn.name)
      if (attempt === undefined) return jsonResponse({ attempt: null })
      const changed = isChangedBy(state, fn, attempt)
      const { id, author, atMs } = attempt
      const settled = { appId: fn.appId, id, target: fn.name }
      await guard
        .adminRequestOf(request)
        .proposeAttempt({ type: 'deploy-attempt.settle', ...settled })
      return jsonResponse({ attempt: { author, created_at: timeText(atMs), changed } })
    },
  }
}
