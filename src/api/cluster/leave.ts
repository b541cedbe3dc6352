/** The route that makes this node leave its cluster. */
import type { ClusterControl } from '../../cluster/members/control.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export function leaveApi(deps: AdminDeps & { readonly cluster: ClusterControl }): RouteHandlers {
  const { cluster } = deps
  return {
    'POST /fnd/v1/leave': async ({ request }) => {
      // Its volumes move first.
      holdConnection(request)
      const adminRequest = deps.guard.adminRequestOf(request)
      await adminRequest.reviewEnding({ node: (await cluster.nodes()).seenBy })
      await cluster.leave(adminRequest.audit())
      return jsonResponse({ state: 'leaving' }, 202)
    },
  }
}
