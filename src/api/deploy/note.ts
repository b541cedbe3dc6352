/** Proposes a command that only the next version knows, so that tests can observe an upgrade. */
import { FndError } from '../../base/errors.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'

/** Only a build that simulates the next version of fnd has the route. */
export function noteApi(deps: AdminDeps, simulatedVersion: number | undefined): RouteHandlers {
  if (simulatedVersion === undefined) return {}
  return {
    'POST /fnd/v1/cluster/note': async ({ body, request }) => {
      const outcome = await deps.guard
        .adminRequestOf(request)
        .propose({ type: 'cluster.note', text: body.text })
      if (!outcome.ok) throw new FndError(outcome.code)
      return new Response(null, { status: 204 })
    },
  }
}
