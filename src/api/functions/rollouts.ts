/** The progress of rollouts, and the restart of a function. */

import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { idFrom } from '../../http/url.ts'
import type { RolloutService } from '../../rollout/service.ts'
import { type AdminDeps, deletedResponse } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { idParameter, wireObject } from '../objects/schemas.ts'
import { json, responses, adminSecurity as security } from '../openapi-parts.ts'

export const restartBody = wireObject(
  {
    stop_first: t.Optional(
      t.Boolean({ description: 'Stop the old instances at once, without a rollout.' }),
    ),
  },
  'How to restart.',
)

const fnParams = t.Object({ fn_id: idParameter('Id of the function') })
const listed = { 200: json('RolloutList', 'Those that run or have failed') }
const detail = (
  summary: string,
  description: string,
  ...results: Parameters<typeof responses>
) => ({
  tags: ['Functions'],
  security,
  summary,
  description,
  responses: responses(...results),
})

export function rolloutsApi(deps: AdminDeps & { readonly rollouts: RolloutService }) {
  const { state, rollouts, guard, clock } = deps
  const isEmpty = 'The list is empty when every function serves as it is stored.'
  return new Elysia()
    .get(
      '/fnd/v1/apps/:app_id/rollouts',
      async ({ params }) => {
        const app = state.app(idFrom(params.app_id))
        if (app === undefined) throw new FndError('app-not-found')
        return jsonResponse({ items: await rollouts.list(app.id) })
      },
      {
        params: t.Object({ app_id: idParameter('Id of the app') }),
        detail: detail("List the rollouts of an app's functions", isEmpty, listed, 404),
      },
    )
    .get(
      '/fnd/v1/fns/:fn_id/rollouts',
      async ({ params }) => {
        const fn = state.fn(idFrom(params.fn_id))
        if (fn === undefined) throw new FndError('fn-not-found')
        const all = await rollouts.list(fn.appId)
        return jsonResponse({ items: all.filter(({ fn_id }) => fn_id === fn.id) })
      },
      { params: fnParams, detail: detail('Show the rollout of a function', isEmpty, listed, 404) },
    )
    .post(
      '/fnd/v1/fns/:fn_id/restart',
      async ({ params, body, request }) => {
        const [id, stopsFirst] = [idFrom(params.fn_id), body.stop_first === true]
        const command = { type: 'fn.restart', id, atMs: clock.nowMs(), stopsFirst } as const
        return deletedResponse(await guard.visitOf(request).propose(command))
      },
      {
        params: fnParams,
        body: restartBody,
        detail: detail(
          'Restart a function',
          'Replaces its instances and processes by a rollout of what is stored.',
          { 204: { description: 'The restart has begun or finished; see `Fnd-Rollout`' } },
          404,
          409,
          503,
        ),
      },
    )
}
