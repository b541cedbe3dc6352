/** Saves the releases of one app, and drops its old ones. */

import { assert } from '../../../base/errors.ts'
import {
  type DeployMark,
  hasOtherFiles,
  isSameDeploy,
  mergeDetails,
} from '../../../model/deploys/mark.ts'
import type { Rollout } from '../../../model/deploys/rollout.ts'
import type { App, Fn } from '../../../model/objects.ts'
import {
  chainOf,
  lastServedOf,
  type OpenDeploy,
  type Release,
  type ReleasedFn,
} from '../../../model/releases/release.ts'
import type { Change } from '../applied.ts'
import { findFn } from '../kinds/fns.ts'
import { findRollout } from '../kinds/versions/rollouts.ts'
import { startSettingsOf } from '../kinds/versions/start-settings.ts'
import { findUntriedVersion } from '../kinds/versions/untried-versions.ts'
import { asVersion, contentOf, dropOldVersions } from '../kinds/versions/versions.ts'
import { type Tx, text } from '../rows.ts'
import { Draft, dropUnusedObjects, fnObjectOf, presentFnOf } from './objects.ts'
import {
  dropOldOpenDeploys,
  findNewestRelease,
  nextReleaseNumber,
  openDeploysOf,
  putOpenDeploy,
  putRelease,
  releasesOf,
  removeOpenDeploy,
} from './rows.ts'
import { dropUnusedSecrets } from './secrets.ts'

// These constants decide what applying a command does: a change needs a new command version.
const deploysKept = 10
const releasesKept = 100

type Fields = Omit<Release, 'number' | 'changed' | 'waitsFor'> & Partial<Pick<Release, 'changed'>>

/** Make one for each command. */
export class History {
  readonly draft: Draft
  readonly last: Release | undefined
  /** The changes of functions whose old versions have been dropped. */
  readonly changes: Change[] = []
  readonly #tx: Tx
  readonly #app: App

  constructor(tx: Tx, app: App) {
    this.#tx = tx
    this.#app = app
    this.draft = new Draft(tx, app.id, nextReleaseNumber(tx, app.id))
    this.last = findNewestRelease(tx, app.id)
  }

