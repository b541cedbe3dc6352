/** Turns an app and its uploaded code into the bodies for `POST /fnd/v1/projects`. */

import { floor } from '../../../model/floor.ts'
import { isWholeApp } from '../../../model/manifests/manifest.ts'
import { finishedMarker } from '../../../model/services/finished.ts'
import { roleOf } from '../../../model/services/order.ts'
import { allSettings } from '../../../model/settings/function-settings.ts'
import { namedVolumesSetting } from '../../../model/volumes/volume-settings.ts'
import type { FndClient } from '../../client.ts'
import { findApp } from '../../objects.ts'
import type { Session } from '../../session.ts'
import { commit } from '../commit/commit.ts'
import { hasReleaseCommand } from '../commit/release-command.ts'
import { percentOf } from '../flags/code-options.ts'
import type { DeployOptions, DeployRequest, ProjectBody, Target, UploadedFn } from '../types.ts'
import { digestKey } from './conflicts.ts'
import { wantsNode, withEmbeddedRuntime } from './runtime.ts'
import { serviceNamesOf } from './service-names.ts'
import { type StepFn, stepsOf } from './steps.ts'

/**
 * Returns a request for each step of `steps.ts` that has work. The last one covers all functions.
 */
export async function planRequests(
  session: Session,
  target: Target,
  uploaded: readonly UploadedFn[],
  options: DeployOptions,
): Promise<DeployRequest[]> {
  const fns = uploaded.map(fn => withEmbeddedRuntime(session, fn))
  const body = { ...bodyOf(target, fns, options), ...restOf(target, fns) }
  if (body.dry_run) return [{ body, fns }]
  const all = stepFnsOf({ body, fns })
  const { early, ahead } = stepsOf(fns.length === 1 ? [] : all)
  const late = all.filter(fn => !early.some(step => step.includes(fn)))
  const { presumedJobs } = target
  const last = {
    body,
    fns,
    runs: runsOf(late),
    sent: new Map<string, number | undefined>(),
    presumedJobs,
  }
  if (early.length === 0) return [last]
  // The dry run also refuses a mistake anywhere in the project before a database is touched.
  const { changes } = await commit(session, {
    body: { ...body, dry_run: true, check_required: true },
    fns,
  })
  // If the deploy enables Redis, all early services are sent with it. Otherwise Redis would be
  // enabled just before a release command, and restart the database in the middle of that command.
  const enablesRedis = body.redis === true && !(await hasRedis(session.client, body.name))
  const changed = changes.filter(({ action }) => action !== 'keep').map(({ name }) => name)
  const requestsOf = (step: readonly StepFn[], isAhead = false): DeployRequest[] =>
    step.length === 0 ? [] : [partOf(last, step, isAhead)]
  const runsAgain = (fn: StepFn): boolean =>
    roleOf(fn) === 'run-once' ||
    fns.some(one => one.name === fn.name && one.stored?.[finishedMarker])
  const hasWork = (fn: StepFn): boolean =>
    enablesRedis || runsAgain(fn) || changed.includes(`${body.name}/${fn.name}`)
  const steps = early.flatMap(step => requestsOf(step.filter(hasWork)))
  const unchanged = early.flat().flatMap(fn => (hasWork(fn) ? [] : fn.name))
  return [...requestsOf(steps.length > 0 ? ahead : [], true), ...steps, { ...last, unchanged }]
}

/** Narrows the request for a whole project to some of its functions. */
export function partOf(
  { body, fns, sent, presumedJobs }: DeployRequest,
  step: readonly StepFn[],
  isAhead: boolean,
): DeployRequest {
  const isIn = ({ name }: { name: string }): boolean => step.some(fn => fn.name === name)
  const part = { ...body, is_whole: false, is_partial: true, redis: body.redis || undefined }
  const own = { ...part, functions: body.functions.filter(isIn), check: body.check && !isAhead }
  return { body: own, fns: fns.filter(isIn), runs: runsOf(step), isAhead, sent, presumedJobs }
}

export function stepFnsOf({ body, fns }: DeployRequest): StepFn[] {
  return fns.map((fn, at) => stepFnOf(fn, body, at))
}

function stepFnOf(fn: UploadedFn, { functions, prune }: ProjectBody, at: number): StepFn {
  return {
    name: fn.name,
    config: { ...functions[at]?.config, ...functions[at]?.secrets },
    annotations: { ...(!prune && fn.stored), ...fn.annotations },
    isNew: fn.storedId === undefined,
    hasRelease: hasReleaseCommand(fn),
  }
}

function runsOf(step: readonly StepFn[]): string[] {
  return step.filter(fn => roleOf(fn) === 'run-once').map(({ name }) => name)
}

/**
 * Lists all functions for every request, because the service that connects two named volumes may
 * come in a later request than they do. The list also shows the server which services were renamed.
 */
function restOf(
  { app, listsAllFunctions }: Target,
  fns: readonly UploadedFn[],
): Pick<ProjectBody, 'rest'> {
  if (!fns.some(fn => ({ ...fn.stored, ...fn.annotations })[namedVolumesSetting])) return {}
  const all = fns.map(({ name, image, annotations }) => ({ name, image, annotations }))
  return { rest: { is_whole: listsAllFunctions ?? app.is_whole ?? false, functions: all } }
}

function bodyOf(target: Target, fns: readonly UploadedFn[], options: DeployOptions): ProjectBody {
  const { app, listsAllFunctions = app.is_whole } = target
  const functions = fns.map(fn => {
    const { fields, name, image, annotations, content, imageMode } = fn
    return {
      ...fields,
      name,
      image,
      // An empty value removes the digest of the previous image.
      annotations: app.is_single ? { [digestKey]: '', ...annotations } : annotations,
      ...((isWholeApp(content?.manifest) || imageMode === 'service') && { is_app: true }),
      ...(imageMode === 'detect' && { detect: true }),
      ...(wantsNode(fn) && { try_node: true }),
    }
  })
  const { prune, check, isDry } = options
  return {
    ...app,
    functions,
    all_names: listsAllFunctions ? fns.map(({ name }) => name) : undefined,
    service_names: serviceNamesOf(fns),
    settings_version: Math.max(...allSettings.map(({ since = floor.commandVersion }) => since)),
    prune,
    check,
    dry_run: isDry,
    percent: percentOf(options),
  }
}

async function hasRedis(client: FndClient, name: string): Promise<boolean> {
  const app = await findApp(client, name)
  if (app === undefined) return false
  return (await client.request('GET /fnd/v1/apps/:app_id/redis', { app_id: app.id })).enabled
}
