/** Keeps each app's draft in step with its rows, and decides which commands save a release. */

import type { App } from '../../../model/objects.ts'
import { lastServedOf, releasesSince } from '../../../model/releases/release.ts'
import type { Change } from '../applied.ts'
import { type Command, stepsIn } from '../commands.ts'
import { restoringSetting } from '../deploys/recorder.ts'
import { findApp } from '../kinds/apps.ts'
import { findFn } from '../kinds/fns.ts'
import { findTrigger } from '../kinds/triggers.ts'
import { findWantedFiles } from '../kinds/wanted-files.ts'
import { clusterVersionOf, type Tx } from '../rows.ts'
import { History } from './history.ts'
import {
  appObjectOf,
  Draft,
  filesObjectOf,
  fnObjectOf,
  presentContentOf,
  presentFnOf,
  triggerObjectOf,
} from './objects.ts'
import { openDeploysOf } from './rows.ts'
import { noteSecretsByHand, prepareRemovedSecrets } from './secrets.ts'

const trackedTypes = /^(?:batch|(?:app|fn|trigger|secrets|files|rollout|service|version)\..*)$/
const summaryLengthMax = 200

/** Call it before the command, and what it returns when all of the command's changes are stored. */
export function prepareReleases(
  tx: Tx,
  command: Command,
): ((changes: readonly Change[]) => Change[]) | undefined {
  const isTracked = trackedTypes.test(command.type) || command.deploy !== undefined
  if (!isTracked || clusterVersionOf(tx) < releasesSince) return undefined
  const steps = stepsIn(command)
  const keepSecrets = steps.flatMap(step =>
    step.type === 'fn.delete' ? (prepareRemovedSecrets(tx, step.id) ?? []) : [],
  )
  const wasRestoring = command.type === 'app.update' && isRestoring(findApp(tx, command.id))
  return changes => {
    const byApp = Map.groupBy(changes, change => appIdOf(tx, change))
    return [...new Set([...byApp.keys(), ...namedAppIds(tx, command)])].flatMap(appId => {
      const app = findApp(tx, appId)
      if (app === undefined) return []
      const history = new History(tx, app)
      addFormerFiles(tx, history, command)
      const synced = syncDraft(tx, app, history.draft, byApp.get(appId) ?? [])
      for (const keep of keepSecrets) keep()
      history.noteStarts()
      if (wasRestoring && !isRestoring(app))
        history.save({ kind: 'restore', ...originOf(command) }, true)
      else applyToHistory(tx, app, history, command, synced)
      return history.changes
    })
  }
}

interface Synced {
  /** The names of the functions that the command has changed. `''` stands for the app. */
  readonly names: readonly string[]
  readonly hasNewVersion: boolean
}

function applyToHistory(
  tx: Tx,
  app: App,
  history: History,
  command: Command,
  synced: Synced,
): void {
  const { deploy: mark, lockId, audit } = command
  const steps = stepsIn(command)
  // A rollback hands such secrets on to a renamed function, where they count as set by hand too.
  const isByHand = mark === undefined || mark.undoes !== undefined
  for (const step of isByHand ? steps : [])
    if (
      (step.type === 'secrets.update' && !step.origin) ||
      (step.type === 'secrets.prepare' && !mark)
    )
      noteSecretsByHand(tx, step, history.draft.number - 1)
  if (mark?.undoes !== undefined) return history.saveRollback(mark)
  if (mark !== undefined) {
    // A canary changes no object of the draft.
    const canaries = steps.flatMap(step =>
      step.type === 'fn.deploy' && (step.percent ?? 100) < 100
        ? (findFn(tx, step.id)?.name ?? [])
        : [],
    )
    const deploy = history.addToDeploy(mark, [...synced.names, ...canaries])
    if (mark.isComplete && !deploy.isReported) history.saveDeploy(deploy)
    return
  }
  // New secrets may repair what a failed deploy has stored, which then serves.
  const isChanged = synced.names.length > 0 || command.type === 'secrets.update'
  const isOfDeploy =
    lockId !== undefined && openDeploysOf(tx, app.name).some(one => one.id === lockId)
  if (!isChanged || isOfDeploy || isRestoring(app)) return
  // Fn's tools deploy by an update of the image.
  const isDeploy = synced.hasNewVersion && !steps.some(({ type }) => type === 'fn.traffic')
  history.save({
    kind: isDeploy ? 'deploy' : 'change',
    ...originOf(command),
    commit: isDeploy ? audit?.commit : history.last?.commit,
    summary: isDeploy ? undefined : audit?.summary.slice(0, summaryLengthMax).toWellFormed(),
    previous: lastServedOf(history.last),
  })
}

