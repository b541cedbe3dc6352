/** The steps of every deploy. `single.ts` and `../project/deploy.ts` describe what is deployed. */

import { CliError } from '../../base/cli-error.ts'
import { namedVolumesSetting } from '../../model/volumes/volume-settings.ts'
import { prepareAppCheck } from '../checks/app-check.ts'
import { listFns } from '../objects.ts'
import { warnOfDownDatabases } from '../outcome/down-databases.ts'
import { followRollouts } from '../outcome/rollouts.ts'
import { checkServices } from '../outcome/service-states.ts'
import { showStartsDuring } from '../outcome/waiting-starts.ts'
import type { Session } from '../session.ts'
import { commit } from './commit/commit.ts'
import { afterReleaseCommands } from './commit/release-command.ts'
import { checkStillDeployed } from './commit/superseded.ts'
import { Unblocker } from './commit/unblock.ts'
import { withDeployLock } from './lock.ts'
import { replanIfChanged } from './plan/replan.ts'
import { planRequests } from './plan/requests.ts'
import { withStoredNow } from './plan/reread.ts'
import { checkNodeRequests } from './plan/runtime.ts'
import { warnOfHiddenValues } from './plan/secrets.ts'
import { watchSyncedFiles } from './report/synced-files.ts'
import { noteHowToUndo } from './report/undo.ts'
import { warnOfResult } from './report/warnings.ts'
import { rollBackOwnDeploy } from './rollback-on-failure.ts'
import type {
  Committed,
  DeployOptions,
  DeployRequest,
  DeployResult,
  Stored,
  Target,
  UploadedFn,
} from './types.ts'
import { buildAndUpload } from './upload/code.ts'

/** Uploads the code of all apps before it changes any of them. */
export async function deploy(
  session: Session,
  targets: readonly Target[],
  options: DeployOptions,
): Promise<DeployResult> {
  const uploaded = new Map<Target, UploadedFn[]>(targets.map(target => [target, []]))
  for (const [target, fns] of uploaded)
    for (const fn of target.fns) fns.push(await buildAndUpload(session, target, fn, options))
  checkNodeRequests([...uploaded.values()].flat(), options)
  const results: DeployResult[] = []
  for (const [first, fns] of uploaded) {
    const [target, result] = await storeUnderLock(session, first, fns, options).catch(error => {
      if (options.rollbackOnFailure)
        for (const { app } of targets.slice(0, results.length))
          session.terminal.note(`${app.name} was deployed before the failure, and stays so`)
      throw error instanceof CliError ? (first.explain?.(error) ?? error) : error
    })
    await warnOfResult(session, target, result, targets, options)
    await target.report?.(result)
    results.push(result)
  }
  return { ...join(results), fns: results.flatMap(one => one.fns) }
}

/** Also returns the target as it was deployed, which may have been planned again. */
async function storeUnderLock(
  session: Session,
  first: Target,
  uploaded: readonly UploadedFn[],
  options: DeployOptions,
): Promise<[Target, DeployResult]> {
  const { name } = first.app
  if (options.isDry) return [first, await store(session, first, uploaded, options)]
  const { deployAttempts: attempts } = options
  const run = async (): Promise<[Target, DeployResult]> => {
    const [target, fns] = await replanIfChanged(session, first, uploaded, options)
    // Without a lock, the server could not tell which changes belong to the attempt.
    if (session.client.deployId === undefined) await attempts?.end([name])
    if (attempts !== undefined) attempts.hasBegunStoring = true
    const storing = store(session, target, fns, options)
    const result = await showStartsDuring(session, name, storing, target.advisePort).catch(
      async error => {
        const failedFn = error instanceof CliError ? error.failedFn : undefined
        if (!options.rollbackOnFailure && !options.watch)
          await noteHowToUndo(session, name, failedFn)
        const isUndone = options.rollbackOnFailure && (await rollBackOwnDeploy(session, name))
        // The error's own hint is about a change that is still stored.
        const hint = 'this deploy has been rolled back; correct the cause, and deploy again'
        throw isUndone && error instanceof CliError ? error.with({ hint }) : error
      },
    )
    await target.finish?.()
    // The failure of another app, or of a later check, must not mark this deploy as failed.
    await attempts?.end([name])
    return [target, result]
  }
  return withDeployLock(session, name, run, attempts?.idOf(name))
}

