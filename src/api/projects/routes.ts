/**
 * The server's side of a deploy. A client first uploads the code (`../deploy/`), which is copied to
 * a majority of the voters, and may run the release commands. Neither changes what serves. It then
 * sends the project, whose changes are stored in one log entry.
 */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import { holdConnection } from '../../http/server/request.ts'
import type { Fn } from '../../model/objects.ts'
import { dependenciesOf } from '../../model/services/order.ts'
import { functionMemoryMbMax } from '../../model/settings/sections/instance.ts'
import { type Notice, notice } from '../../model/warnings/notices.ts'
import type { AnnounceNames } from '../../network/announce.ts'
import { batchMax } from '../../store/state/command-shape.ts'
import type { ClaimUploads } from '../../volumes/uploads/claims.ts'
import type { ProjectChange, ProjectInput } from '../../wire/deploys.ts'
import type { JsonResponse } from '../../wire/route.ts'
import { appOf, type WithAdminRequest, withAdminRequest } from '../admin.ts'
import { type ModeDeps, withOwnCommand } from '../deploy/image-mode.ts'
import { waitForOtherDeploy } from '../deploy/locks.ts'
import { needsEarlySnapshots, type SnapshotBeforeJobs } from '../deploy/snapshots.ts'
import { errorResponseTo } from '../errors.ts'
import { changeRedis, redisCommand } from '../functions/redis.ts'
import type { RouteHandlers } from '../handlers.ts'
import { yieldIfLarge } from '../large-changes.ts'
import { fetchBundles } from '../objects/environment.ts'
import { jsonResponse } from '../objects/json.ts'
import { markRequest, noteDeploy } from '../releases/marks.ts'
import { checkAliases } from '../rules/aliases.ts'
import { checkNames, checkNoCycle } from '../rules/order.ts'
import { type CommitDeps, commitProject } from './commit.ts'
import { checkClient, withUnknownSettings } from './older-clients.ts'
import { Plan } from './plan.ts'
import { invalid } from './refusals.ts'
import { withInheritances } from './renames.ts'
import { checkRequired, warnOfRequired } from './required.ts'
import { type RuntimeDeps, withRuntimes } from './runtimes.ts'
import { runTrialStarts } from './trial-starts.ts'
import { plannedMountsOf } from './volumes.ts'

export type ProjectsApiDeps = CommitDeps & ModeDeps & RuntimeDeps

type Deps = WithAdminRequest<ProjectsApiDeps>

