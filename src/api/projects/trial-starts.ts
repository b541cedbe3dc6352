/** Starts the changed code of a project once, before anything is stored. */
import { FndError } from '../../base/errors.ts'
import type { TryStart } from '../../exec/instances/trial.ts'
import { imageServiceOf } from '../../model/images/service.ts'
import type { Fn } from '../../model/objects.ts'
import type { ProjectFn, ProjectInput } from '../../wire/deploys.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import {
  detectMode,
  type ImageMode,
  type ModeDeps,
  withOwnCommand,
  withoutImageVolumes,
} from '../deploy/image-mode.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { checkStartCommand } from '../rules/starts.ts'
import type { Plan } from './plan.ts'
import { blameFn } from './refusals.ts'

type Deps = WithAdminRequest<AdminDeps & ModeDeps>

export interface TriedProject {
  /** The request, with the modes of images that the trial starts have found. */
  readonly input: ProjectInput
  /** By the name of the function. */
  readonly trials: ReadonlyMap<string, ImageMode>
}

/** Rejects with `FndError` if code does not start. */
export async function runTrialStarts(
  deps: Deps,
  plan: Plan,
  signal: AbortSignal,
): Promise<TriedProject> {
  const trials = new Map<string, ImageMode>()
  const functions: ProjectFn[] = []
  const changedByName = new Map(plan.changedFns.map(fn => [fn.name, fn]))
  for (const given of plan.input.functions) {
    const fn = changedByName.get(given.name)
    if (!plan.input.check || fn === undefined || !(hasKnownMode(fn) || given.detect)) {
      functions.push(given)
      continue
    }
    // A trial start is audited, because the code gets the app's secrets and its failure is shown to
    // the caller.
    const what = { app: plan.app.name, object: fn.name }
    const wanted = { ...given, detect: !hasKnownMode(fn) }
    const { trial, found } = await deps.adminRequest
      .runRecorded(what, () => runTrialStart(deps, plan, fn, wanted), 'fn.trial')
      .catch(error => Promise.reject(blameFn(plan.input, fn.name, error)))
    if (signal.aborted) throw new FndError('client-gone')
    trials.set(fn.name, trial)
    functions.push(found)
  }
  return { input: { ...plan.input, functions }, trials }
}

/** `found` is `given` with what the start has revealed. Rejects with `FndError`. */
export async function runTrialStart(
  deps: Deps,
  plan: Plan,
  fn: Fn,
  given: ProjectFn,
  hosts: readonly string[] = plan.newHostsOf(fn),
): Promise<{ trial: ImageMode; found: ProjectFn }> {
  const { app } = plan
  // A TCP server in a single file would fail its trial, with advice that cannot help.
  if (fn.image.startsWith('bundle:')) checkStartCommand(deps, fn)
  // All images count as siblings, because an image may yet turn out to be a service.
  const siblings = plan.changedFns
    .filter(one => !one.image.startsWith('bundle:') || serviceOf(deps, one))
    .map(({ name }) => name)
  // A page may need the new versions of other services. Then only its rollout can judge it, but a
  // canary has none.
  const isCompared = plan.changedFns.length === 1 || (plan.input.percent ?? 100) < 100
  const tryStart: TryStart = (owner, tried) =>
    deps.tryStart(owner, tried, hosts, siblings, isCompared)
  if (given.detect) {
    const trial = await detectMode({ ...deps, tryStart }, { app, fn, input: given })
    if (!trial.isService) return { trial, found: withoutImageVolumes(given) }
    return { trial, found: { ...withOwnCommand(given), is_app: true } }
  }
  return { trial: await tryStart(app, fn), found: given }
}

function hasKnownMode(fn: Fn): boolean {
  return fn.image.startsWith('bundle:') || imageServiceOf(fn) !== undefined
}