async function store(
  session: Session,
  target: Target,
  uploaded: readonly UploadedFn[],
  options: DeployOptions,
): Promise<DeployResult> {
  const fns = await withStoredNow(session.client, target, uploaded)
  // `fnd dev` makes secrets of the env files in order to override the project's values.
  if (!options.watch) await warnOfHiddenValues(session, target, fns)
  const requests = await planRequests(session, target, fns, options)
  const hasVolumes = !options.isDry && fns.some(fn => fn.annotations[namedVolumesSetting])
  await using _ = hasVolumes
    ? await watchSyncedFiles(session, target.app.name, !options.rollbackOnFailure)
    : undefined
  const checkApp = await prepareAppCheck(session, options.isDry ? undefined : fns[0]?.appId)
  const parts: Stored[] = []
  const whole = requests.at(-1) as DeployRequest
  const storeStep = async (request: DeployRequest): Promise<void> => {
    if (request.isAhead) {
      // A service sent ahead may not work before the other steps, so the last step checks it.
      parts.push(noteEarlyPart(session, await commit(session, request)))
      return
    }
    const isLast = request === whole
    if (isLast && !options.isDry && fns.some(mayWaitForDatabase))
      await warnOfDownDatabases(
        session,
        target.app.name,
        fns.map(({ name }) => name),
      )
    const part = await afterReleaseCommands(session, request, async () => {
      const committed = await commit(session, request)
      const rollouts = committed.rollouts && { ...committed.rollouts, isPartial: !isLast }
      await followRollouts(session, rollouts, committed.warnedFnIds)
      await checkStillDeployed(session.client, committed)
      return committed
    })
    await checkServices(
      session,
      await withoutRenamed(session, part, fns),
      options.expectation ?? 'stored',
    )
    parts.push(isLast ? part : noteEarlyPart(session, part, request.runs))
  }
  using unblocker = new Unblocker(session, whole, (part, jobs) =>
    parts.push(noteEarlyPart(session, part, jobs)),
  )
  for (const request of requests) await unblocker.finishStep(request, storeStep(request))
  // Each step has checked its own services.
  await checkApp([], 'running')
  return { ...join(parts), fns }
}

/**
 * Leaves out the services that the deploy has stopped because they were renamed, so that it does
 * not advise starting them again.
 */
async function withoutRenamed(
  { client }: Session,
  { changed, changes }: Committed,
  fns: readonly UploadedFn[],
): Promise<readonly string[]> {
  const renamed = changes
    .filter(({ kind, action }) => kind === 'function' && action === 'update')
    .map(({ name }) => name.split('/')[1])
    .filter(name => !fns.some(fn => fn.name === name))
  const stored = renamed.length > 0 ? await listFns(client, fns[0]?.appId ?? '') : []
  return changed.filter(id => !stored.some(fn => fn.id === id && renamed.includes(fn.name)))
}

/** A function's start is short, and a new app has no database yet. */
function mayWaitForDatabase({ appId, content }: UploadedFn): boolean {
  return appId !== undefined && (content === undefined || content.manifest.kind === 'service')
}

/**
 * Notes the functions that an early step has deployed, and returns only its real changes. The last
 * request reports the functions again, and what `--prune` would do to them.
 */
function noteEarlyPart({ terminal }: Session, part: Stored, runs: readonly string[] = []): Stored {
  for (const { app, fn } of part.functions)
    if (!runs.includes(fn))
      terminal.note(`deployed ${app}/${fn} first; that stays if the rest fails`)
  return { changes: part.changes.filter(({ action }) => action !== 'keep'), functions: [] }
}

function join(parts: readonly Stored[]): Stored {
  return {
    changes: parts.flatMap(one => one.changes),
    functions: parts.flatMap(one => one.functions),
  }
}
