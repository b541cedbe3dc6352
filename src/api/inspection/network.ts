/** What the nodes leave open of an app, whatever its settings ask for. */
import { describeAllGaps } from '../../model/network/firewall-gaps.ts'
import type { NetworkSurvey } from '../../network/survey.ts'
import { type AdminDeps, requireApp } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'

export function networkApi({ state }: AdminDeps, survey: NetworkSurvey): RouteHandlers {
  return {
    'GET /fnd/v1/apps/:app_id/network': async ({ params }) => {
      requireApp(state, params.app_id)
      const nodes = await survey({ names: [] })
      const gaps = [...Map.groupBy(nodes, node => describeAllGaps(node.gaps))]
        .filter(([message]) => message !== '')
        .map(([message, alike]) => ({ nodes: alike.map(node => node.nodeName), message }))
      return jsonResponse({ gaps })
    },
  }
}
