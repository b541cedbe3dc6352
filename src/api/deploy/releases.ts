/** Runs the `release` commands that a deploy needs, before the deploy itself is sent. */

import { FndError, ignoreOperational } from '../../base/errors.ts'
import { type LineWriter, withSignal, writeJsonLines } from '../../base/streams/json-lines.ts'
import { systemClock } from '../../base/time/clock.ts'
import { abortOf, withTimeout } from '../../base/time/wait.ts'
import { joinLists } from '../../cluster/link/peer-method.ts'
import { holdConnection } from '../../http/server/request.ts'
import { runsOnce } from '../../model/images/service.ts'
import type { Fn } from '../../model/objects.ts'
import type { ReleaseControl, ReleasePlan, RunReleases } from '../../processes/types.ts'
import { asVersion } from '../../store/state/kinds/versions/versions.ts'
import type { ProjectInput, ReleaseEvent } from '../../wire/deploys.ts'
import type { AdminRequest } from '../access/admin-request.ts'
import { type WithAdminRequest, withAdminRequest } from '../admin.ts'
import { missingNodesHeader } from '../cluster/queried-nodes.ts'
import type { RouteHandlers } from '../handlers.ts'
import { serviceOf } from '../objects/deployed-hosts.ts'
import { jsonLinesHeaders, jsonResponse } from '../objects/json.ts'
import { Plan } from '../projects/plan.ts'
import { invalid } from '../projects/refusals.ts'
import {
  announceRestarts,
  checkPlan,
  draftPlan,
  enableRedis,
  type ProjectsApiDeps,
} from '../projects/routes.ts'
import { noteCompletion, noteDeploy } from '../releases/marks.ts'
import { deployIdOf } from './deploy-id.ts'
import { lockRequestOf } from './locks.ts'
import { projectOf } from './single-routes.ts'
import type { SnapshotBeforeJobs } from './snapshots.ts'

type Deps = ProjectsApiDeps & {
  readonly runReleases: RunReleases
  readonly releases: ReleaseControl
  readonly snapshotBeforeJobs: SnapshotBeforeJobs
}

interface Run {
  readonly request: Request
  readonly app: string
  readonly id: string | undefined
  /** The request's body, if it runs jobs and not release commands. */
  readonly jobs?: ProjectInput
}

const pollMs = 100
/** How long a client without a lock of its own may take to deploy: the longest trial start. */
const implicitLockMsMax = 900_000

async function abortDeploy(deps: Deps, app: string, request: Request) {
  const { releases, state, deployLocks } = deps
  holdConnection(request)
  const lock = state.deployLock(app)
  const first = await releases.abort(app)
  // Without a quorum the commands must stop all the same, and the deploy can change nothing.
  const holder =
    lock && (await deployLocks.revoke(app, lock.id).then(() => lock.holder, ignoreOperational))
  // A command may have begun before the lock was revoked. The next deploy's must be left alone.
  const mayHaveBegun = lock !== undefined && state.deployLock(app) === undefined
  const aborted = mayHaveBegun ? await releases.abort(app) : first
  let left = joinLists(aborted)
  const byFn = new Map([...joinLists(first), ...left].map(({ fn, node }) => [fn, { fn, node }]))
  const items = [...byFn.values()]
  while (left.some(one => one.isAborted) && !request.signal.aborted) {
    await Bun.sleep(pollMs)
    left = joinLists(await releases.list(app))
  }
  // The request that ran the job may have been lost with its node.
  const unfinished = lock && items.length === 0 ? deps.wantedFiles.findUnfinished(lock) : undefined
  if (unfinished && holder)
    await takeFilesBack(deps, deps.guard.adminRequestOf(request), unfinished, lock?.id)
  const response = jsonResponse({ items, lock_holder: holder })
  if (aborted.missing.length > 0)
    response.headers.set(missingNodesHeader, aborted.missing.join(', '))
  return response
}

function jobsOf({ state }: ProjectsApiDeps, input: ProjectInput): ReleasePlan {
  const first = { after: '', limit: 1 }
  const [app] = state.apps({ name: input.name }, first)
  if (app?.name !== input.name) throw new FndError('app-not-found')
  const fns = [...new Set(input.run_once)].map(name => {
    const [fn] = state.fns({ appId: app.id, name }, first)
    if (fn?.name !== name || !runsOnce(fn))
      throw invalid('run_once', `${app.name} has no service ${name} with run_once`)
    const number = new Map(Object.entries(input.run_versions ?? {})).get(name)
    if (number === undefined) return fn
    const version = state.versions(fn).find(one => one.number === number)
    if (version === undefined)
      throw invalid('run_versions', `${app.name}/${name} has no version ${number}`)
    return version.isCurrent ? fn : asVersion(fn, version)
  })
  return { app, fns }
}

/** Returns whether the wanted files have changed. Rejects with `FndError`. */
async function takeFilesBack(
  { wantedFiles }: Deps,
  adminRequest: AdminRequest,
  plan: ReleasePlan,
  lockId: string | undefined,
): Promise<boolean> {
  const restart = await wantedFiles.takeBack(plan, lockId, adminRequest.deployMark)
  await wantedFiles.waitForFormer(adminRequest, plan.app.id, restart)
  return restart !== undefined
}

/** For a deploy that ends with its command, because that has failed or the client has gone. */
async function putFilesBack(
  deps: WithAdminRequest<Deps>,
  plan: ReleasePlan,
  lockId: string | undefined,
  writer: LineWriter<ReleaseEvent>,
): Promise<void> {
  const say = (text: string): void => writer.write({ event: 'output', text: `fnd: ${text}\n` })
  // Another job that is still running needs its files, and the deploy may repeat this one after it.
  if (joinLists(await deps.releases.list(plan.app.name)).length > 0) return
  try {
    if (await takeFilesBack(deps, deps.adminRequest, plan, lockId))
      say('the mounted folders have their former files again')
  } catch (error) {
    if (!(error instanceof FndError)) throw error
    say(`warning: the mounted folders may still have the new files: ${error.message}`)
  }
}

