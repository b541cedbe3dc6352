/**
 * The server's side of a deploy. A client first uploads the code (`bundles.ts`, `trees.ts`), which
 * is copied to a majority of the voters. It may then run the release command (`releases.ts`) and a
 * trial start (`trials.ts`). None of these changes what serves. Its last request is `deploy` below,
 * which creates or updates the function, its app and its trigger in one atomic change. A service
 * that holds state is started only after that (`first-starts.ts`).
 */

import { FndError } from '../../base/errors.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { FnInput } from '../../model/inputs.ts'
import { isWholeApp } from '../../model/manifests/manifest.ts'
import type { Annotations, App, Fn, Trigger } from '../../model/objects.ts'
import { describeTcpPorts } from '../../model/private-ports.ts'
import { processCountsOf } from '../../model/process-types.ts'
import { methodsOverlap } from '../../model/routing/methods.ts'
import { digestSetting } from '../../model/settings.ts'
import type { Outcome } from '../../store/state/applied.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import { patchedFn } from '../../store/state/kinds/fns.ts'
import { patchedTrigger } from '../../store/state/kinds/triggers.ts'
import { contentOf, currentOf } from '../../store/state/kinds/versions.ts'
import type { Reads } from '../../store/state/state.ts'
import type { StartResult } from '../../uptime/start-results.ts'
import type { DeployInput, ProjectTrigger, WireDeploy } from '../../wire/deploys.ts'
import type { JsonResponse } from '../../wire/route.ts'
import {
  type AdminDeps,
  fnStampFrom,
  publicBase,
  stampFrom,
  type WithVisit,
  withVisit,
} from '../admin.ts'
import { type VersionDeps, versionToWire } from '../functions/versions.ts'
import type { RouteHandlers } from '../handlers.ts'
import {
  deployedHosts,
  manifestOf,
  needsTrigger,
  serviceOf,
  takesRequests,
} from '../objects/deployed-hosts.ts'
import {
  defaultsFor,
  type EnvironmentDeps,
  fetchBundles,
  withServiceDefaults,
} from '../objects/environment.ts'
import { appToWire, fnToWire, jsonResponse, triggerToWire } from '../objects/json.ts'
import {
  checkAddress,
  fnPatch,
  newApp,
  newFn,
  newTrigger,
  triggerPatch,
} from '../objects/validate.ts'
import {
  checkFirstStart,
  type FirstStartDeps,
  storedFailure,
  type TriedIds,
} from './first-start.ts'

export type DeployDeps = VersionDeps & EnvironmentDeps & FirstStartDeps

interface Plan {
  readonly app: App
  readonly commands: readonly ObjectCommand[]
  readonly wanted: Fn
  readonly triggerId: string | undefined
  readonly formerSource?: string | undefined
}

const one = { after: '', limit: 1 }
const all = { after: '', limit: 2 ** 31 - 1 }

export function deploysApi(deps: DeployDeps): RouteHandlers {
  return {
    'POST /fnd/v1/deploys': ({ body, request }) => deploy(withVisit(deps, request), body, request),
  }
}

async function deploy(
  deps: WithVisit<DeployDeps>,
  input: DeployInput,
  request: Request,
): Promise<JsonResponse<WireDeploy>> {
  // 1. Get the code onto this node, because its manifest decides the defaults and the route.
  await fetchBundles(deps, [input])

  // 2. Catch up. The plan depends on the triggers that exist, and applying it does not check them.
  if (input.has_trigger === true) await deps.readBarrier.linearize()

  // 3. Turn the request into commands for the app, the function and the trigger.
  const tried = deps.triedIds.take(input)
  const makePlan = () => planOf(deps, input, tried)

  // 4. Check the caller's rights, and commit the commands. If the function is in use, they start a
  //    rollout (`src/rollout`), whose end this waits for unless the client prefers to poll.
  const sinceMs = performance.now()
  let plan = await proposePlan(deps, makePlan)
  const { app, wanted, formerSource } = plan

  // 5. Start a service that has had no trial start. Only this shows whether one with private ports
  //    serves HTTP too, and so needs a trigger.
  const postponed = deps.postponedTrials.take({
    app: app.name,
    name: wanted.name,
    image: wanted.image,
  })
  let start: StartResult | undefined
  if (input.check ?? postponed !== undefined) {
    holdConnection(request)
    const first = { ...postponed, app, fnId: wanted.id, isChanged: true }
    try {
      start = await checkFirstStart(deps, { ...first, sinceMs, signal: request.signal })
    } catch (error) {
      return storedFailure(request, error)
    }
  }
  if (start?.isApp && input.has_trigger && plan.triggerId === undefined)
    plan = await proposePlan(deps, () => onlyTrigger(planOf(deps, { ...input, is_app: true })))

  // 6. Respond with what is stored now.
  const fn = deps.state.fn(wanted.id)
  const trigger = plan.triggerId === undefined ? undefined : deps.state.trigger(plan.triggerId)
  return jsonResponse(deployedToWire(deps, request, { fn, trigger, wanted, formerSource, start }))
}