export function projectsApi(
  shared: ProjectsApiDeps & {
    announceNames: AnnounceNames
    claimUploads: ClaimUploads
    snapshotBeforeJobs: SnapshotBeforeJobs
  },
): RouteHandlers {
  return {
    'POST /fnd/v1/projects': async ({ body, request }) => {
      const deps = withAdminRequest(shared, request)
      if (!body.dry_run) await waitForOtherDeploy(deps, request, body.name)
      const { draft, choices } = await draftPlan(deps, body)
      // The rules do not run in a dry run, which precedes a deploy of several requests. Checking
      // aliases here refuses such a deploy before its first step.
      checkAliases(draft.fns)
      await yieldIfLarge(body.functions)
      const kept = pruneOnlyChanges(deps, draft)
      await yieldIfLarge(body.functions)
      if (body.check_required) checkRequired(deps, draft)
      // A taken port or a missing Node must fail the deploy before its first step or trial start.
      if (body.check_required || !body.dry_run)
        await deps.adminRequest.checkNodes({ type: 'batch', commands: draft.commands })
      if (body.dry_run) {
        // The user must be asked about all databases before the first step changes anything.
        if (body.check_required) await deps.adminRequest.checkDiscards(draft.commands)
        announceRestarts(deps, draft)
        return jsonResponse({ changes: [...draft.changes, ...kept], functions: [] })
      }
      await yieldIfLarge(body.functions)
      checkPlan(deps, draft)
      await yieldIfLarge(body.functions)
      if (!body.is_partial) warnOfRequired(deps, draft)
      // The starts of many functions can take longer than the connection's idle timeout.
      holdConnection(request)
      // The client repeats the request after asking its user to confirm. The review therefore comes
      // first, so that nothing runs twice.
      if (deps.adminRequest.asksFirst)
        await deps.adminRequest.review({ type: 'batch', commands: draft.commands })
      await yieldIfLarge(body.functions)
      announceRestarts(deps, draft)
      await yieldIfLarge(body.functions)
      await shared.claimUploads(plannedMountsOf(deps.state, draft.app.id, body))
      if (draft.redis === 'enable') await enableRedis(deps, draft)
      if (body.service_names) await shared.announceNames(draft.app.id, body.service_names)
      const tried = await runTrialStarts(deps, draft, request.signal).catch(async error => {
        // The client needs the reason of the failed start, even if the record cannot be written.
        await noteDeploy(deps, body.name, { isAttempt: true }).catch(ignoreOperational)
        throw error
      })
      if (needsEarlySnapshots(deps, draft)) {
        await waitForOtherDeploy(deps, request, body.name)
        await shared.snapshotBeforeJobs(deps, body.name, one => deps.adminRequest.addNotice(one))
      }
      const { changes, functions, error } = await commitProject(deps, tried, draft.newIds)
      for (const choice of choices) deps.adminRequest.addNotice(choice)
      if (error !== undefined) return storedFailure(request, error)
      // Enabling Redis changed the app before the trial starts, so only the draft lists that.
      const ofApp = (draft.redis === 'enable' ? draft.changes : changes).filter(isAppChange)
      const warnings = [...tried.trials].flatMap(([name, { warning }]) =>
        warning === undefined ? [] : body.is_single ? warning : `${name}: ${warning}`,
      )
      return jsonResponse({
        changes: [...ofApp, ...changes.filter(one => !isAppChange(one)), ...kept],
        functions,
        ...(warnings.length > 0 && { warnings }),
      })
    },
  }
}

function isAppChange({ kind }: ProjectChange): boolean {
  return kind === 'app'
}

/** Unlike a thrown error, this response gets the headers and notices of the stored change. */
export function storedFailure(request: Request, error: FndError): JsonResponse<never> {
  return errorResponseTo(request, error) as JsonResponse<never>
}

interface Draft {
  readonly draft: Plan
  /** The runtimes that the plan has chosen, to be reported once it is stored. */
  readonly choices: readonly Notice[]
}

/** Plans after fetching the latest state and the manifests, which decide defaults and paths. */
export async function draftPlan(deps: Deps, input: ProjectInput): Promise<Draft> {
  checkClient(input, deps.adminRequest.parts.request)
  await deps.readBarrier.linearize()
  if (countNewFns(deps, input) > changedFnsMax) throw tooManyChanges()
  await fetchBundles(deps, input.functions)
  // An image with more memory than a function may have is taken for a service at once. Otherwise
  // the rules would refuse it before a trial start could detect its mode.
  const functions = input.functions.map(fn =>
    fn.detect && (fn.memory ?? 0) > functionMemoryMbMax
      ? { ...withOwnCommand(fn), is_app: true, detect: false }
      : fn,
  )
  const findStored = (name: string) => findFn(deps, input.name, name)
  const completed = completeForOlderClient(deps, { ...input, functions }, findStored)
  const [whole, choices] = await withRuntimes(deps, withInheritances(deps, completed), findStored)
  await yieldIfLarge(functions)
  const draft = new Plan(deps, whole)
  checkOrder(deps, draft)
  markRequest(deps, input.name)
  return { draft, choices }
}

function findFn({ state }: Deps, appName: string, name: string): Fn | undefined {
  const first = { after: '', limit: 1 }
  const [app] = state.apps({ name: appName }, first)
  return app && state.fns({ appId: app.id, name }, first)[0]
}

function completeForOlderClient(
  { adminRequest }: Deps,
  input: ProjectInput,
  findStored: (name: string) => Fn | undefined,
): ProjectInput {
  const kept = new Set<string>()
  const completed = withUnknownSettings(input, findStored, name => kept.add(name))
  const message =
    `warning: the settings that a newer fnd has given ${[...kept].join(', ')} stay as they are; ` +
    'upgrade this client to change them'
  if (kept.size > 0) adminRequest.addNotice(notice('setting-overridden', message))
  return completed
}

