/** /fnd/v1/calls: inspects and manages queued calls. */

import { FndError } from '../../base/errors.ts'
import { parseDuration } from '../../base/parse/duration.ts'
import { type CatchUp, catchUpOnFn } from '../../gateway/catch-up.ts'
import { type BatchDeps, rewriterOfBatch } from '../../gateway/invoke.ts'
import { checkInvokeKey } from '../../gateway/invoke-key.ts'
import type { Acceptor } from '../../gateway/queued/accept.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import type { RateLimits } from '../../gateway/rate-limits.ts'
import { holdConnection, noteCallee } from '../../http/server/request.ts'
import type { CallFilter } from '../../queue/call-filter.ts'
import type { Audience, CallView, ChangeOptions, QueuedCalls } from '../../queue/calls.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { WireCall } from '../../wire/calls.ts'
import type { AdminRequest } from '../access/admin-request.ts'
import type { Guard } from '../access/guard.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse, noStore, withHeaders } from '../objects/json.ts'
import { filterFrom } from './filter.ts'
import { callPageFrom, cursorOf } from './page.ts'
import { callToWire, type NameLookups } from './wire.ts'

export interface CallsApiDeps extends NameLookups {
  readonly calls: QueuedCalls
  readonly acceptor: Acceptor
  readonly guard: Guard
  readonly rateLimits: RateLimits
}

const waitMsMax = 300_000

export function mustRoute({ routes }: Pick<NameLookups, 'routes'>, fnId: string): FnRoute {
  const route = routes.fnById(fnId)
  if (route === undefined) throw new FndError('fn-not-found')
  return route
}

/** Whether a function, given as `app/name`, belongs to an app that the caller may see. */
export function seesFn(adminRequest: AdminRequest, path: string | undefined): boolean {
  return adminRequest.sees(path?.split('/', 1)[0] ?? '')
}

/** For a token of one app, a filter without functions selects those of that app. */
export function withinApp<F extends CallFilter>(
  { functions }: NameLookups,
  adminRequest: AdminRequest,
  filter: F,
): F {
  if (adminRequest.app === undefined || filter.fnIds !== undefined) return filter
  const own = functions.backlogs().filter(({ name }) => seesFn(adminRequest, name))
  return { ...filter, fnIds: own.map(({ fnId }) => fnId) }
}

/** A change by a signed URL is not audited, or any caller could flood the audit log. */
export function changeBy(
  { functions }: NameLookups,
  adminRequest: AdminRequest | undefined,
  toFnId?: string,
): ChangeOptions {
  const describe = (fnId: string, ids: readonly string[]) => {
    const [object = '', app = ''] = (functions.nameOf(fnId) ?? fnId).split('/').reverse()
    const calls = ids.length === 1 ? `call ${ids[0]}` : `${ids.length} calls`
    const to = toFnId === undefined || toFnId === fnId ? '' : ` to ${functions.nameOf(toFnId)}`
    return { app, object, summary: calls + to }
  }
  return {
    toFnId,
    auditOf: (fnId, ids) => adminRequest?.audit(describe(fnId, ids)),
    async recordRefusal(fnId, ids, reason) {
      const what = describe(fnId, ids)
      const summary = `${adminRequest?.rule.action} of ${what.summary}: ${reason}`
      await adminRequest?.record({ ...what, summary }, 'refused')
    },
  }
}

function callForReader(deps: CallsApiDeps, view: CallView): WireCall {
  return { ...callToWire(deps, view, 'reader'), key: deps.calls.keyOf(view) }
}