function onlyTrigger(plan: Plan): Plan {
  return { ...plan, commands: plan.commands.filter(({ type }) => type.startsWith('trigger.')) }
}

interface Deployed {
  readonly fn: Fn | undefined
  readonly trigger: Trigger | undefined
  /** The function as it was deployed, which may have become a version beside the current one. */
  readonly wanted: Fn | undefined
  /** The source of the trigger before the deploy. */
  readonly formerSource?: string | undefined
  readonly start?: StartResult | undefined
}

export function deployedToWire(
  deps: DeployDeps,
  request: Request,
  { fn, trigger, wanted, formerSource, start }: Deployed,
): WireDeploy {
  const app = fn && deps.state.app(fn.appId)
  // A concurrent request may have deleted them.
  if (app === undefined || fn === undefined) throw new FndError('fn-not-found')
  const base = publicBase(deps.config, request)
  const versions = deps.state.versions(fn)
  const current = currentOf(versions)
  const content = contentOf(wanted ?? fn)
  const version = [current, ...versions].find(one => Bun.deepEquals(one.content, content))
  const service = serviceOf(deps, fn)
  const counts = service && processCountsOf(service, fn.annotations)
  const tcp = service && describeTcpPorts(fn)
  const hasWeb = takesRequests(deps, fn) && (tcp === undefined || trigger !== undefined)
  const isWidened = formerSource?.endsWith('/*') === false && trigger?.source.endsWith('/*')
  return {
    app: appToWire(app),
    fn: fnToWire(fn, base),
    trigger: trigger ? triggerToWire(trigger, { base, appName: app.name }) : null,
    version: versionToWire(deps, fn, version ?? current, base),
    ...(counts?.size ? { processes: Object.fromEntries(counts) } : {}),
    ...(hasWeb ? {} : { has_web: false }),
    ...(tcp && { tcp }),
    ...(isWidened && versions.length > 1 ? { widened_from: formerSource } : {}),
    ...(start && { start: { status: start.status, node: start.node } }),
  }
}

const triesMax = 5

/** Plans again after a conflict, because a concurrent deploy may have created the same objects. */
export async function proposePlan<P extends Pick<Plan, 'commands'>>(
  deps: WithVisit<AdminDeps>,
  makePlan: () => P,
): Promise<P> {
  let before = ''
  for (let tries = 1; ; tries++) {
    const plan = makePlan()
    if (plan.commands.length === 0) return plan
    const outcome = await propose(deps, plan.commands)
    if (outcome.ok) return plan
    const kinds = plan.commands.map(command => command.type).join()
    if (kinds === before || tries === triesMax) throw new FndError(outcome.code)
    before = kinds
  }
}

async function propose(
  { state, visit }: WithVisit<AdminDeps>,
  commands: readonly ObjectCommand[],
): Promise<Outcome> {
  try {
    return await visit.propose({ type: 'batch', commands })
  } catch (error) {
    if (!(error instanceof FndError) || error.code !== 'upgrade-pending') throw error
  }
  // An older node may support neither batches nor versions. All steps are checked before the first.
  const steps = commands.map(one =>
    one.type === 'fn.deploy' && one.percent === 100 ? { ...one, type: 'fn.update' as const } : one,
  )
  await state.checkUpgrade(steps)
  let outcome: Outcome = { ok: true, object: null }
  for (const step of steps) {
    if (outcome.ok) outcome = await visit.propose(step)
  }
  return outcome
}

/** The app and the function as they will be. A trial start runs just what the deploy stores. */
export function planFn(deps: AdminDeps & EnvironmentDeps, input: DeployInput, tried?: TriedIds) {
  const { state } = deps
  const [known] = state.apps({ name: input.app }, one)
  const app = known ?? newApp({ name: input.app }, stampFrom(deps, tried?.appId))
  const [old] = known ? state.fns({ appId: app.id, name: input.name ?? '' }, one) : []
  const update = old && deployCommand(deps, old, input, input.percent)
  const wanted =
    old && update ? patchedFn(old, update.patch) : newDeployedFn(deps, app, input, tried?.fnId)
  const commands: ObjectCommand[] = known ? [] : [{ type: 'app.create', app }]
  commands.push(update ?? { type: 'fn.create', fn: wanted })
  return { app, wanted, commands, isNewApp: !known, isNewFn: !old }
}

