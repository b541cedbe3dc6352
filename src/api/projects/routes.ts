/** Deploys an app with all its functions in one log entry, or reports what that would change. */

import { FndError } from '../../base/errors.ts'
import type { TryStart } from '../../exec/instances/trial.ts'
import { holdConnection } from '../../http/server/request.ts'
import { imageServiceOf } from '../../model/images/service.ts'
import { hostsOf } from '../../model/routing/hosts.ts'
import { batchMax } from '../../store/state/command-shape.ts'
import type { ProjectChange, ProjectInput } from '../../wire/deploys.ts'
import { appOf, type WithVisit, withVisit } from '../admin.ts'
import { type Postponed, storedFailure } from '../deploy/first-start.ts'
import { detectMode, type ImageMode, withOwnCommand } from '../deploy/image-mode.ts'
import { type DeployDeps, deployedToWire, proposePlan } from '../deploy/single-routes.ts'
import { changeRedis, type RedisDeps, redisCommand } from '../functions/redis.ts'
import type { RouteHandlers } from '../handlers.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { fetchBundles } from '../objects/environment.ts'
import { jsonResponse } from '../objects/json.ts'
import { invalid, Plan, withFnName } from './plan.ts'
import { checkFirstStarts, type Started } from './starts.ts'

export type ProjectsApiDeps = DeployDeps & RedisDeps & { readonly tryStart: TryStart }

type Deps = WithVisit<ProjectsApiDeps>

const one = { after: '', limit: 1 }
const all = { after: '', limit: 2 ** 31 - 1 }

export function projectsApi(shared: ProjectsApiDeps): RouteHandlers {
  const { state, readBarrier } = shared
  return {
    'POST /fnd/v1/projects': async ({ body, request }) => {
      const deps = withVisit(shared, request)
      await readBarrier.linearize()
      await fetchBundles(deps, body.functions)
      const draft = new Plan(deps, body, new Map())
      const kept = pruneOnlyChanges(deps, body, draft)
      if (body.dry_run) return jsonResponse({ changes: [...draft.changes, ...kept], functions: [] })
      checkPlan(deps, body, draft)
      // The trial starts of many functions can take longer than the connection's idle timeout.
      holdConnection(request)
      // The client repeats the request after its question, and nothing should run twice.
      if (deps.visit.asksFirst) await deps.visit.review({ type: 'batch', commands: draft.commands })
      if (draft.redis === 'enable') await enableRedis(deps, draft)
      const trials = await tryStartAll(deps, body, draft, request.signal)
      const { isApp, input, warnings } = trials
      const sources = new Map(
        state.triggers({ appId: draft.app.id }, all).map(old => [old.id, old.source]),
      )
      const sinceMs = performance.now()
      const plan = await proposePlan(deps, () => new Plan(deps, input, isApp, draft))
      const { app } = plan
      if (plan.redis === 'disable') await changeRedis(deps, 'disable', app.id)
      if (plan.changedFns.length === 0) await deps.visit.reviewUnchanged(app.id)
      let started: Started
      try {
        started = await checkFirstStarts(deps, app, trials, { sinceMs, signal: request.signal })
      } catch (error) {
        return storedFailure(request, error)
      }
      const isAppChange = ({ kind }: ProjectChange) => kind === 'app'
      const changes = [
        ...(draft.redis === 'enable' ? draft : plan).changes.filter(isAppChange),
        ...plan.changes.filter(change => !isAppChange(change)),
        ...started.changes,
      ]
      const functions = body.functions.map(({ name }) => {
        const [fn] = state.fns({ appId: app.id, name }, one)
        const triggers = state.triggers({ appId: app.id, fnId: fn?.id ?? '' }, all)
        const trigger = triggers.find(each => hostsOf(each.annotations).length > 0) ?? triggers[0]
        const wanted = (input === body ? draft : plan).changedFns.find(
          changed => changed.name === name,
        )
        const formerSource = sources.get(trigger?.id ?? '')
        const start = started.results.get(name)
        return deployedToWire(deps, request, { fn, trigger, wanted, formerSource, start })
      })
      // A deploy that is repeated after a failure changes nothing, and must fail as well.
      deps.visit.rollouts.includeInCheck(plan.fns.map(({ id }) => id))
      return jsonResponse({
        changes: [...changes, ...kept],
        functions,
        ...(warnings.length > 0 && { warnings }),
      })
    },
  }
}