/** Routes for tokens, and for anyone who has a call's signed URL. */
export function callApi(deps: CallsApiDeps): RouteHandlers {
  const { calls, acceptor, guard } = deps
  const find = (name: string, wait?: string) =>
    calls.get(name.includes('.') ? acceptor.verify(name) : name, waitMsFrom(wait))
  const show = (request: Request, view: CallView, status = 200, more = {}) => {
    const call = guard.findAdminRequest(request)
      ? callForReader(deps, view)
      : callToWire(deps, view, 'caller')
    return withHeaders(jsonResponse({ ...call, ...more }, status), noStore)
  }
  return {
    'GET /fnd/v1/calls/:call_id': async ({ request, params, query }) => {
      if (query.wait !== undefined) holdConnection(request)
      return show(request, await find(params.call_id, query.wait))
    },
    'GET /fnd/v1/calls/:call_id/response': async ({ request, params, query }) => {
      if (query.wait !== undefined) holdConnection(request)
      const audience = guard.findAdminRequest(request) ? 'reader' : 'caller'
      return responseOf(calls, await find(params.call_id, query.wait), audience)
    },
    'DELETE /fnd/v1/calls/:call_id': async ({ request, params }) => {
      const view = await find(params.call_id)
      if (view.state === 'cancelled') return show(request, view)
      return show(
        request,
        await calls.change('cancel', view, changeBy(deps, guard.findAdminRequest(request))),
      )
    },
    'POST /fnd/v1/calls/:call_id/redrive': async ({ request, params, query }) => {
      const view = await find(params.call_id)
      // A call's URL gives no access to other functions.
      if (query.to !== undefined) await guard.requireToken(request)
      const toFnId = redriveTarget(deps, view, query.to)
      if (toFnId !== view.row.fnId) await guard.requireToken(request)
      // Otherwise a caller could repeat one accepted call without limit.
      const route = guard.findAdminRequest(request) ? undefined : deps.routes.fnById(toFnId)
      if (route !== undefined) deps.rateLimits.take(route, request, undefined)
      const more = calls.losesDelay(view.row, toFnId) ? { early: 1 } : {}
      const options = changeBy(deps, guard.findAdminRequest(request), toFnId)
      return show(request, await calls.change('redrive', view, options), 202, more)
    },
  }
}

export function batchApi(deps: CallsApiDeps & BatchDeps, catchUp: CatchUp): RouteHandlers {
  return {
    'POST /invoke/:fn_id/batch': async ({ request, params }) => {
      await catchUpOnFn(catchUp, deps.routes, params.fn_id)
      const route = mustRoute(deps, params.fn_id)
      noteCallee(request, route)
      const credential = checkInvokeKey(route, request, deps.guard)
      const rewriteLines = rewriterOfBatch(deps, request, route)
      deps.rateLimits.check(route, request, credential)
      const admit = (calls: number) => deps.rateLimits.take(route, request, credential, calls)
      return deps.acceptor.enqueueBatch(request, route, admit, rewriteLines)
    },
  }
}

export function callsAdminApi(deps: CallsApiDeps): RouteHandlers {
  const { calls } = deps
  return {
    'GET /fnd/v1/calls': async ({ query, request }) => {
      const { after, limit } = callPageFrom(query)
      const filter = withinApp(deps, deps.guard.adminRequestOf(request), filterFrom(query))
      const { views, next } = await calls.list(filter, limit, after)
      return jsonResponse({
        next_cursor: cursorOf(next),
        items: views.map(view => callForReader(deps, view)),
      })
    },
    'GET /fnd/v1/calls/:call_id/request': async ({ params }) =>
      requestOf(calls, await calls.get(params.call_id)),
    'POST /fnd/v1/calls/:call_id/drop': async ({ params, request }) => {
      const options = changeBy(deps, deps.guard.adminRequestOf(request))
      await calls.change('drop', await calls.get(params.call_id), options)
      return new Response(null, { status: 204 })
    },
  }
}

/** Returns the function in which a call is to run again. */
export function redriveTarget(deps: CallsApiDeps, view: CallView, to: string | undefined): string {
  if (to !== undefined) {
    if (view.url !== undefined) throw invalidField('to', 'does not apply to a delivery to a URL')
    return mustRoute(deps, to).fn.id
  }
  const fnId = deps.functions.successorOf(view.row.fnId)
  if (fnId !== undefined) return fnId
  const name = deps.functions.nameOf(view.fnId) ?? view.fnId
  throw new FndError('fn-not-found', {
    message: `The function ${name} was deleted. Deploy it again, or redrive to another function.`,
  })
}

function waitMsFrom(text = '0'): number {
  const waitMs = parseDuration(text)
  if (waitMs !== undefined && waitMs <= waitMsMax) return waitMs
  throw invalidField('wait', `must be from 0 to ${waitMsMax / 1000} seconds`)
}

async function responseOf(
  calls: QueuedCalls,
  view: CallView,
  audience: Audience,
): Promise<Response> {
  const { headers, body } = await calls.response(view, audience)
  const status = view.row.attempts.at(-1)?.status ?? 200
  headers.push(['Fn-Call-Id', view.id], ['Fnd-Call-State', view.state])
  return new Response([204, 205, 304].includes(status) ? null : body, { status, headers })
}

/** The caller chose body and type, so a browser must not run it as a page of this origin. */
async function requestOf(calls: QueuedCalls, view: CallView): Promise<Response> {
  const { headers, body } = await calls.request(view)
  const shown = headers.filter(([name]) =>
    /^(content-type|fn-http-(method|request-url))$/.test(name),
  )
  return new Response(body, { headers: [...shown, ['Content-Security-Policy', 'sandbox']] })
}