export function planOf(deps: WithVisit<DeployDeps>, input: DeployInput, tried?: TriedIds): Plan {
  const { app, wanted, commands } = planFn(deps, input, tried)
  const hasTrigger = input.has_trigger === true && needsTrigger(deps, wanted, input)
  const trigger = hasTrigger ? triggerCommand(deps, app, wanted, input) : undefined
  if (typeof trigger !== 'object') return { app, commands, wanted, triggerId: trigger }
  const triggerId = trigger.type === 'trigger.create' ? trigger.trigger.id : trigger.id
  const formerSource = deps.state.trigger(triggerId)?.source
  return { app, commands: [...commands, trigger], wanted, triggerId, formerSource }
}

export function newDeployedFn(
  deps: AdminDeps & EnvironmentDeps,
  app: App,
  input: FnInput,
  id?: string,
): Fn {
  const whole = { ...input, app_id: app.id, annotations: withoutEmpty(input.annotations) }
  return {
    ...newFn(whole, fnStampFrom(deps, whole, id), defaultsFor(deps, input)),
    shape: app.shape,
  }
}

export function newDeployedTrigger(deps: AdminDeps, fn: Fn, wanted: ProjectTrigger): Trigger {
  const fields = { ...wanted, app_id: fn.appId, fn_id: fn.id, type: 'http' }
  return newTrigger({ ...fields, annotations: withoutEmpty(wanted.annotations) }, stampFrom(deps))
}

/** An empty value removes an annotation, and a new object has none to remove. */
export function withoutEmpty(annotations: object | null | undefined): Record<string, unknown> {
  return Object.fromEntries(Object.entries(annotations ?? {}).filter(([, value]) => value !== ''))
}

export function deployCommand(
  deps: AdminDeps & EnvironmentDeps,
  old: Fn,
  given: FnInput,
  percent = 100,
) {
  const input = withServiceDefaults(deps, old, given)
  // `fnPatch` drops an unchanged digest when the image's name changes; a deploy means to keep it.
  const isPinned = Boolean(input.annotations?.[digestSetting])
  const patch = fnPatch(input, isPinned ? { ...old, image: input.image || old.image } : old)
  return { type: 'fn.deploy', id: old.id, atMs: deps.clock.nowMs(), patch, percent } as const
}

type TriggerCommand = Extract<ObjectCommand, { type: 'trigger.create' | 'trigger.update' }>

/** Returns the id of the existing trigger if it needs no change. */
function triggerCommand(
  deps: WithVisit<DeployDeps>,
  app: App,
  fn: Fn,
  input: DeployInput,
): TriggerCommand | string {
  const { state } = deps
  const { source: wanted } = input
  // A deploy without a trial start does not know that a service has its own routes.
  const isApp = input.is_app === true || isWholeApp(manifestOf(deps, fn))
  const existing = state.triggers({ appId: fn.appId, fnId: fn.id }, all)
  const given = wanted && widenToPrefix(wanted, isApp)
  // Other triggers may have been added by hand, as for a second domain.
  const own = existing.find(({ name }) => name === triggerNameOf(fn))
  const old = given
    ? (existing.find(one => addressOf(one.source) === addressOf(given)) ?? own)
    : (own ?? existing[0])
  const source = given || widenToPrefix(old?.source ?? `/${fn.name}`, isApp)
  const isElsewhere = old === undefined || addressOf(old.source) !== addressOf(source)
  if (isElsewhere) checkFree(state, fn, source, old?.annotations)
  const annotations = deployedHosts(deps, { app, fn, input, source, old: old?.annotations ?? {} })
  if (old === undefined) {
    const trigger = newDeployedTrigger(deps, fn, { name: triggerNameOf(fn), source, annotations })
    checkAddress(deps, trigger)
    return { type: 'trigger.create', trigger }
  }
  const patch = triggerPatch(
    { ...(Object.keys(annotations).length > 0 && { annotations }), source },
    old,
  )
  const trigger = patchedTrigger(old, patch)
  if (Bun.deepEquals(trigger, old)) return old.id
  checkAddress(deps, trigger)
  return { type: 'trigger.update', id: old.id, atMs: deps.clock.nowMs(), patch }
}

/** A function name may contain characters that a trigger name may not. */
export function triggerNameOf({ name }: Pick<Fn, 'name'>): string {
  return name.replace(/[^\w-]/g, '-')
}

export function widenToPrefix(source: string, isApp: boolean): string {
  return isApp && !source.endsWith('/*') ? `${source.replace(/\/$/, '')}/*` : source
}

/** `/api` and `/api/*` count as the same address. */
function addressOf(source: string): string {
  return source.replace(/\/\*?$/, '')
}

function checkFree(
  state: Reads,
  fn: Pick<Fn, 'id' | 'appId'>,
  source: string,
  annotations: Annotations = {},
): void {
  const address = addressOf(source)
  const occupants = [address, `${address}/`, `${address}/*`].flatMap(one =>
    state.triggersAt(fn.appId, one),
  )
  if (occupants.some(one => one.fnId !== fn.id && methodsOverlap(one.annotations, annotations))) {
    throw new FndError('trigger-source-exists', { field: 'source' })
  }
}