/**
 * Refuses an unknown dependency and a cycle. A rule checks the latter too, but not in the dry run
 * that comes before the first step of a deploy.
 */
function checkOrder({ state }: Deps, { input, app, fns }: Plan): void {
  const dependants = fns.filter(fn => dependenciesOf(fn).length > 0)
  if (dependants.length === 0) return
  const page = { after: '', limit: 2 ** 31 - 1 }
  const stored = input.is_whole && input.prune ? [] : state.fns({ appId: app.id }, page)
  const plannedIds = new Set(fns.map(({ id }) => id))
  const all = [...fns, ...stored.filter(({ id }) => !plannedIds.has(id))]
  for (const fn of dependants) checkNoCycle(fn, all)
  if (input.is_single || input.is_partial) return
  // Only the request's own names count, because a stored one may be that of a removed service.
  for (const { name, annotations } of input.functions)
    checkNames({ name, annotations: annotations ?? {} }, all)
}

/** Every node applies a deploy in one step, which must end before followers call an election. */
const changedFnsMax = 1500

/** The number of new functions is known before any is planned. */
function countNewFns({ state }: Deps, { name, functions }: ProjectInput): number {
  if (functions.length <= changedFnsMax) return 0
  const [app] = state.apps({ name }, { after: '', limit: 1 })
  const stored = app && state.fns({ appId: app.id }, { after: '', limit: functions.length })
  return functions.length - (stored?.length ?? 0)
}

function tooManyChanges(): FndError {
  const limits = `at most ${batchMax} changes, to at most ${changedFnsMax} functions`
  return invalid('functions', `a deploy can make ${limits}; deploy fewer functions at a time`)
}

export function checkPlan(deps: Deps, draft: Plan): void {
  const changedFns = draft.changes.filter(({ kind }) => kind === 'function')
  if (draft.commands.length > batchMax || changedFns.length > changedFnsMax) throw tooManyChanges()
  deps.adminRequest.check({ type: 'batch', commands: draft.commands })
  checkRequired(deps, draft)
}

export function announceRestarts(deps: Deps, { app, commands, redis, input }: Plan): void {
  const ofRedis = redis === undefined ? [] : [redisCommand(deps, redis, app.id)]
  deps.adminRequest.announceRestarts([...commands, ...ofRedis], { isDry: input.dry_run === true })
}

/** Creates the app first if it is new. The app and its Redis stay if the deploy fails later. */
export async function enableRedis(deps: Deps, { app, commands }: Plan): Promise<void> {
  const { state, adminRequest } = deps
  if (state.app(app.id) === undefined)
    appOf(await adminRequest.propose({ type: 'app.create', app }))
  const later = commands.filter(({ type }) => type !== 'app.create')
  await changeRedis(deps, 'enable', app.id, later)
}

/** Lists the changes that only `prune` would make. */
function pruneOnlyChanges(deps: Deps, plan: Plan): ProjectChange[] {
  const { input } = plan
  if (input.prune || input.is_single) return []
  const planned = new Map(plan.changes.map(change => [change.name, change.details]))
  const deletions = plan.changes.filter(({ action }) => action === 'delete')
  const deleted = new Set(deletions.map(({ name }) => name))
  // A dropped function has lost these host names with its triggers.
  const lost = new Set(deletions.flatMap(({ details }) => details))
  return prunedChanges(deps, input).flatMap(change => {
    if (change.action === 'create' || deleted.has(change.name)) return []
    const details = change.details.filter(
      detail => !lost.has(detail) && !planned.get(change.name)?.includes(detail),
    )
    return details.length > 0 || change.action === 'delete'
      ? { ...change, action: 'keep', details }
      : []
  })
}

function prunedChanges(deps: Deps, input: ProjectInput): ProjectChange[] {
  try {
    return new Plan(deps, { ...input, prune: true }).changes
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
