/** Runs the `release` commands that a deploy needs, before the deploy itself is sent. */

import { FndError } from '../../base/errors.ts'
import { writeJsonLines } from '../../base/streams/json-lines.ts'
import { joinLists } from '../../cluster/link/peer-method.ts'
import { holdConnection } from '../../http/server/request.ts'
import { isOneShot } from '../../model/images/service.ts'
import type { Fn } from '../../model/objects.ts'
import type { ReleaseControl, ReleasePlan, RunReleases } from '../../processes/types.ts'
import type { ProjectInput, ReleaseEvent } from '../../wire/deploys.ts'
import type { AdminRequest } from '../access/admin-request.ts'
import { withAdminRequest } from '../admin.ts'
import { missingNodesHeader } from '../cluster/queried-nodes.ts'
import type { RouteHandlers } from '../handlers.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { jsonLinesHeaders, jsonResponse } from '../objects/json.ts'
import { invalid, Plan } from '../projects/plan.ts'
import {
  announceRestarts,
  checkPlan,
  draftPlan,
  enableRedis,
  type ProjectsApiDeps,
} from '../projects/routes.ts'
import { projectOf } from './single-routes.ts'

const pollMs = 100

async function abortReleases(releases: ReleaseControl, app: string, request: Request) {
  holdConnection(request)
  const aborted = await releases.abort(app)
  let left = joinLists(aborted)
  const items = left.map(({ fn, node }) => ({ fn, node }))
  while (left.some(one => one.isAborted) && !request.signal.aborted) {
    await Bun.sleep(pollMs)
    left = joinLists(await releases.list(app))
  }
  const response = jsonResponse({ items })
  if (aborted.missing.length > 0)
    response.headers.set(missingNodesHeader, aborted.missing.join(', '))
  return response
}

function oneShotsOf({ state }: ProjectsApiDeps, input: ProjectInput): ReleasePlan {
  const first = { after: '', limit: 1 }
  const [app] = state.apps({ name: input.name }, first)
  if (app?.name !== input.name) throw new FndError('app-not-found')
  const fns = [...new Set(input.run_once)].map(name => {
    const [fn] = state.fns({ appId: app.id, name }, first)
    if (fn?.name === name && isOneShot(fn)) return fn
    throw invalid('run_once', `${app.name} has no service ${name} with run_once`)
  })
  return { app, fns }
}

export function releasesApi(
  deps: ProjectsApiDeps & { readonly runReleases: RunReleases; readonly releases: ReleaseControl },
  beforeRelease?: (adminRequest: AdminRequest, fn: Fn) => Promise<void>,
): RouteHandlers {
  const hasRelease = (fn: Fn) => serviceOf(deps, fn)?.processes.release !== undefined
  const release = async (request: Request, input: ProjectInput): Promise<Response> => {
    const own = withAdminRequest(deps, request)
    const draft = await draftPlan(own, input)
    // A deploy that would be refused must not migrate anything.
    checkPlan(own, draft)
    const names = (input.dry_run ? [] : draft.changedFns.filter(hasRelease)).map(fn => fn.name)
    if (names.length > 0 || input.is_single)
      await own.adminRequest.review({ type: 'batch', commands: draft.commands })
    if (names.length === 0) return new Response('{"event":"done"}\n', { headers: jsonLinesHeaders })
    announceRestarts(own, draft)
    if (draft.redis === 'enable') await enableRedis(own, draft)
    // The state may change while this deploy waits for its turn.
    const makePlan = (): ReleasePlan => {
      const { app, fns, commands, renamed } = new Plan(own, draft.input)
      own.adminRequest.check({ type: 'batch', commands })
      return { app, fns: fns.filter(({ name }) => names.includes(name)), renamed }
    }
    holdConnection(request)
    for (const fn of makePlan().fns) await beforeRelease?.(own.adminRequest, fn)
    const notices = own.adminRequest.takeNoticesForStream()
    const events = writeJsonLines<ReleaseEvent>(writer => {
      for (const notice of notices) writer.write({ event: 'notice', ...notice })
      return deps.runReleases(makePlan, writer)
    })
    return new Response(events, { headers: jsonLinesHeaders })
  }
  // They are stored first, so they find their volumes, files and secrets as any service does.
  const runOneShots = async (request: Request, input: ProjectInput): Promise<Response> => {
    await deps.readBarrier.linearize()
    const makePlan = (): ReleasePlan => oneShotsOf(deps, input)
    // A wrong name gets an error status, which is impossible once the events have begun.
    makePlan()
    holdConnection(request)
    const events = writeJsonLines<ReleaseEvent>(writer => deps.runReleases(makePlan, writer))
    return new Response(events, { headers: jsonLinesHeaders })
  }
  return {
    'DELETE /fnd/v1/releases/:app': ({ params, request }) =>
      abortReleases(deps.releases, params.app, request),
    'POST /fnd/v1/deploys/release': ({ body, request }) => release(request, projectOf(body)),
    // Elysia decides from a handler's source whether to await it, and would miss this promise.
    'POST /fnd/v1/projects/release': async ({ body, request }) =>
      (body.run_once && !body.dry_run ? runOneShots : release)(request, body),
  }
}