/** Reports every failure as an event. `makePlan` is called when the app's lock is held. */
async function runUnderLock(
  deps: Deps,
  { request, app, id, jobs }: Run,
  makePlan: () => ReleasePlan,
  writer: LineWriter<ReleaseEvent>,
): Promise<void> {
  const { deployLocks } = deps
  const { signal } = writer
  const { work } = deps.guard.adminRequestOf(request)
  const run = async (lost: AbortSignal): Promise<void> => {
    const plan = makePlan()
    const own = withAdminRequest(deps, request)
    const noteJob = () => noteDeploy(own, app, { isAttempt: true, hasJobs: true })
    if (jobs) await noteJob()
    await deps.snapshotBeforeJobs(own, app, notice => {
      own.adminRequest.addNotice(notice)
      for (const one of own.adminRequest.takeNoticesForStream())
        writer.write({ event: 'notice', ...one })
    })
    // A revoked lock ends the waits before a command, as a client that has gone does.
    const ended = AbortSignal.any([signal, lost])
    if (jobs) await deps.wantedFiles.storeForJobs(own.adminRequest, plan, jobs)
    const end = await deps.runReleases(plan, withSignal(writer, ended))
    await (end.event === 'done' ? work?.done() : work?.failed())
    if (end.event !== 'done' || ended.aborted) await putFilesBack(own, plan, id, writer)
    if (jobs) {
      // A failure is recorded again, because another job may have ended the attempt meanwhile.
      const isDone = end.event === 'done' && !ended.aborted
      // The client needs the job's result, even if the record cannot be written.
      await (isDone ? noteCompletion(own, jobs) : noteJob()).catch(ignoreOperational)
    }
    writer.write(end)
    if (id === undefined && end.event === 'done')
      await withTimeout(systemClock, abortOf(ended), implicitLockMsMax)
  }
  try {
    if (id !== undefined) return await deployLocks.keepDuring(app, id, run)
    const waiting = { signal, onWait: () => writer.write({ event: 'waiting' }) }
    await deployLocks.holdDuring(lockRequestOf(deps, request, app, 'release'), waiting, run)
  } catch (error) {
    await work?.failed(error)
    if (!(error instanceof FndError)) throw error
    writer.write({ event: 'failed', message: error.message })
  }
}

export function releasesApi(
  deps: Deps,
  beforeRelease?: (adminRequest: AdminRequest, fn: Fn) => Promise<void>,
): RouteHandlers {
  const hasRelease = (fn: Fn) => serviceOf(deps, fn)?.processes.release !== undefined
  const release = async (request: Request, input: ProjectInput): Promise<Response> => {
    const deploy = { request, app: input.name, id: deployIdOf(request) }
    const own = withAdminRequest(deps, request)
    const { draft } = await draftPlan(own, input)
    // A deploy that would be refused must not migrate anything.
    checkPlan(own, draft)
    const names = (input.dry_run ? [] : draft.changedFns.filter(hasRelease)).map(fn => fn.name)
    if (names.length > 0 || input.is_single)
      await own.adminRequest.review({ type: 'batch', commands: draft.commands })
    if (names.length === 0) {
      await own.adminRequest.work?.done('no command was run')
      return new Response('{"event":"done"}\n', { headers: jsonLinesHeaders })
    }
    announceRestarts(own, draft)
    if (draft.redis === 'enable') await enableRedis(own, draft)
    await noteDeploy(own, input.name, { isAttempt: true })
    // The state may change while this deploy waits for the lock.
    const makePlan = (): ReleasePlan => {
      const { app, fns, commands, renamed } = new Plan(own, draft.input)
      own.adminRequest.check({ type: 'batch', commands })
      return { app, fns: fns.filter(({ name }) => names.includes(name)), renamed }
    }
    holdConnection(request)
    for (const fn of makePlan().fns) await beforeRelease?.(own.adminRequest, fn)
    const notices = own.adminRequest.takeNoticesForStream()
    const events = writeJsonLines<ReleaseEvent>(writer => {
      for (const notice of notices) writer.write({ event: 'notice', ...notice })
      return runUnderLock(deps, deploy, makePlan, writer)
    })
    return new Response(events, { headers: jsonLinesHeaders })
  }
  // Jobs are stored first, so they find their volumes, files and secrets as any service does.
  const runJobs = async (request: Request, input: ProjectInput): Promise<Response> => {
    const deploy = { request, app: input.name, id: deployIdOf(request) }
    await deps.readBarrier.linearize()
    // Another deploy may store its own jobs while this one waits, so the plan is made at once.
    const plan = jobsOf(deps, input)
    holdConnection(request)
    const events = writeJsonLines<ReleaseEvent>(writer =>
      runUnderLock(deps, { ...deploy, jobs: input }, () => plan, writer),
    )
    return new Response(events, { headers: jsonLinesHeaders })
  }
  return {
    'DELETE /fnd/v1/releases/:app': ({ params, request }) => abortDeploy(deps, params.app, request),
    'POST /fnd/v1/deploys/release': ({ body, request }) => release(request, projectOf(body)),
    // Elysia decides from a handler's source whether to await it, and would miss this promise.
    'POST /fnd/v1/projects/release': async ({ body, request }) =>
      (body.run_once && !body.dry_run ? runJobs : release)(request, body),
  }
}
