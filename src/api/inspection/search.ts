/** Finds functions by name. It reads the route table, so 10,000 take a few milliseconds. */
import { Elysia, t } from 'elysia'
import type { RouteTable } from '../../store/state/routes.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { Guard } from '../access/guard.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { json, responses } from '../openapi-parts.ts'
import { optional } from '../queue/filter.ts'
import { namePage, namePageQuery } from './name-page.ts'

export const fnMatchesSchema = t.Object(
  {
    count: t.Number({ description: 'The number of all matches.' }),
    items: t.Array(
      t.Object({
        fn_id: t.String(),
        app_id: t.String(),
        function: t.String({ description: '`app/name`' }),
        image: t.String(),
        memory: t.Number(),
        timeout: t.Number(),
        updated_at: t.String(),
      }),
    ),
  },
  { description: 'A page of the functions that match, sorted by app and name.' },
)

export type WireFnMatches = typeof fnMatchesSchema.static

export interface InspectionDeps {
  readonly routes: Pick<RouteTable, 'all' | 'fnById' | 'appById'>
  readonly guard: Pick<Guard, 'visitOf'>
}

export function nameOf({ app, fn }: FnRoute): string {
  return `${app.name}/${fn.name}`
}

export function searchApi({ routes, guard }: InspectionDeps) {
  return new Elysia().get(
    '/fnd/v1/fns/search',
    ({ query, request }) => {
      const visit = guard.visitOf(request)
      const isWanted = (route: FnRoute) =>
        visit.sees(route.app.name) && (query.name === undefined || query.name === nameOf(route))
      const { count, items } = namePage([...routes.all()].filter(isWanted), nameOf, query)
      return jsonResponse({ count, items: items.map(matchToWire) } satisfies WireFnMatches)
    },
    {
      query: t.Object(
        { ...namePageQuery, name: optional('Only the function with exactly this `app/name`') },
        { additionalProperties: true },
      ),
      detail: {
        tags: ['Functions'],
        summary: 'Search the functions of all apps by name',
        responses: responses({ 200: json('FnMatches', 'The matches') }, 400, 503),
      },
    },
  )
}

function matchToWire(route: FnRoute): WireFnMatches['items'][number] {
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
