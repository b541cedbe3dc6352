/** Schedules are annotations, and are changed as such. This lists them and starts one by hand. */
import { Elysia, t } from 'elysia'
import { FndError } from '../../errors.ts'
import type { Intake } from '../../queue/intake.ts'
import { nextStart, schedulesOf } from '../../queue/schedule.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { adminOnly } from '../admin.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { type CallsApiParts, described, mustRoute } from './routes.ts'

export interface SchedulesApiParts extends CallsApiParts {
  readonly intake: Intake
  readonly allRoutes: () => Iterable<FnRoute>
  readonly linear: () => Promise<void>
}

export type WireSchedule = ReturnType<typeof schedulesToWire>[number]

function schedulesToWire({ app, fn }: FnRoute) {
  return schedulesOf(fn.annotations).map(schedule => {
    const nextMs = nextStart(schedule, Date.now())
    const next = Number.isFinite(nextMs) ? timeText(nextMs) : null
    return { fn_id: fn.id, function: `${app.name}/${fn.name}`, ...schedule, next_at: next }
  })
}

export function schedulesApi(parts: SchedulesApiParts) {
  const { intake, acceptor, linear } = parts
  return new Elysia({ prefix: '/fnd/v1' })
    .use(adminOnly(parts.authorize))
    .get(
      '/schedules',
      async ({ query }) => {
        await linear()
        const routes =
          query.fn_id === undefined ? parts.allRoutes() : [mustRoute(parts, query.fn_id)]
        return jsonResponse({ items: [...routes].flatMap(schedulesToWire) })
      },
      {
        query: t.Object({ fn_id: t.Optional(t.String()) }),
        ...described('Schedules and their next starts', 200),
      },
    )
    .post(
      '/fns/:fn_id/schedules/:name/run',
      async ({ request, params }) => {
        await linear()
        const { fn } = mustRoute(parts, params.fn_id)
        const schedule = schedulesOf(fn.annotations).find(({ name }) => name === params.name)
        if (schedule === undefined) throw new FndError('schedule-not-found')
        return acceptor.answer(request, await intake.start(fn, schedule))
      },
      {
        params: t.Object({ fn_id: t.String(), name: t.String() }),
        ...described('Enqueue the call of a schedule now', 202, 429),
      },
    )
}
