/**
 * A service that holds state has no trial start, because what a start writes cannot be taken back.
 * Its deploy is stored first, and then checks the real start in the same way.
 */

import { FndError } from '../../base/errors.ts'
import { servicePolicyOf } from '../../exec/specs/service-policy.ts'
import { commandsSetting } from '../../model/images/service.ts'
import type { FnInput } from '../../model/inputs.ts'
import { opensAnyPort } from '../../model/network/private-ports.ts'
import type { Fn } from '../../model/objects.ts'
import { dependenciesOf, serverGraphOf } from '../../model/services/order.ts'
import { replicaGroupOf } from '../../model/services/replica-groups.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { lacksHttpPort } from '../../model/services/visitors.ts'
import {
  keepImageVolumesSetting,
  mountsVolume,
  usesNamedVolumes,
  volumeSettings,
} from '../../model/volumes/volume-settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { DownMembers } from '../../rollout/groups/replica-groups.ts'
import type { FailureQuery, FirstFailure } from '../../uptime/first-failures.ts'
import type { StartQuery, StartResult } from '../../uptime/start-results.ts'
import { databaseNotice } from '../../volumes/outside/databases.ts'
import type { ProjectFn } from '../../wire/deploys.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import { type AsFunction, type ImageMode, neitherWarning } from '../deploy/image-mode.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import type { EnvironmentDeps } from '../objects/environment.ts'
import { fnPatch } from '../objects/validate.ts'
import { firstFailureNotice } from './first-failure.ts'
import type { MemberDeps } from './members.ts'
import type { Plan } from './plan.ts'
import { blameFn } from './refusals.ts'
import { type StackMember, settleStack } from './settle.ts'
import type { TriedProject } from './trial-starts.ts'

export interface RealStartDeps extends EnvironmentDeps, MemberDeps {
  /** Undefined if no start is to be awaited. Rejects with `FndError` if the start fails. */
  readonly waitForStart: (query: StartQuery) => Promise<StartResult | undefined>
  readonly takeFirstFailures: (query: FailureQuery) => Promise<FirstFailure[]>
}

type Deps = WithAdminRequest<AdminDeps & RealStartDeps>

type Timing = Pick<StartQuery, 'sinceMs' | 'signal'>

export interface RealStarts {
  /** By the name of the function. */
  readonly results: ReadonlyMap<string, StartResult>
  /** The error of the first service that did not start. */
  readonly error: FndError | undefined
}

/**
 * Waits for the starts of the services that have no trial start. Unchanged services are included,
 * because a project may be deployed again after a failure.
 */
export async function checkRealStarts(
  deps: Deps,
  plan: Plan,
  trials: TriedProject['trials'],
  timing: Timing,
  down: DownMembers,
): Promise<RealStarts> {
  const { input, app } = plan
  const results = new Map<string, StartResult>()
  const check = async (given: ProjectFn, fn: Fn, sinceMs: number): Promise<void> => {
    const { name } = given
    const { asFunction } = trials.get(name) ?? {}
    const scope = scopeOf(plan, fn, trials.get(name))
    try {
      const result = await deps.waitForStart({ ...timing, sinceMs, fn, scope })
      // An unchanged service may have started long ago, when its siblings were still down.
      const isStale = scope !== 'repair' && !trials.has(name)
      if (result !== undefined)
        results.set(name, isStale ? { servesHttp: result.servesHttp } : result)
      if (result?.database !== undefined)
        deps.adminRequest.addNotice(
          databaseNotice(
            `${app.name}/${name}`,
            result.database,
            volumeSettings(fn.annotations).paths,
            usesNamedVolumes(fn.annotations),
          ),
        )
    } catch (error) {
      // An image that exposes a port is meant to be a service. It is not turned into a function, so
      // its data stays until the user corrects the deploy.
      const failure = error instanceof FndError ? error.failure : undefined
      if (asFunction === undefined || failure?.exposed?.length !== 0)
        throw blameFn(input, name, error)
      const reason = [failure.reason, failure.output].filter(Boolean).join(': ')
      await turnIntoFunction(deps, fn, asFunction, reason)
    }
  }
  const graph = serverGraphOf(input.check ? plan.fns : [], 'start')
  const members = [...graph].flatMap(([{ id, name }, servers]): StackMember[] => {
    const fn = deps.state.fn(id)
    const given = input.functions.find(one => one.name === name)
    if (fn === undefined || given === undefined || !skipsTrialStart(deps, fn)) return []
    if (down.get(id)?.isGroupUp) return []
    const member: StackMember = {
      name,
      dependencies: dependenciesOf(fn).filter(one => servers.some(other => other.name === one)),
      mayNeedSiblings: opensAnyPort(fn) || replicaGroupOf(fn.annotations) !== undefined,
      waitForStart: isRetry => check(given, fn, isRetry ? performance.now() : timing.sinceMs),
    }
    return [member]
  })
  const error = await unlessGroupIsUp(deps, plan, down, await settleStack(members))
  const checked = plan.fns.filter(fn => members.some(({ name }) => name === fn.name))
  if (checked.length > 0) await warnOfFirstFailures(deps, app.name, checked, error)
  return { results, error }
}

