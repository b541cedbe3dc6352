/** Lists, runs, pauses and removes schedules. They are set as annotations of their function. */

import { FndError } from '../../base/errors.ts'
import { policyOf } from '../../model/queue/retry-policy.ts'
import { nextStart, nextStarts } from '../../model/schedules/cron.ts'
import { meaningOf } from '../../model/schedules/cron-meaning.ts'
import {
  type Schedule,
  schedulePrefix,
  schedulesOf,
  withPause,
} from '../../model/schedules/schedule.ts'
import { servedSchedules } from '../../model/schedules/served-schedules.ts'
import { isStopped } from '../../model/services/stopped.ts'
import type { ScheduledStarts } from '../../queue/schedules/scheduled-starts.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { NamePageQuery } from '../../wire/fields.ts'
import type { ScheduleParams, WireSchedule } from '../../wire/schedules.ts'
import { fnOf } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { namePage } from '../inspection/name-page.ts'
import { jsonResponse, timeText } from '../objects/json.ts'
import { type CallsApiDeps, mustRoute } from './routes.ts'
import { callToWire } from './wire.ts'

export interface SchedulesApiDeps extends CallsApiDeps {
  readonly starts: ScheduledStarts
  readonly allRoutes: () => Iterable<FnRoute>
  readonly linearize: () => Promise<void>
}

function scheduleToWire({ app, fn, rollout }: FnRoute, schedule: Schedule): WireSchedule {
  const isHeld = rollout && !servedSchedules(fn, rollout).some(one => one.name === schedule.name)
  const nextMs = nextStart(schedule, Date.now())
  const next =
    Number.isFinite(nextMs) && !schedule.paused && !isStopped(fn) ? timeText(nextMs) : null
  return {
    fn_id: fn.id,
    function: `${app.name}/${fn.name}`,
    ...schedule,
    next_at: next,
    queue_paused: policyOf(fn.annotations).isPaused || undefined,
    awaits_rollout: isHeld || undefined,
  }
}

const lastCallsMax = 5

async function listDetails(deps: SchedulesApiDeps, routes: FnRoute[], query: NamePageQuery) {
  const all = routes.flatMap(route =>
    schedulesOf(route.fn.annotations).map(schedule => ({ route, schedule })),
  )
  const { count, items: page } = namePage(
    all,
    ({ route, schedule }) => `${route.app.name}/${route.fn.name} ${schedule.name}`,
    query,
  )
  const items = []
  for (const { route, schedule } of page) {
    // Finding the next starts takes about a millisecond.
    await Bun.sleep(0)
    const ids = await deps.starts.latest(route.fn.id, schedule.name, lastCallsMax)
    items.push({
      ...scheduleToWire(route, schedule),
      meaning: await meaningOf(schedule),
      next_starts: schedule.paused ? [] : nextStarts(schedule, Date.now(), 3).map(timeText),
      last_calls: (await deps.calls.viewsOf(ids)).map(view => callToWire(deps, view, 'reader')),
    })
  }
  return { count, items }
}

export function schedulesApi(deps: SchedulesApiDeps): RouteHandlers {
  const { starts, acceptor, linearize, guard } = deps
  const find = async ({ fn_id: fnId, name }: ScheduleParams) => {
    await linearize()
    const route = mustRoute(deps, fnId)
    const schedule = schedulesOf(route.fn.annotations).find(one => one.name === name)
    if (schedule === undefined) throw new FndError('schedule-not-found')
    return { route, schedule, text: route.fn.annotations[schedulePrefix + name] as string }
  }
  const store = async (request: Request, { fn_id: id, name }: ScheduleParams, text: string) => {
    const patch = { annotations: { [schedulePrefix + name]: text } }
    fnOf(
      await guard
        .adminRequestOf(request)
        .propose({ type: 'fn.update', id, atMs: Date.now(), patch }),
    )
  }
  const setPause = async (request: Request, params: ScheduleParams, isPaused: boolean) => {
    const { route, schedule, text } = await find(params)
    await store(request, params, withPause(text, isPaused))
    const { length } = await starts.unfinished(params.fn_id, params.name)
    const wire = scheduleToWire(route, { ...schedule, paused: isPaused })
    return jsonResponse({ ...wire, unfinished: length })
  }
  return {
    'GET /fnd/v1/schedules': async ({ query, request }) => {
      await linearize()
      const routes = query.fn_id === undefined ? deps.allRoutes() : [mustRoute(deps, query.fn_id)]
      const adminRequest = guard.adminRequestOf(request)
      const shown = [...routes].filter(({ app }) => adminRequest.sees(app.name))
      if (query.details === 'true') return jsonResponse(await listDetails(deps, shown, query))
      const items = shown.flatMap(route =>
        schedulesOf(route.fn.annotations).map(schedule => scheduleToWire(route, schedule)),
      )
      return jsonResponse({ items })
    },
    'POST /fnd/v1/fns/:fn_id/schedules/:name/run': async ({ request, params }) => {
      const { route, schedule } = await find(params)
      const audit = guard.adminRequestOf(request).audit({ summary: `schedule ${schedule.name}` })
      return acceptor.respond(request, await starts.startNow(route.fn, schedule, audit))
    },
    'POST /fnd/v1/fns/:fn_id/schedules/:name/pause': ({ params, request }) =>
      setPause(request, params, true),
    'POST /fnd/v1/fns/:fn_id/schedules/:name/resume': ({ params, request }) =>
      setPause(request, params, false),
    'DELETE /fnd/v1/fns/:fn_id/schedules/:name': async ({ params, request }) => {
      const { fn_id: fnId, name } = params
      await find(params)
      const ids = await starts.unfinished(fnId, name)
      await store(request, params, 'null')
      // The leader cancels them too, but the response must not come before that is done.
      await starts.cancel(fnId, name)
      return jsonResponse({ deleted: name, ...(await starts.count(ids)) })
    },
  }
}