  /** Adds a command to its deploy, and returns that. */
  addToDeploy(mark: DeployMark, names: readonly string[]): OpenDeploy {
    const { id, atMs, author, commit } = mark
    const old = openDeploysOf(this.#tx, this.#app.name).find(one => isSameDeploy(one, mark))
    const deploy: OpenDeploy = {
      ...{ holdsRollback: true, beganMs: atMs - mark.ageMs, ...old, id, atMs, author, commit },
      number: old?.number || this.draft.number,
      previous: old?.number ? old.previous : lastServedOf(this.last),
      changed: [...new Set([...(old?.changed ?? []), ...names])].sort(),
      ...mergeDetails(old, mark),
    }
    putOpenDeploy(this.#tx, this.#app.name, deploy)
    if (old === undefined) dropOldOpenDeploys(this.#tx, this.#app.name, atMs)
    return deploy
  }

  saveDeploy(deploy: OpenDeploy): void {
    const { last } = this
    const { id, atMs, author, commit, snapshots, changed, files, profiles } = deploy
    assert(deploy.number <= this.draft.number, 'a deploy begins before its release is saved')
    // A program may complete its deploy in several requests, which one rollback undoes together.
    const isContinued = id !== '' && last?.id === id
    const own = deploy.number > 0 ? deploy.previous : lastServedOf(last)
    const previous = isContinued ? last.previous : own
    const fields = { id, atMs, author, commit, snapshots, changed, previous }
    removeOpenDeploy(this.#tx, this.#app.name, id)
    this.save(
      { kind: 'deploy', ...fields, ...(files && { files, profiles }) },
      changed.length > 0 || Boolean(snapshots?.length) || hasOtherFiles(deploy, last),
    )
    this.#tx.run("DELETE FROM wanted_files WHERE app_id = ? AND deploy_id <> ''", this.#app.id)
    this.settleDeploys(deploy.beganMs)
  }

  /** Undoing a failed deploy leads back to the newest release, and so saves none. */
  saveRollback({ atMs, author, files, profiles, undoesFrom = 1 }: DeployMark): void {
    const to = undoesFrom - 1
    const all = releasesOf(this.#tx, this.#app.id)
    const target = all.find(one => one.number === to)
    const isBack = chainOf(all).some(one => one === target)
    const previous = isBack ? target?.previous : lastServedOf(this.last)
    const fields = { atMs, author, commit: target?.commit, files, profiles, previous, to }
    if (to !== this.last?.number)
      this.save({ kind: 'rollback', ...fields, undoes: this.last?.number }, true)
    this.settleDeploys(Infinity, () => true)
  }

  /** Saves the draft if it differs from the newest release, or if `isForced`. */
  save(fields: Fields, isForced = false): void {
    const { draft, last } = this
    const tx = this.#tx
    const rollouts = this.#readRollouts()
    const failed = rollouts.filter(({ rollout }) => rollout.failure !== undefined)
    // A function whose rollout has failed earlier is saved as it serves.
    for (const { fn, rollout } of failed) draft.put(fnObjectOf(servingOf(tx, fn, rollout)))
    const changed = [...new Set([...draft.changedNames(), ...(fields.changed ?? [])])].sort()
    const hasFns = last !== undefined || tx.get('SELECT 1 FROM fns WHERE app_id = ?', draft.appId)
    const isSaved = hasFns && (changed.length > 0 || isForced)
    if (isSaved) {
      assert((fields.previous ?? 0) < draft.number, 'a release follows the one before it')
      assert(draft.versionOf(draft.appId) !== undefined, 'a release has its app')
      assert(draft.number > (last?.number ?? 0), 'a saved release is never replaced')
      const running = rollouts.filter(one => !failed.includes(one)).map(({ fn }) => fn.id)
      const untried = fields.kind === 'deploy' ? this.#findUntried(changed) : []
      const waitsFor = [...new Set([...running, ...untried])]
      const inherited = { files: last?.files, profiles: last?.profiles }
      const { number } = draft
      putRelease(tx, draft.appId, { ...inherited, ...fields, number, changed, waitsFor })
      this.settleDeploys(fields.id === undefined ? Infinity : 0)
    }
    const next = isSaved ? new Draft(tx, draft.appId, draft.number + 1) : draft
    for (const { fn } of failed) next.put(fnObjectOf(presentFnOf(tx, fn)))
    if (isSaved) this.#dropOldReleases(fields.previous)
  }

  /** Notes which of the functions that the newest release waits for have started. */
  noteStarts(): void {
    const { draft, last } = this
    const tx = this.#tx
    const hasStarted = (id: string): boolean =>
      draft.isSaved(id) &&
      !findRollout(tx, id) &&
      (last?.kind !== 'deploy' || findUntriedVersion(tx, id) !== draft.versionOf(id))
    if (last?.waitsFor.some(hasStarted))
      putRelease(tx, draft.appId, {
        ...last,
        waitsFor: last.waitsFor.filter(id => !hasStarted(id)),
      })
  }

  /**
   * Failed deploys no longer decide a rollback, but one that has the lock may yet undo itself. The
   * rollback for a failure after `sinceMs` may be waiting for the lock, and so stays held back.
   */
  settleDeploys(sinceMs = Infinity, isEnded = (id: string): boolean => !this.#holdsLock(id)): void {
    for (const one of openDeploysOf(this.#tx, this.#app.name)) {
      if (!one.holdsRollback && one.changed.length === 0) continue
      // A killed deploy leaves its lock behind, so having the lock is no reason to hold back.
      const holdsRollback = one.holdsRollback && one.atMs > sinceMs
      const changed = isEnded(one.id) ? [] : one.changed
      putOpenDeploy(this.#tx, this.#app.name, { ...one, changed, holdsRollback })
    }
  }

  #holdsLock(id: string): boolean {
    return this.#tx.get('SELECT id FROM deploy_locks WHERE app = ?', this.#app.name)?.id === id
  }

  #readRollouts(): { fn: Fn; rollout: Rollout }[] {
    // There are few rollouts, whereas an app may have thousands of functions.
    const sql = `SELECT fn_id FROM rollouts CROSS JOIN fns ON fns.id = fn_id WHERE app_id = ?
      ORDER BY fn_id`
    return this.#tx.all(sql, this.#app.id).flatMap(row => {
      const id = text(row, 'fn_id')
      const [fn, rollout] = [findFn(this.#tx, id), findRollout(this.#tx, id)]
      return fn && rollout ? { fn, rollout } : []
    })
  }

  /** A deploy that only gives stopped services new versions has not served until they start. */
  #findUntried(names: readonly string[]): string[] {
    const sql = `SELECT id FROM fns JOIN untried_versions ON fn_id = id WHERE app_id = ? AND name = ?`
    const ids = names.flatMap(name => this.#tx.get(sql, this.#app.id, name)?.id ?? []).map(String)
    const isUntried = (id: string): boolean =>
      this.draft.hasNewVersion(id) && findUntriedVersion(this.#tx, id) === this.draft.versionOf(id)
    return ids.length === names.length && ids.every(isUntried) ? ids : []
  }

  #dropOldReleases(previous = -1): void {
    const tx = this.#tx
    const { appId, number } = this.draft
    const ofDeploys = `SELECT number FROM releases WHERE app_id = ? AND kind = 'deploy'
      ORDER BY number DESC LIMIT 1 OFFSET ?`
    const firstDeploy = Number(tx.get(ofDeploys, appId, deploysKept - 1)?.number ?? 0)
    const firstKept = Math.max(firstDeploy, number - releasesKept + 1)
    const sql = `DELETE FROM releases WHERE app_id = ? AND number < ? AND number <> ?
      AND (kind <> 'deploy' OR number < ?)`
    tx.run(sql, appId, firstKept, previous, firstDeploy)
    const oldest = 'SELECT min(number) FROM releases WHERE app_id = ?1'
    tx.run(`DELETE FROM secret_changes WHERE app_id = ?1 AND number < (${oldest})`, appId)
    for (const id of dropUnusedObjects(tx, appId, firstKept)) {
      const fn = findFn(tx, id)
      if (fn === undefined) dropUnusedSecrets(tx, id)
      else if (dropOldVersions(tx, fn)) this.changes.push({ kind: 'fn', id, row: fn })
    }
  }
}

function servingOf(tx: Tx, fn: Fn, { previous }: Rollout): ReleasedFn {
  const content = contentOf({ ...fn, ...previous })
  return {
    fn: asVersion(fn, { content, startSettings: startSettingsOf(previous) }),
    version: previous.version ?? presentFnOf(tx, fn).version,
  }
}
