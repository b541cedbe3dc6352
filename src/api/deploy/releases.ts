/** Runs the `release` commands that a deploy needs, before the deploy itself is sent. */

import { writeJsonLines } from '../../base/streams/json-lines.ts'
import { joinLists } from '../../cluster/link/peer-method.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { Fn } from '../../model/objects.ts'
import type { ReleaseControl, ReleasePlan, RunReleases } from '../../processes/types.ts'
import type { ReleaseEvent } from '../../wire/deploys.ts'
import type { Visit } from '../access/visit.ts'
import { withVisit } from '../admin.ts'
import { missingNodesHeader } from '../cluster/queried-nodes.ts'
import type { RouteHandlers } from '../handlers.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { fetchBundles } from '../objects/environment.ts'
import { jsonLinesHeaders, jsonResponse } from '../objects/json.ts'
import { Plan } from '../projects/plan.ts'
import { checkPlan, enableRedis, type ProjectsApiDeps } from '../projects/routes.ts'
import { planOf } from './single-routes.ts'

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
  const respond = async (request: Request, makePlan: () => ReleasePlan) => {
    // This throws for a deploy that would be refused, which must not migrate anything.
    const { fns } = makePlan()
    if (fns.length === 0) return new Response('{"event":"done"}\n', { headers: jsonLinesHeaders })
    holdConnection(request)
    for (const fn of fns) await beforeRelease?.(withVisit(deps, request).visit, fn)
    const events = writeJsonLines<ReleaseEvent>(writer => deps.runReleases(makePlan, writer))
    return new Response(events, { headers: jsonLinesHeaders })
  }
  return {
    'DELETE /fnd/v1/releases/:app': ({ params, request }) =>
      abortReleases(deps.releases, params.app, request),
    'POST /fnd/v1/deploys/release': async ({ body, request }) => {
      const own = withVisit(deps, request)
      await deps.readBarrier.linearize()
      await fetchBundles(deps, [body])
      await own.visit.review({ type: 'batch', commands: planOf(own, body).commands })
      return respond(request, () => {
        const { app, wanted, commands } = planOf(own, body)
        own.visit.check({ type: 'batch', commands })
        return { app, fns: [wanted].filter(hasRelease) }
      })
    },
    'POST /fnd/v1/projects/release': async ({ body, request }) => {
      const own = withVisit(deps, request)
      await deps.readBarrier.linearize()
      await fetchBundles(deps, body.functions)
      const draft = new Plan(own, body, new Map())
      checkPlan(own, body, draft)
      const names = (body.dry_run ? [] : draft.changedFns.filter(hasRelease)).map(fn => fn.name)
      if (names.length > 0) await own.visit.review({ type: 'batch', commands: draft.commands })
      if (names.length > 0 && draft.redis === 'enable') await enableRedis(own, draft)
      return respond(request, () => {
        const { app, fns } = new Plan(own, body, new Map())
        return { app, fns: fns.filter(({ name }) => names.includes(name)) }
      })
    },
  }
}
