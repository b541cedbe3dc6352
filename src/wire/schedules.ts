/** The schedules of functions. */
import { t } from 'elysia'
import type { Schedule } from '../model/schedules/schedule.ts'
import { acceptedSchema, callSchema } from './calls.ts'
import { namePageQuery, optional } from './fields.ts'
import { group, type Json, json } from './route.ts'

const scheduleSchema = () =>
  t.Object(
    {
      fn_id: t.String(),
      function: t.String(),
      name: t.String(),
      cron: t.String(),
      zone: t.String(),
      command: t.Optional(t.String()),
      enter: t.Optional(t.Boolean()),
      body: t.Optional(t.Unknown()),
      method: t.Optional(t.String()),
      path: t.Optional(t.String()),
      headers: t.Optional(t.Record(t.String(), t.String())),
      overlap: t.Optional(t.Unsafe<Schedule['overlap']>(t.String())),
      platform: t.Optional(t.Unsafe<Schedule['platform']>(t.String())),
      paused: t.Optional(t.Boolean()),
      next_at: t.Nullable(t.String()),
      queue_paused: t.Optional(t.Boolean()),
      awaits_rollout: t.Optional(
        t.Boolean({ description: 'It starts once the version that it came with serves.' }),
      ),
      meaning: t.Optional(t.String()),
      next_starts: t.Optional(t.Array(t.String())),
      last_calls: t.Optional(t.Array(callSchema())),
    },
    { title: 'Schedule', description: 'A schedule with its next start.' },
  )
export type WireSchedule = Json<typeof scheduleSchema>

const pausedSchema = () => t.Object({ ...scheduleSchema().properties, unfinished: t.Number() })

const scheduleParams = t.Object({ fn_id: t.String(), name: t.String() })
export type ScheduleParams = typeof scheduleParams.static

export const scheduleRoutes = group({ tag: 'Calls', isCounted: false, isRaw: true })({
  'GET /fnd/v1/schedules': {
    summary: 'List schedules and their next starts',
    note: '`details=true` adds `meaning`, `next_starts` and `last_calls`, and pages like the search of functions.',
    query: t.Object({
      fn_id: t.Optional(t.String()),
      details: optional('`true` returns one page, with `meaning`, `next_starts` and `last_calls`'),
      ...namePageQuery,
    }),
    response: json(() =>
      t.Object({ count: t.Optional(t.Number()), items: t.Array(scheduleSchema()) }),
    ),
    errors: [400, 404, 503],
  },
  'POST /fnd/v1/fns/:fn_id/schedules/:name/run': {
    summary: 'Enqueue the call of a schedule now',
    params: scheduleParams,
    statuses: [202],
    response: json(acceptedSchema),
    errors: [404, 429, 503],
  },
  'POST /fnd/v1/fns/:fn_id/schedules/:name/pause': {
    summary: 'Pause a schedule',
    note: 'Returns it, with the number of its `unfinished` calls.',
    params: scheduleParams,
    response: json(pausedSchema),
    errors: [404, 409, 503],
  },
  'POST /fnd/v1/fns/:fn_id/schedules/:name/resume': {
    summary: 'Resume a paused schedule',
    note: 'Returns it, with the number of its `unfinished` calls.',
    params: scheduleParams,
    response: json(pausedSchema),
    errors: [404, 503],
  },
  'DELETE /fnd/v1/fns/:fn_id/schedules/:name': {
    summary: 'Remove a schedule, and cancel its waiting calls',
    note: 'Returns how many calls were `cancelled`, and how many are still `running`.',
    params: scheduleParams,
    response: json(() =>
      t.Object({ deleted: t.String(), cancelled: t.Number(), running: t.Number() }),
    ),
    errors: [404, 503],
  },
})