/** An app of 0.8.0 has no stored files until a deploy changes them, which saves the former. */
function addFormerFiles(tx: Tx, { draft, last }: History, { deploy }: Command): void {
  const former = deploy?.id ? findWantedFiles(tx, draft.appId, deploy.id) : undefined
  if (former === undefined || last === undefined) return
  const object = filesObjectOf(draft.appId, former)
  if (draft.versionOf(object.id) === undefined) new Draft(tx, draft.appId, last.number).put(object)
}

function syncDraft(tx: Tx, app: App, draft: Draft, changes: readonly Change[]): Synced {
  // The app is new, or `fnd recover` has dropped its damaged history.
  if (draft.versionOf(app.id) === undefined) {
    draft.replace(presentContentOf(tx, app))
    return { names: draft.changedNames(), hasNewVersion: false }
  }
  const names = new Set<string>()
  let hasNewVersion = false
  for (const [id, kind] of new Map(changes.map(one => [String(one.id), one.kind]))) {
    const fn = kind === 'fn' ? findFn(tx, id) : undefined
    const trigger = kind === 'trigger' ? findTrigger(tx, id) : undefined
    const object =
      (kind === 'app' ? appObjectOf(app) : fn && fnObjectOf(presentFnOf(tx, fn))) ??
      (trigger && triggerObjectOf(trigger, findFn(tx, trigger.fnId)?.name))
    hasNewVersion ||= (object?.version ?? 0) > (draft.versionOf(id) ?? Infinity)
    const name = object ? draft.put(object) && object.name : draft.remove(id)
    if (typeof name === 'string') names.add(name)
  }
  draft.put(filesObjectOf(app.id, findWantedFiles(tx, app.id, '')))
  return { names: [...names], hasNewVersion }
}

/** `''` for a change of something that no release has. */
function appIdOf(tx: Tx, change: Change): string {
  if (change.kind === 'app') return change.id
  if (change.kind !== 'fn' && change.kind !== 'trigger') return ''
  const sql = 'SELECT app_id FROM release_objects WHERE id = ?'
  return change.row?.appId ?? String(tx.get(sql, change.id)?.app_id ?? '')
}

/** The apps that the command concerns, even if it changes none of their objects. */
function namedAppIds(tx: Tx, command: Command): string[] {
  const { deploy: mark } = command
  const marked = mark && tx.get('SELECT id FROM apps WHERE name = ?', mark.appName)?.id
  const ofSteps = stepsIn(command).map(step => {
    if (step.type === 'files.set') return step.appId
    if (step.type === 'fn.restart') return findFn(tx, step.id)?.appId
    return 'fnId' in step ? findFn(tx, String(step.fnId))?.appId : undefined
  })
  return [marked, ...ofSteps].filter(id => typeof id === 'string')
}

function originOf(command: Command): { atMs: number; author: string } {
  const { audit } = command
  const [step] = stepsIn(command)
  const atMs = audit?.atMs ?? (step && 'atMs' in step ? Number(step.atMs) : 0)
  return { atMs, author: audit?.actor ?? '' }
}

function isRestoring(app: App | undefined): boolean {
  return app?.annotations[restoringSetting] === 'true'
}
