/** Trial starts: runs code once with a function's settings, before the function is changed. */

import type { TryStart } from '../../exec/instances/trial.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { holdConnection } from '../../http/server/request.ts'
import { hostAddresses } from '../../model/routing/hosts.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { type EnvironmentDeps, fetchBundles } from '../objects/environment.ts'
import { jsonResponse } from '../objects/json.ts'
import { checkInstanceFits } from '../rules/quota.ts'
import { checkStartCommand } from '../rules/starts.ts'
import type { FirstStartDeps } from './first-start.ts'
import { detectMode, type ImageMode } from './image-mode.ts'
import { planFn } from './single-routes.ts'

export function trialsApi(
  deps: AdminDeps & EnvironmentDeps & FirstStartDeps & { readonly tryStart: TryStart },
): RouteHandlers {
  return {
    'POST /fnd/v1/trials': async ({ body, query, request }) => {
      // A web service can take longer to start than the connection's idle timeout.
      holdConnection(request)
      const hosts = query.host ? query.host.split(',') : undefined
      const hostError = hosts && hostAddresses(hosts)
      if (hostError) throw invalidField('host', hostError)
      await fetchBundles(deps, [body])
      const input = { ...body, app: query.app }
      const { app, wanted: fn, isNewApp, isNewFn } = planFn(deps, input)
      deps.guard.visitOf(request).checkCode(fn)
      checkInstanceFits(app, fn)
      // A TCP server in a single file would fail its trial, with advice that cannot help.
      if (fn.image.startsWith('bundle:')) checkStartCommand(deps, fn)
      const startedMs = deps.clock.monotonicMs()
      const { isApp, isService, isPostponed, asFunction, ...service }: ImageMode =
        query.detect === 'true'
          ? await detectMode(deps, { app, fn, input, hosts })
          : await deps.tryStart(app, fn, hosts)
      const code = { app: app.name, name: fn.name, image: fn.image }
      if (isPostponed) deps.postponedTrials.add(code, { asFunction })
      if (query.detect === 'true' && !isService && isNewFn)
        deps.triedIds.add(code, { appId: isNewApp ? app.id : undefined, fnId: fn.id })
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
