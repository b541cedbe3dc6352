/** Shows how much of their memory quotas apps use. */
import type { WireQuotaUse } from '../../wire/operations/status.ts'
import type { Guard } from '../access/guard.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export function quotaUseApi(
  guard: Pick<Guard, 'adminRequestOf'>,
  gather: () => Promise<WireQuotaUse[]>,
): RouteHandlers {
  return {
    'GET /fnd/v1/quota-use': async ({ request }) => {
      const { appId } = guard.adminRequestOf(request)
      const items = (await gather()).filter(one => appId === undefined || one.app_id === appId)
      return jsonResponse({ items: items.sort((a, b) => a.node - b.node) })
    },
  }
}