/** A deploy that has brought a group back succeeds, even if one of its members stays down. */
async function unlessGroupIsUp(
  { groups }: Deps,
  { app, fns }: Plan,
  downBefore: DownMembers,
  error: FndError | undefined,
): Promise<FndError | undefined> {
  const { id = '' } = fns.find(({ name }) => name === error?.fn) ?? {}
  const isExcused = downBefore.has(id) && (await groups.findDown(app.id)).get(id)?.isGroupUp
  return isExcused ? undefined : error
}

async function warnOfFirstFailures(
  deps: Deps,
  appName: string,
  fns: readonly Fn[],
  error: FndError | undefined,
): Promise<void> {
  const { adminRequest, state } = deps
  // A rollout ends at its first failure, and reports that itself.
  const fnIds = fns.map(({ id }) => id).filter(id => state.rollout(id) === undefined)
  const failures = await deps.takeFirstFailures({ fnIds, ageMs: adminRequest.deployAgeMs() })
  for (const { id, name, annotations } of fns) {
    const first = failures.find(one => one.fnId === id)
    const shown = error?.fn === name ? error.failure : undefined
    if (!first || (first.reason === shown?.reason && first.output === shown.output)) continue
    adminRequest.addNotice(
      firstFailureNotice(`${appName}/${name}`, first, mountsVolume(annotations)),
    )
  }
}

/** Whether the service holds state, so that its deploy checks the real start instead of a trial. */
function skipsTrialStart(deps: Deps, fn: Fn): boolean {
  const hasWeb = serviceOf(deps, fn)?.processes.web !== undefined
  return hasWeb && servicePolicyOf(fn, 'trial').trial === 'none' && !isStopped(fn)
}

function scopeOf(plan: Plan, fn: Fn, trial: ImageMode | undefined): StartQuery['scope'] {
  if (trial?.asFunction) return 'rollout'
  if (!opensAnyPort(fn)) return trial?.isPostponed ? 'start' : 'repair'
  // An earlier step may have stored the service unchecked, and only a start shows whether it needs
  // a trigger.
  return lacksHttpPort(fn) || plan.mainTriggerIds.has(fn.id) ? 'start' : 'rollout'
}

async function turnIntoFunction(
  deps: Deps,
  fn: Fn,
  { fn: wanted, reason }: AsFunction,
  serviceReason: string,
): Promise<void> {
  const ofService = [commandsSetting, 'fnd.io/always-on', keepImageVolumesSetting].filter(
    key => !wanted.annotations[key],
  )
  const annotations = Object.fromEntries(ofService.map(key => [key, '']))
  await updateFn(deps, fn, {
    memory: wanted.memoryMb,
    idle_timeout: wanted.idleTimeoutS,
    annotations,
  })
  const warning = neitherWarning(reason, serviceReason).slice(0, 1000)
  deps.adminRequest.addNotice(notice('image-mode-unknown', `warning: ${warning}`))
}

async function updateFn({ adminRequest, clock }: Deps, fn: Fn, fields: FnInput): Promise<void> {
  const patch = fnPatch(fields, fn)
  const outcome = await adminRequest.propose({
    type: 'fn.update',
    id: fn.id,
    atMs: clock.nowMs(),
    patch,
  })
  if (!outcome.ok) throw new FndError(outcome.code)
}
