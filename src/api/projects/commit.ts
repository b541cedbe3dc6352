/** Stores a project after its trial starts, checks the real starts, and describes the result. */

import { FndError } from '../../base/errors.ts'
import type { Trial } from '../../exec/instances/trial.ts'
import { describeTcpPorts, hasPrivatePorts } from '../../model/network/private-ports.ts'
import type { Fn } from '../../model/objects.ts'
import { processCountsOf } from '../../model/services/process-types.ts'
import { contentOf, currentOf, type Version } from '../../store/state/kinds/versions/versions.ts'
import type { ProjectChange, WireDeploy } from '../../wire/deploys.ts'
import { publicBase, type WithAdminRequest } from '../admin.ts'
import { type LockDeps, waitForOtherDeploy } from '../deploy/locks.ts'
import { changeRedis, type RedisDeps } from '../functions/redis.ts'
import { type VersionDeps, versionToWire } from '../functions/versions.ts'
import { mapInSlices, yieldIfLarge } from '../large-changes.ts'
import { serviceOf, takesRequests } from '../objects/deployed-hosts.ts'
import { appToWire, fnToWire, triggerToWire } from '../objects/json.ts'
import { markRequest, noteCompletion } from '../releases/marks.ts'
import { findDownMembers, otherMembersOf } from './members.ts'
import { type NewIds, Plan } from './plan.ts'
import { checkRealStarts, type RealStartDeps } from './real-starts.ts'
import type { SecretsDeps } from './secrets.ts'
import { addNewSubfolders, type SubfolderDeps } from './subfolders.ts'
import type { TriedProject } from './trial-starts.ts'
import { portNotice, visitorNotice } from './visitors.ts'

export type CommitDeps = VersionDeps &
  RedisDeps &
  RealStartDeps &
  SecretsDeps &
  LockDeps &
  SubfolderDeps

type Deps = WithAdminRequest<CommitDeps>

export interface CommittedProject {
  readonly changes: readonly ProjectChange[]
  readonly functions: readonly WireDeploy[]
  /** Set if a service did not start. The deploy is stored all the same. */
  readonly error: FndError | undefined
}

const triesMax = 5

/** Rejects with `FndError` if the change is refused. */
export async function commitProject(
  deps: Deps,
  { input, trials }: TriedProject,
  ids: NewIds | undefined,
): Promise<CommittedProject> {
  const { request } = deps.adminRequest.parts
  const servesHttp = new Map<string, boolean>()
  for (const { name, detect } of input.functions) {
    const trial = trials.get(name)
    // Only a service's trial start shows whether it has its own routes. That of an image which runs
    // as a function does not.
    if (trial && (!detect || trial.isService)) servesHttp.set(name, trial.servesHttp)
  }
  await waitForOtherDeploy(deps, request, input.name)
  const isAttempt = input.is_partial === true
  markRequest(deps, input.name, { files: input.files, profiles: input.profiles, isAttempt })
  const down = await findDownMembers(deps, input.name)
  const sinceMs = performance.now()
  const plan = await proposePlan(deps, () => new Plan(deps, input, { servesHttp, ids, trials }))
  await yieldIfLarge(plan.fns)
  await deps.wantedFiles.waitForStep(deps.adminRequest, plan.fns)
  await addNewSubfolders(deps, plan.fns)
  if (plan.redis && plan.redis !== 'enable') await changeRedis(deps, plan.redis, plan.app.id)
  if (plan.changedFns.length === 0) await deps.adminRequest.reviewUnchanged(plan.app.id)
  // The versions are read now, because a later change may replace them while the services start.
  const stored = plan.fns.map(fn => ({ id: fn.id, name: fn.name, version: versionOf(deps, fn) }))

  const timing = { sinceMs, signal: request.signal }
  const { results, error } = await checkRealStarts(deps, plan, trials, timing, down)
  // Only its start shows whether a service with private ports serves HTTP, and so needs a trigger.
  const withHttp = input.functions.filter(
    ({ name }) => results.get(name)?.servesHttp && !servesHttp.get(name),
  )
  const part = { name: input.name, is_single: input.is_single === true, functions: withHttp }
  const known = {
    servesHttp: new Map(withHttp.map(({ name }) => [name, true])),
    onlyTriggers: true,
  }
  const last =
    withHttp.length > 0 ? await proposePlan(deps, () => new Plan(deps, part, known)) : undefined
  const hasFailed = error ?? plan.fns.some(({ id }) => deps.state.rollout(id)?.failure)
  if (!hasFailed) await noteCompletion(deps, input)

  // The client checks unchanged services too: a deploy that is repeated after a failure changes
  // nothing, and must fail as well.
  deps.adminRequest.rollouts.includeInCheck(
    [...plan.fns, ...otherMembersOf(deps, plan)].map(({ id }) => id),
  )
  await yieldIfLarge(stored)
  const givenByName = new Map(input.functions.map(one => [one.name, one]))
  const functions = await mapInSlices(error ? [] : stored, ({ id, name, version }) => {
    const trial = trials.get(name)
    const fn = requireStored(deps, id)
    const triggerId = last?.mainTriggerIds.get(id) ?? plan.mainTriggerIds.get(id)
    const { host, source } = givenByName.get(name) ?? {}
    const isAddressed = Boolean(triggerId ?? source ?? host?.length)
    const staysPrivate = visitorNotice(fn, {
      isAddressed,
      servesHttp: results.get(name)?.servesHttp,
      clusterVersion: deps.state.clusterVersion(),
    })
    if (staysPrivate) deps.adminRequest.addNotice(staysPrivate)
    const portChoice = trial?.portChoice ?? results.get(name)?.portChoice
    if (portChoice) deps.adminRequest.addNotice(portNotice(fn, portChoice))
    return deployToWire(deps, {
      fn,
      version,
      triggerId: staysPrivate ? undefined : triggerId,
      formerSources: plan.formerSources,
      start: trial?.isPostponed || trial === undefined ? results.get(name) : trial,
    })
  })
  return { changes: [...plan.changes, ...(last?.changes ?? [])], functions, error }
}

