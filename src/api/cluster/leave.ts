/** The route that makes this node leave its cluster. */

import type { ClusterControl } from '../../cluster/members/control.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { AdminDeps } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'
import { isForced } from './nodes.ts'
import { type PlannedMoveDeps, waitBeforeMove } from './planned-moves.ts'

export function leaveApi(
  deps: AdminDeps & PlannedMoveDeps & { readonly cluster: ClusterControl },
): RouteHandlers {
  const { cluster } = deps
  return {
    'POST /fnd/v1/leave': async ({ request, query }) => {
      // The node's volumes move first, which can take long.
      holdConnection(request)
      const adminRequest = deps.guard.adminRequestOf(request)
      const node = (await cluster.nodes()).seenBy
      await adminRequest.reviewEnding({ node })
      await waitBeforeMove(deps, request, { node }, isForced(query.force))
      await cluster.leave(adminRequest.audit())
      return jsonResponse({ state: 'leaving' }, 202)
    },
  }
}
