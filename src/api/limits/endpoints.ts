/** Finds the URL of a function by its name. It is all that the role `invoke` can look up. */
import { FndError } from '../../base/errors.ts'
import type { Config } from '../../config/config.ts'
import type { CatchUp } from '../../gateway/catch-up.ts'
import type { Reads } from '../../store/state/state.ts'
import { publicBase } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export interface EndpointsDeps {
  readonly config: Config
  readonly state: Pick<Reads, 'apps' | 'fns'>
  readonly catchUp: CatchUp
}

const one = { after: '', limit: 1 }

export function endpointsApi({ config, state, catchUp }: EndpointsDeps): RouteHandlers {
  const find = (names: { readonly app: string; readonly fn: string }) => {
    const [app] = state.apps({ name: String(names.app) }, one)
    return app && state.fns({ appId: app.id, name: String(names.fn) }, one)[0]
  }
  return {
    'GET /fnd/v1/endpoints/:app/:fn': async ({ params, request }) => {
      if (find(params) === undefined) await catchUp.confirm()
      const fn = find(params)
      if (fn === undefined) {
        throw new FndError('fn-not-found', { detail: `${params.app}/${params.fn}`.slice(0, 512) })
      }
      return jsonResponse({ invoke_url: `${publicBase(config, request)}/invoke/${fn.id}` })
    },
  }
}
