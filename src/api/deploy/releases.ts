/** Runs the `release` commands that a deploy needs, before the deploy itself is sent. */

import { writeJsonLines } from '../../base/streams/json-lines.ts'
import { joinLists } from '../../cluster/link/peer-method.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { Fn } from '../../model/objects.ts'
import type { ReleaseControl, ReleasePlan, RunReleases } from '../../processes/types.ts'
import type { ProjectInput, ReleaseEvent } from '../../wire/deploys.ts'
import type { Visit } from '../access/visit.ts'
import { withVisit } from '../admin.ts'
import { missingNodesHeader } from '../cluster/queried-nodes.ts'
import type { RouteHandlers } from '../handlers.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { jsonLinesHeaders, jsonResponse } from '../objects/json.ts'
import { Plan } from '../projects/plan.ts'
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

export function releasesApi(
  deps: ProjectsApiDeps & { readonly runReleases: RunReleases; readonly releases: ReleaseControl },
  beforeRelease?: (visit: Visit, fn: Fn) => Promise<void>,
): RouteHandlers {
  const hasRelease = (fn: Fn) => serviceOf(deps, fn)?.processes.release !== undefined
  const release = async (request: Request, input: ProjectInput): Promise<Response> => {
    const own = withVisit(deps, request)
    const draft = await draftPlan(own, input)
    // A deploy that would be refused must not migrate anything.
    checkPlan(own, draft)
    const names = (input.dry_run ? [] : draft.changedFns.filter(hasRelease)).map(fn => fn.name)
    if (names.length > 0 || input.is_single)
      await own.visit.review({ type: 'batch', commands: draft.commands })
    if (names.length === 0) return new Response('{"event":"done"}\n', { headers: jsonLinesHeaders })
    announceRestarts(own, draft)
    if (draft.redis === 'enable') await enableRedis(own, draft)
    // The state may change while this deploy waits for its turn.
    const makePlan = (): ReleasePlan => {
      const { app, fns, commands } = new Plan(own, draft.input)
      own.visit.check({ type: 'batch', commands })
      return { app, fns: fns.filter(({ name }) => names.includes(name)) }
    }
    holdConnection(request)
    for (const fn of makePlan().fns) await beforeRelease?.(own.visit, fn)
    const notices = own.visit.takeNoticesForStream()
    const events = writeJsonLines<ReleaseEvent>(writer => {
      for (const notice of notices) writer.write({ event: 'notice', ...notice })
      return deps.runReleases(makePlan, writer)
    })
    return new Response(events, { headers: jsonLinesHeaders })
  }
  return {
    'DELETE /fnd/v1/releases/:app': ({ params, request }) =>
      abortReleases(deps.releases, params.app, request),
    'POST /fnd/v1/deploys/release': ({ body, request }) => release(request, projectOf(body)),
    'POST /fnd/v1/projects/release': ({ body, request }) => release(request, body),
  }
}
