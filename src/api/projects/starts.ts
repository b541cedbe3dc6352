/** Starts those services of a stored project that hold state, and so have had no trial start. */
import type { App } from '../../model/objects.ts'
import type { StartResult } from '../../uptime/start-results.ts'
import type { ProjectChange, ProjectInput } from '../../wire/deploys.ts'
import type { WithVisit } from '../admin.ts'
import { checkFirstStart, type FirstStart, type Postponed } from '../deploy/first-start.ts'
import { type DeployDeps, proposePlan } from '../deploy/single-routes.ts'
import { Plan, withFnName } from './plan.ts'

/** What the trial starts of a project have found. The maps are by the name of the function. */
export interface Tried {
  readonly input: ProjectInput
  readonly isApp: ReadonlyMap<string, boolean>
  readonly postponed: ReadonlyMap<string, Postponed>
}

export interface Started {
  /** By the name of the function. */
  readonly results: ReadonlyMap<string, StartResult>
  /** The triggers of services with private ports that have turned out to serve HTTP too. */
  readonly changes: readonly ProjectChange[]
}

/** It includes unchanged services, because a project may be deployed again after a failure. */
export async function checkFirstStarts(
  deps: WithVisit<DeployDeps>,
  app: App,
  { input, isApp, postponed }: Tried,
  times: Pick<FirstStart, 'sinceMs' | 'signal'>,
): Promise<Started> {
  const results = new Map<string, StartResult>()
  const checks = (input.check ? input.functions : []).map(async ({ name }) => {
    const [fn] = deps.state.fns({ appId: app.id, name }, { after: '', limit: 1 })
    if (fn === undefined) return
    const first = { ...times, ...postponed.get(name), app, fnId: fn.id }
    const result = await checkFirstStart(deps, { ...first, isChanged: postponed.has(name) }).catch(
      error => Promise.reject(withFnName(name, error)),
    )
    if (result !== undefined) results.set(name, result)
  })
  const failed = (await Promise.allSettled(checks)).find(check => check.status === 'rejected')
  const withHttp = input.functions.filter(
    ({ name }) => results.get(name)?.isApp && !isApp.get(name),
  )
  const part = { name: input.name, functions: withHttp }
  const known = new Map(withHttp.map(({ name }) => [name, true]))
  const plan =
    known.size > 0 ? await proposePlan(deps, () => new Plan(deps, part, known)) : undefined
  if (failed !== undefined) throw failed.reason
  return { results, changes: plan?.changes ?? [] }
}
