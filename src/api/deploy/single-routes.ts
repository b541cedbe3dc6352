/**
 * The routes that deploy one function in two requests, a trial start and a deploy. Other programs
 * use them, and the command line does not. They translate their bodies into a project.
 */

import { assert } from '../../base/errors.ts'
import { invalidField } from '../../gateway/queued/options.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { RecentTrials } from '../../model/deploys/recent-trials.ts'
import { hostAddresses } from '../../model/routing/hosts.ts'
import type { DeployInput, ProjectInput } from '../../wire/deploys.ts'
import { withAdminRequest } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { fetchBundles } from '../objects/environment.ts'
import { jsonResponse } from '../objects/json.ts'
import { commitProject } from '../projects/commit.ts'
import { type NewIds, Plan } from '../projects/plan.ts'
import { type ProjectsApiDeps, storedFailure } from '../projects/routes.ts'
import { runTrialStart } from '../projects/trial-starts.ts'
import { checkInstanceFits } from '../rules/quota.ts'
import type { ImageMode } from './image-mode.ts'

/** What a trial start leaves for the deploy that follows it. */
export interface RecentTrial {
  readonly trial: ImageMode
  readonly ids: NewIds | undefined
}

type Deps = ProjectsApiDeps & { readonly recentTrials: RecentTrials<RecentTrial> }

export function singleDeploysApi(shared: Deps): RouteHandlers {
  return {
    'POST /fnd/v1/trials': async ({ body, query, request }) => {
      const deps = withAdminRequest(shared, request)
      // A web service can take longer to start than the connection's idle timeout.
      holdConnection(request)
      const hosts = query.host ? query.host.split(',') : []
      const hostError = query.host && hostAddresses(hosts)
      if (hostError) throw invalidField('host', hostError)
      await fetchBundles(deps, [body])
      const plan = new Plan(deps, projectOf({ ...body, app: query.app, has_trigger: false }))
      const [[fn], [given]] = [plan.fns, plan.input.functions]
      assert(fn && given, 'the project has one function')
      deps.adminRequest.checkCode(fn)
      checkInstanceFits(plan.app, fn)
      const startedMs = deps.clock.monotonicMs()
      const detect = query.detect === 'true'
      const { trial } = await runTrialStart(deps, plan, fn, { ...given, detect }, hosts)
      const {
        servesHttp,
        isService,
        isPostponed,
        asFunction: _,
        takesOnlyEvents: __,
        ...service
      } = trial
      // The container of an image's trial start is kept, and has these ids in its variables.
      const ids = detect && !isService ? plan.newIds : undefined
      if (isPostponed || ids) deps.recentTrials.add({ ...body, app: query.app }, { trial, ids })
      return jsonResponse({
        took_ms: Math.round(deps.clock.monotonicMs() - startedMs),
        is_app: servesHttp,
        is_service: isService,
        is_postponed: isPostponed,
        ...service,
      })
    },
    'POST /fnd/v1/deploys': async ({ body, request }) => {
      const deps = withAdminRequest(shared, request)
      await fetchBundles(deps, [body])
      // The plan depends on the triggers that exist, and applying it does not check them.
      if (body.has_trigger === true) await deps.readBarrier.linearize()
      const { trial, ids } = deps.recentTrials.take(body) ?? {}
      const { check = false } = body
      if (check) holdConnection(request)
      // The body says what the trial start has found, which may have run on another node.
      const found = {
        ...(trial?.asFunction && trial),
        servesHttp: body.is_app === true,
        isPostponed: true,
      }
      const input = { ...projectOf(body), check }
      const tried = { input, trials: new Map([[body.name ?? '', found]]) }
      const { functions, error } = await commitProject(deps, tried, ids)
      if (error !== undefined) return storedFailure(request, error)
      assert(functions[0], 'the project has one function')
      return jsonResponse(functions[0])
    },
  }
}

export function projectOf(body: DeployInput): ProjectInput {
  const { app, name = '', has_trigger: hasTrigger, source, percent = 100, check: _, ...rest } = body
  // These routes ignore the fields that only a project has.
  const {
    triggers: _triggers,
    requires: _requires,
    try_node: _tryNode,
    detect: _detect,
    ...fields
  } = Object(rest)
  const triggers = hasTrigger ? { has_trigger: true } : { triggers: [] }
  const fn = { ...fields, name, ...(source && { source }), ...triggers }
  return { name: app, is_single: true, percent, functions: [fn] }
}
