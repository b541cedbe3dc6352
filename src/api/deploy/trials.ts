/** Trial starts: runs code once with a function's settings, before the function is changed. */

import type { TryStart } from '../../exec/instances/trial.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { holdConnection } from '../../http/server/request.ts'
import { hostAddresses } from '../../model/hosts.ts'
import type { FnInput } from '../../model/inputs.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { type AdminDeps, stampFrom } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { type EnvironmentDeps, fetchBundles } from '../objects/environment.ts'
import { jsonResponse } from '../objects/json.ts'
import { newApp } from '../objects/validate.ts'
import { checkInstanceFits } from '../rules/quota.ts'
import { deployCommand, newDeployedFn } from './deploys.ts'
import type { FirstStartDeps } from './first-starts.ts'
import { detectMode, type ImageMode } from './image-mode.ts'

const one = { after: '', limit: 1 }

export function trialsApi(
  deps: AdminDeps & EnvironmentDeps & FirstStartDeps & { readonly tryStart: TryStart },
): RouteHandlers {
  const { state, tryStart } = deps
  return {
    'POST /fnd/v1/trials': async ({ body, query, request }) => {
      // A web service can take longer to start than the connection's idle timeout.
      holdConnection(request)
      const hosts = query.host ? query.host.split(',') : undefined
      const hostError = hosts && hostAddresses(hosts)
      if (hostError) throw invalidField('host', hostError)
      await fetchBundles(deps, [body])
      const stamp = stampFrom(deps)
      const name = query.app
      const [known] = state.apps({ name }, one)
      const app = known ?? newApp({ name }, stamp)
      const input: FnInput = { ...body, app_id: app.id }
      const [old] = state.fns({ appId: app.id, name: input.name ?? '' }, one)
      const fn =
        old === undefined
          ? newDeployedFn(deps, app, input)
          : patchedFn(old, deployCommand(deps, old, input).patch)
      deps.guard.visitOf(request).checkCode(fn)
      checkInstanceFits(app, fn)
      const startedMs = deps.clock.monotonicMs()
      const { isApp, isService, isPostponed, asFunction, ...service }: ImageMode =
        query.detect === 'true'
          ? await detectMode(deps, { app, fn, input, hosts })
          : await tryStart(app, fn, hosts)
      const code = { app: app.name, name: fn.name, image: fn.image }
      if (isPostponed) deps.postponedTrials.add(code, { asFunction })
      if (query.detect === 'true' && !isService && old === undefined)
        deps.triedIds.add(code, { appId: known ? undefined : app.id, fnId: fn.id })
      const tookMs = Math.round(deps.clock.monotonicMs() - startedMs)
      return jsonResponse({
        took_ms: tookMs,
        is_app: isApp,
        is_service: isService,
        is_postponed: isPostponed,
        ...service,
      })
    },
  }
}
