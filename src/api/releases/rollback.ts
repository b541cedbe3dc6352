/** Takes an app to one of its releases, in one log entry. The nodes keep the start order. */

import { FndError } from '../../base/errors.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { App } from '../../model/objects.ts'
import { chainOf, hasServed, type OpenDeploy, type Release } from '../../model/releases/release.ts'
import {
  earlierReleasesOf,
  findRecentFailure,
  type RecentFailure,
} from '../../model/releases/rollback.ts'
import { nothingBeforeText } from '../../model/releases/text.ts'
import { stoppedSetting } from '../../model/services/stopped.ts'
import { restoringSetting } from '../../model/settings/settings.ts'
import { batchMax } from '../../store/state/command-shape.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import type { Reads } from '../../store/state/state.ts'
import type { ProjectChange, RollbackInput } from '../../wire/deploys.ts'
import type { AdminDeps, WithAdminRequest } from '../admin.ts'
import type { WantedFilesDeps } from '../deploy/wanted-files.ts'
import type { SecretsDeps } from '../projects/secrets.ts'
import { findOwnDeploy, markRequest } from './marks.ts'
import { everyRow, impossible, RollbackPlan } from './rollback-plan.ts'

type Deps = WithAdminRequest<AdminDeps & SecretsDeps & WantedFilesDeps>

interface Target {
  readonly release: Release
  readonly plan: RollbackPlan
}

export interface Rollback {
  /** Undefined if a failed deploy holds the rollback back. */
  readonly target: Target | undefined
  /** The newest of what is undone, or else the deploy that holds the rollback back. */
  readonly subject: Release | OpenDeploy
  /** The number that a further rollback would undo. */
  readonly next: number | undefined
}

/** Rejects with `FndError` if the rollback is refused, and has then changed nothing. */
export async function rollBackApp(deps: Deps, app: App, input: RollbackInput): Promise<Rollback> {
  if (restoringSetting in app.annotations) throw new FndError('app-restoring')
  const { state, adminRequest } = deps
  const failure = findRecentFailure(state.openDeploys(app), deps.clock.nowMs())
  const result = decide(deps, app, input, failure)
  const { target, subject } = result
  if (input.dry_run) return result
  const commands = target ? [...retriesOf(deps, app, input), ...target.plan.commands] : []
  if (target !== undefined && commands.length > 0) {
    const { number } = target.release
    const { files, profiles } =
      state.releases(app).find(one => one.number <= number && one.files) ?? {}
    if (target.plan.commands.length > 0)
      markRequest(deps, app.name, {
        undoes: subject.number || 1,
        undoesFrom: number + 1,
        files,
        profiles,
      })
    const outcome = await adminRequest.propose({ type: 'batch', commands })
    if (!outcome.ok) throw new FndError(outcome.code)
  }
  if (failure !== undefined) {
    const settled = { appId: app.id, id: failure.deploy.id, target: '' }
    const audit = commands.length === 0 ? adminRequest.audit() : undefined
    await adminRequest.proposeAttempt({ type: 'deploy-attempt.settle', ...settled }, audit)
  }
  if (target !== undefined) await deps.wantedFiles.waitForRollback(adminRequest, app.id)
  // A repeat changes nothing, but must succeed only if the release serves.
  if (input.to !== undefined && commands.length === 0) {
    const fns = state.fns({ appId: app.id }, everyRow)
    adminRequest.rollouts.includeInCheck(fns.map(({ id }) => id))
    await adminRequest.rollouts.followEarlier(fns.filter(({ id }) => state.rollout(id)))
  }
  return result
}

