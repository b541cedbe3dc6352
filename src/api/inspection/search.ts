/** Finds functions by name. It reads the route table, so 10,000 take a few milliseconds. */
import { hasNoMemoryLimit } from '../../model/services/memory-limit.ts'
import type { RouteTable } from '../../store/state/routing/routes.ts'
import type { FnRoute, Reads } from '../../store/state/state.ts'
import type { WireFnMatch } from '../../wire/functions.ts'
import type { Guard } from '../access/guard.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { namePage } from './name-page.ts'

export interface InspectionDeps {
  readonly routes: Pick<RouteTable, 'all' | 'fnById' | 'appById'>
  readonly guard: Pick<Guard, 'adminRequestOf'>
}

interface SearchDeps extends InspectionDeps {
  readonly state: Pick<Reads, 'currentVersion' | 'splitFns'>
}

export function nameOf({ app, fn }: FnRoute): string {
  return `${app.name}/${fn.name}`
}

export function searchApi({ routes, guard, state }: SearchDeps): RouteHandlers {
  return {
    'GET /fnd/v1/fns/search': ({ query, request }) => {
      const adminRequest = guard.adminRequestOf(request)
      const isWanted = (route: FnRoute) =>
        adminRequest.sees(route.app.name) &&
        (!query.app_id || query.app_id === route.app.id) &&
        (query.name === undefined || query.name === nameOf(route))
      const { count, items } = namePage([...routes.all()].filter(isWanted), nameOf, query)
      const split = new Set(state.splitFns())
      return jsonResponse({ count, items: items.map(route => matchToWire(state, route, split)) })
    },
  }
}

function matchToWire(
  state: SearchDeps['state'],
  route: FnRoute,
  split: ReadonlySet<string>,
): WireFnMatch {
  const { id, appId, image, memoryMb, timeoutS, updatedMs } = route.fn
  const current = state.currentVersion(route.fn)
  return {
    fn_id: id,
    app_id: appId,
    function: nameOf(route),
    image,
    memory: memoryMb,
    limits_memory: !hasNoMemoryLimit(route.app, route.fn),
    timeout: timeoutS,
    updated_at: timeText(updatedMs),
    version: current.number,
    deployed_at: timeText(current.createdMs),
    is_split: split.has(id),
  }
}
