/** Lists schedules, and runs one on demand. They are edited as annotations of their function. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../base/errors.ts'
import { nextStart, schedulesOf } from '../../model/schedule.ts'
import type { Intake } from '../../queue/intake.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { adminOnly } from '../admin.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { type CallsApiDeps, callRouteOptions, mustRoute } from './routes.ts'

export interface SchedulesApiDeps extends CallsApiDeps {
  readonly intake: Intake
  readonly allRoutes: () => Iterable<FnRoute>
  readonly linearize: () => Promise<void>
}

export type WireSchedule = ReturnType<typeof schedulesToWire>[number]

function schedulesToWire({ app, fn }: FnRoute) {
  return schedulesOf(fn.annotations).map(schedule => {
    const nextMs = nextStart(schedule, Date.now())
    const next = Number.isFinite(nextMs) ? timeText(nextMs) : null
    return { fn_id: fn.id, function: `${app.name}/${fn.name}`, ...schedule, next_at: next }
  })
}

export function schedulesApi(deps: SchedulesApiDeps) {
  const { intake, acceptor, linearize } = deps
  return new Elysia({ prefix: '/fnd/v1' })
    .use(adminOnly(deps.authorizer))
    .get(
      '/schedules',
      async ({ query }) => {
        await linearize()
        const routes = query.fn_id === undefined ? deps.allRoutes() : [mustRoute(deps, query.fn_id)]
        return jsonResponse({ items: [...routes].flatMap(schedulesToWire) })
      },
      {
        query: t.Object({ fn_id: t.Optional(t.String()) }),
        ...callRouteOptions('List schedules and their next run times', 200),
      },
    )
    .post(
      '/fns/:fn_id/schedules/:name/run',
      async ({ request, params }) => {
        await linearize()
        const { fn } = mustRoute(deps, params.fn_id)
        const schedule = schedulesOf(fn.annotations).find(({ name }) => name === params.name)
        if (schedule === undefined) throw new FndError('schedule-not-found')
        return acceptor.respond(request, await intake.submitScheduled(fn, schedule))
      },
      {
        params: t.Object({ fn_id: t.String(), name: t.String() }),
        ...callRouteOptions('Enqueue the call of a schedule now', 202, 429),
      },
    )
}