export function checkPlan(deps: Deps, body: ProjectInput, draft: Plan): void {
  if (draft.commands.length > batchMax)
    throw invalid(
      'functions',
      `a deploy can make at most ${batchMax} changes; deploy fewer functions at a time`,
    )
  deps.visit.check({ type: 'batch', commands: draft.commands })
  checkRequired(deps, body, draft)
}

/** A new app is created first. Both stay if the deploy fails later. */
export async function enableRedis(deps: Deps, { app, commands }: Plan): Promise<void> {
  const { state, visit } = deps
  await state.checkUpgrade([redisCommand(deps, 'enable', app.id)])
  if (state.app(app.id) === undefined) appOf(await visit.propose({ type: 'app.create', app }))
  const later = commands.filter(({ type }) => type !== 'app.create')
  await changeRedis(deps, 'enable', app.id, later)
}

/** Lists the changes that only `prune` would make. */
function pruneOnlyChanges(deps: Deps, input: ProjectInput, plan: Plan): ProjectChange[] {
  if (input.prune) return []
  const planned = new Map(plan.changes.map(change => [change.name, change.details]))
  return prunedChanges(deps, input).flatMap(change => {
    if (change.action === 'create') return []
    const details = change.details.filter(detail => !planned.get(change.name)?.includes(detail))
    return details.length > 0 || change.action === 'delete'
      ? { ...change, action: 'keep', details }
      : []
  })
}

function prunedChanges(deps: Deps, input: ProjectInput): ProjectChange[] {
  try {
    return new Plan(deps, { ...input, prune: true }, new Map()).changes
  } catch (error) {
    // The request may depend on a stored setting that pruning would remove.
    if (!(error instanceof FndError)) throw error
    return [
      {
        action: 'keep',
        kind: 'app',
        name: input.name,
        details: [`pruning would fail: ${error.message}`],
      },
    ]
  }
}

function checkRequired(
  { state }: ProjectsApiDeps,
  input: ProjectInput,
  { app, changedFns }: Plan,
): void {
  for (const fn of changedFns) {
    const { requires = [] } = input.functions.find(({ name }) => name === fn.name) ?? {}
    const secrets = state.secretsFor(app.id, fn.id).map(({ name }) => name)
    const given = new Set([...Object.keys({ ...app.config, ...fn.config }), ...secrets])
    if (input.redis ?? state.redisApp(app.id)) given.add('REDIS_URL')
    const missing = requires.filter(name => !given.has(name)).join(', ')
    if (missing !== '')
      throw invalid('requires', `${fn.name} needs ${missing} in config or as a secret`)
  }
}

/**
 * Gives changed code a trial start. Returns, by name, whether it has its own routes, and the input
 * in which the images that turned out to be web services are marked.
 */
async function tryStartAll(deps: Deps, body: ProjectInput, plan: Plan, signal: AbortSignal) {
  const { app } = plan
  const isApp = new Map<string, boolean>()
  const warnings: string[] = []
  const postponed = new Map<string, Postponed>()
  // An image may yet turn out to be a service.
  const services = plan.changedFns.filter(
    fn => !fn.image.startsWith('bundle:') || serviceOf(deps, fn),
  )
  const siblings = services.map(({ name }) => name)
  const tryStart: TryStart = (owner, fn, hosts) => deps.tryStart(owner, fn, hosts, siblings)
  let input = body
  for (const fn of body.check ? plan.changedFns : []) {
    const isKnown = fn.image.startsWith('bundle:') || imageServiceOf(fn) !== undefined
    const given = body.functions.find(({ name }) => name === fn.name)
    if (given === undefined || !(isKnown || given.detect)) continue
    // The code gets the app's secrets, and its failure is shown to the caller.
    await deps.visit.record({ app: app.name, object: fn.name }, 'fn.trial')
    const hosts = plan.newHostsOf(fn)
    const trying = isKnown
      ? tryStart(app, fn, hosts)
      : detectMode({ ...deps, tryStart }, { app, fn, input: given, hosts })
    const trial: ImageMode = await trying.catch(error => Promise.reject(withFnName(fn.name, error)))
    if (signal.aborted) throw new FndError('client-gone')
    if (isKnown || trial.isPostponed) isApp.set(fn.name, trial.isApp)
    if (trial.isPostponed) postponed.set(fn.name, { asFunction: trial.asFunction })
    if (trial.warning !== undefined) warnings.push(`${fn.name}: ${trial.warning}`)
    if (trial.isService) {
      const service = { ...withOwnCommand(given), is_app: true }
      input = { ...input, functions: input.functions.map(one => (one === given ? service : one)) }
    }
  }
  return { isApp, input, warnings, postponed }
}