function decide(deps: Deps, app: App, input: RollbackInput, failure?: RecentFailure): Rollback {
  const [releases, open] = [deps.state.releases(app), deps.state.openDeploys(app)]
  const own = input.alone ? findOwnDeploy(deps, app.name) : undefined
  const failed = own ?? open.find(one => one.changed.length > 0)
  const subject = failed ?? chainOf(releases)[0]
  const earlier = earlierReleasesOf(
    // A change by hand during the deploy has saved a release with a part of that deploy.
    releases.filter(one => one.number < (own?.number || Infinity)),
    failed !== undefined,
    id => stoppedSetting in (deps.state.fn(id)?.annotations ?? {}),
  )
  const to = own ? earlier[0]?.number : input.to
  const usual = own || to !== undefined ? undefined : findTarget(deps, app, earlier)
  // Undoing only a failed deploy is what `fnd deploy || fnd rollback` wants.
  const undoesFailure = failure?.hasChanged && usual?.release === earlier[0]
  if (failure && !undoesFailure && !input.alone && !input.deploy && to === undefined)
    return { target: undefined, subject: failure.deploy, next: usual && subject?.number }
  const target = to === undefined ? usual : namedTarget(deps, app, releases, to)
  if (target === undefined || subject === undefined) throw nothingEarlier(app, releases, subject)
  if (input.deploy !== undefined && input.deploy !== subject.number)
    throw impossible(
      `the next deploy of ${app.name} to undo is ${subject.number}, not ${input.deploy}`,
    )
  if (target.plan.commands.length > batchMax)
    throw impossible(`a rollback can make at most ${batchMax} changes; deploy the earlier files`)
  const { number, previous } = target.release
  if (target === usual && !target.plan.changes.some(hasEffect)) throw onlyKept(app, target)
  const serving = releases.find(hasServed)?.number ?? 0
  if (target === usual && !failed && number < serving && hasFailed(deps.state, releases[0]))
    throw stillServing(app, serving, number)
  return { target, subject, next: previous === undefined ? undefined : number }
}

/** The first of these releases that differs from the app, and takes no service forward. */
function findTarget(deps: Deps, app: App, releases: readonly Release[]): Target | undefined {
  const { state } = deps
  for (const release of releases) {
    const content = state.releaseContent(app, release.number)
    const goesForward = content.fns.some(({ fn, version }) => {
      const now = state.fn(fn.id)
      return now !== undefined && version > state.currentVersion(now).number
    })
    if (goesForward || content.fns.length === 0) continue
    const plan = new RollbackPlan(deps, app, release.number, content)
    if (plan.changes.some(hasEffect) || plan.keptSettings.length > 0) return { release, plan }
  }
  return undefined
}

/** An update without details concerns only markers, such as those that a newer client adds. */
function hasEffect({ action, details }: ProjectChange): boolean {
  return action === 'update' ? details.length > 0 : action !== 'keep'
}

function namedTarget(deps: Deps, app: App, releases: readonly Release[], to: number): Target {
  const release = releases.find(one => one.number === to && one.kind !== 'record')
  if (release === undefined)
    throw impossible(
      `${app.name} has no release ${to} to go back to; ` +
        `list the kept ones with: fnd versions ${shellWord(`${app.name}/`)}`,
    )
  return { release, plan: new RollbackPlan(deps, app, to, deps.state.releaseContent(app, to)) }
}

/** Repeating `--to` begins the failed rollouts of the first try again. */
function retriesOf({ state, clock }: Deps, app: App, { to }: RollbackInput): ObjectCommand[] {
  if (to === undefined) return []
  return state
    .fns({ appId: app.id }, everyRow)
    .filter(({ id }) => state.rollout(id)?.failure)
    .map(({ id }) => ({ type: 'fn.update', id, atMs: clock.nowMs(), patch: { config: {} } }))
}

/** Whether the newest release waits for a function whose rollout has failed. */
export function hasFailed(state: Reads, newest: Release | undefined): boolean {
  return newest?.waitsFor.some(id => state.rollout(id)?.failure) ?? false
}

/** After a failed rollback, the user may mean to give it up, or to go further back. */
function stillServing(app: App, serving: number, earlier: number): FndError {
  const command = `fnd rollback ${shellWord(`${app.name}/`)} --to`
  return impossible(
    `the last rollback of ${app.name} has failed, and release ${serving} still serves; ` +
      `to keep that: ${command} ${serving}; to go further back: ${command} ${earlier}`,
  )
}

/** Going further back would undo a good deploy, and keep the change that the user may mean. */
function onlyKept(app: App, { release, plan }: Target): FndError {
  const command = `fnd rollback ${shellWord(`${app.name}/`)} --to ${release.previous}`
  const further = release.previous === undefined ? '' : `; to go further back: ${command}`
  return impossible(
    `${app.name} differs from release ${release.number} only in what you must change by hand ` +
      `(${plan.keptSettings.join('; ')}), so nothing was changed${further}`,
  )
}

function nothingEarlier(
  app: App,
  releases: readonly Release[],
  subject?: { number: number },
): FndError {
  const name = shellWord(app.name)
  if (subject === undefined) return impossible(`${app.name} has no release to go back to`)
  if (releases.length > 1)
    return impossible(
      `${app.name} has no earlier release that has served and differs from what it runs; ` +
        `choose one from fnd versions ${shellWord(`${app.name}/`)}, and name it with --to`,
    )
  return impossible(
    `${app.name} ${nothingBeforeText} deploy ${subject.number}; to take it offline: fnd stop ${name}`,
  )
}