/** Plans again after a conflict, because a concurrent deploy may have created the same objects. */
async function proposePlan(deps: Deps, makePlan: () => Plan): Promise<Plan> {
  let before = ''
  for (let tries = 1; ; tries++) {
    const plan = makePlan()
    await yieldIfLarge(plan.fns)
    if (plan.commands.length === 0) return plan
    const outcome = await deps.adminRequest.propose({ type: 'batch', commands: plan.commands })
    if (outcome.ok) return plan
    const kinds = plan.commands.map(command => command.type).join()
    if (kinds === before || tries === triesMax) throw new FndError(outcome.code)
    before = kinds
  }
}

/** A concurrent request may have deleted the function. */
function requireStored({ state }: Deps, id: string): Fn {
  const fn = state.fn(id)
  if (fn === undefined) throw new FndError('fn-not-found')
  return fn
}

/** Finds the version with the deployed content, which may be a canary beside the current one. */
function versionOf(deps: Deps, wanted: Fn): Version {
  const versions = deps.state.versions(requireStored(deps, wanted.id))
  const current = currentOf(versions)
  const content = contentOf(wanted)
  return [current, ...versions].find(one => Bun.deepEquals(one.content, content)) ?? current
}

interface Deployed extends Pick<Plan, 'formerSources'> {
  readonly fn: Fn
  /** The version as it was when the deploy was stored. */
  readonly version: Version
  readonly triggerId: string | undefined
  readonly start: Trial | undefined
}

function deployToWire(deps: Deps, deployed: Deployed): WireDeploy {
  const { fn, version, triggerId = '', formerSources, start } = deployed
  const app = deps.state.app(fn.appId)
  if (app === undefined) throw new FndError('fn-not-found')
  const base = publicBase(deps.config, deps.adminRequest.parts.request)
  const versions = deps.state.versions(fn)
  const current = currentOf(versions)
  const trigger = deps.state.trigger(triggerId)
  const service = serviceOf(deps, fn)
  const counts = service && processCountsOf(service, fn.annotations)
  const tcp = service && describeTcpPorts(fn)
  const hasWeb = takesRequests(deps, fn) && (!hasPrivatePorts(fn) || trigger !== undefined)
  const formerSource = formerSources.get(triggerId)
  const isWidened = formerSource?.endsWith('/*') === false && trigger?.source.endsWith('/*')
  const { status, skipped } = start ?? {}
  return {
    app: appToWire(app),
    fn: fnToWire(fn, base),
    trigger: trigger ? triggerToWire(trigger, { base, appName: app.name }) : null,
    version: versionToWire(deps, fn, version.number === current.number ? current : version, base),
    ...(counts?.size ? { processes: Object.fromEntries(counts) } : {}),
    ...(hasWeb ? {} : { has_web: false }),
    ...(tcp && { tcp }),
    ...(isWidened && versions.length > 1 ? { widened_from: formerSource } : {}),
    ...(service && start && { start: { status, skipped } }),
  }
}
