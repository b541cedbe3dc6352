/** Finds functions by name. It reads the route table, so 10,000 take a few milliseconds. */
import type { RouteTable } from '../../store/state/routes.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { WireFnMatch } from '../../wire/functions.ts'
import type { Guard } from '../access/guard.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { namePage } from './name-page.ts'

export interface InspectionDeps {
  readonly routes: Pick<RouteTable, 'all' | 'fnById' | 'appById'>
  readonly guard: Pick<Guard, 'visitOf'>
}

export function nameOf({ app, fn }: FnRoute): string {
  return `${app.name}/${fn.name}`
}

export function searchApi({ routes, guard }: InspectionDeps): RouteHandlers {
  return {
    'GET /fnd/v1/fns/search': ({ query, request }) => {
      const visit = guard.visitOf(request)
      const isWanted = (route: FnRoute) =>
        visit.sees(route.app.name) && (query.name === undefined || query.name === nameOf(route))
      const { count, items } = namePage([...routes.all()].filter(isWanted), nameOf, query)
      return jsonResponse({ count, items: items.map(matchToWire) })
    },
  }
}

function matchToWire(route: FnRoute): WireFnMatch {
  const { id, appId, image, memoryMb, timeoutS, updatedMs } = route.fn
  return {
    fn_id: id,
    app_id: appId,
    function: nameOf(route),
    image,
    memory: memoryMb,
    timeout: timeoutS,
    updated_at: timeText(updatedMs),
  }
}
