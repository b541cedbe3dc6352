/** Finds the URL of a function by its name. It is all that the role `invoke` can look up. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import type { Config } from '../../config/config.ts'
import type { CatchUp } from '../../gateway/catch-up.ts'
import type { Reads } from '../../store/state/state.ts'
import { publicBase } from '../admin.ts'
import { jsonResponse } from '../objects/json.ts'
import { responses, adminSecurity as security } from '../openapi-parts.ts'

export interface EndpointsDeps {
  readonly config: Config
  readonly state: Pick<Reads, 'apps' | 'fns'>
  readonly catchUp: CatchUp
}

const one = { after: '', limit: 1 }

export function endpointsApi({ config, state, catchUp }: EndpointsDeps) {
  const find = (names: { readonly app: string; readonly fn: string }) => {
    const [app] = state.apps({ name: String(names.app) }, one)
    return app && state.fns({ appId: app.id, name: String(names.fn) }, one)[0]
  }
  return new Elysia().get(
    '/fnd/v1/endpoints/:app/:fn',
    async ({ params, request }) => {
      if (find(params) === undefined) await catchUp.confirm()
      const fn = find(params)
      if (fn === undefined) {
        throw new FndError('fn-not-found', { detail: `${params.app}/${params.fn}`.slice(0, 512) })
      }
      return jsonResponse({ invoke_url: `${publicBase(config, request)}/invoke/${fn.id}` })
    },
    {
      params: t.Object({ app: t.String(), fn: t.String() }),
      detail: {
        tags: ['Invocation'],
        security,
        summary: 'Get the URL at which a function is called by its id',
        description: 'Takes the names of the app and the function, and the role `invoke`.',
        responses: responses({ 200: { description: 'An object with `invoke_url`' } }, 404, 503),
      },
    },
  )
}
