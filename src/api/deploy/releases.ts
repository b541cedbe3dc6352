/** Runs the `release` commands that a deploy needs, before the deploy itself is sent. */
import { type LineWriter, writeJsonLines } from '../../base/json-lines.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { App, Fn } from '../../model/objects.ts'
import type { ReleaseEvent } from '../../wire/deploys.ts'
import { withVisit } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { fetchBundles } from '../objects/environment.ts'
import { jsonLinesHeaders } from '../objects/json.ts'
import { Plan } from '../projects/plan.ts'
import { checkPlan, enableRedis, type ProjectsApiDeps } from '../projects/routes.ts'
import { planOf } from './deploys.ts'

/** The app and its services with a `release` command, as the deploy would leave them. */
export interface ReleasePlan {
  readonly app: App
  readonly fns: readonly Fn[]
}

/** Reports every failure as an event. */
export type RunReleases = (
  makePlan: () => ReleasePlan,
  writer: LineWriter<ReleaseEvent>,
) => Promise<void>

export function releasesApi(
  deps: ProjectsApiDeps & { readonly runReleases: RunReleases },
): RouteHandlers {
  const hasRelease = (fn: Fn) => serviceOf(deps, fn)?.processes.release !== undefined
  const respond = (request: Request, makePlan: () => ReleasePlan) => {
    // This throws for a deploy that would be refused, which must not migrate anything.
    if (makePlan().fns.length === 0)
      return new Response('{"event":"done"}\n', { headers: jsonLinesHeaders })
    holdConnection(request)
    const events = writeJsonLines<ReleaseEvent>(writer => deps.runReleases(makePlan, writer))
    return new Response(events, { headers: jsonLinesHeaders })
  }
  return {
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
      if (names.length > 0 && draft.redis === 'enable') await enableRedis(own, draft.app)
      return respond(request, () => {
        const { app, fns } = new Plan(own, body, new Map())
        return { app, fns: fns.filter(({ name }) => names.includes(name)) }
      })
    },
  }
}
