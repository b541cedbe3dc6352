/** What deploys, jobs and rollbacks do about the project's files in synced volumes. */

import { FndError } from '../../base/errors.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { combineChanges } from '../../model/deploys/combine.ts'
import { type DeployMark, type DeployRecord, findOwnRecord } from '../../model/deploys/record.ts'
import { served } from '../../model/deploys/rollout.ts'
import { runsOnce } from '../../model/images/service.ts'
import {
  areSame,
  fileSourcesOf,
  filesAfterChange,
  filesAfterFailure,
  filesAfterRollback,
  includesAll,
  type WantedFiles,
} from '../../model/named-volumes/wanted-files.ts'
import type { App, Fn } from '../../model/objects.ts'
import { volumeSettings } from '../../model/volumes/volume-settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { ReleasePlan } from '../../processes/types.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import type { DeployLock } from '../../store/state/kinds/deploy-locks.ts'
import type { LazyVolumes } from '../../volumes/lazy-volumes.ts'
import type { ProjectInput } from '../../wire/deploys.ts'
import type { AdminRequest } from '../access/admin-request.ts'
import type { RollbackPlan } from '../deploy-records/rollback-plan.ts'
import { planFiles, planVolumes } from '../projects/volumes.ts'

type Cluster = Pick<ClusterParts, 'store' | 'state' | 'clock'> & {
  readonly readBarrier: ReadBarrier
}

/** The author of the restarts. It is an `AdminRequest`, except after a crash. */
export type Author = Pick<AdminRequest, 'restart' | 'addNotice'> & {
  readonly deployMark?: DeployMark | undefined
}

export interface WantedFilesDeps {
  readonly wantedFiles: WantedFilesControl
}

/** The methods do nothing while a node is too old for wanted files, and reject with `FndError`. */
export class WantedFilesControl {
  readonly #cluster: Cluster
  readonly #volumes: Pick<LazyVolumes, 'refreshFiles'>

  constructor(cluster: Cluster, volumes: Pick<LazyVolumes, 'refreshFiles'>) {
    this.#cluster = cluster
    this.#volumes = volumes
  }

  /** For a stored step of a deploy: brings its services up to date that have no rollout. */
  afterDeploy(adminRequest: AdminRequest, fns: readonly Fn[]): Promise<void> {
    const isLeftOut = (fn: Fn): boolean =>
      !runsOnce(fn) && !this.#hasRollout(fn.id) && fileSourcesOf(fn).length > 0
    return this.#update(adminRequest, fns.filter(isLeftOut), isLeftOut).catch(explainAsStored)
  }

  /**
   * Adds the step that sets the files back to before these deploys, which are given newest first.
   * Without saved files, as for a record of 0.8.0, the files follow the services that go back.
   */
  completeRollback(
    app: App,
    undone: readonly DeployRecord[],
    { commands, keptSwitches }: Pick<RollbackPlan, 'commands' | 'keptSwitches'>,
  ): readonly ObjectCommand[] {
    const { state } = this.#cluster
    const appId = app.id
    const saved = undone.map(record => state.filesBeforeDeploy(appId, record))
    const at = saved.findLastIndex(Boolean)
    const former = saved[at]
    if (former === undefined) return commands
    const reverted = undone.flatMap(one => one.changed).filter(one => !keptSwitches.includes(one))
    const switched = this.#fnsOf(appId)
      .filter(fn => !runsOnce(fn) && !reverted.includes(fn.name))
      .filter(fn => state.currentVersion(fn).number !== undone[at]?.versions[fn.name])
    const changes = undone.map(({ number }) => state.deployChanges(appId, number))
    const versionAtSave = (name: string): number | undefined =>
      changes[at]?.fns.find(one => one.before?.fn.name === name)?.before?.version ??
      undone[at]?.versions[name]
    // A service may go back to a version that it was switched to between two of these deploys.
    const switchedBetween = combineChanges(changes)
      .fns.flatMap(({ before }) => before ?? [])
      .filter(({ fn, version }) => version !== versionAtSave(fn.name))
      .map(recorded => served({ app, ...recorded }).fn)
    const sources = switchedBetween.reduce<WantedFiles>(
      (files, fn) => filesAfterChange(files, undefined, fn),
      filesAfterRollback(state.wantedFiles(appId), former, switched),
    )
    return [...commands, { type: 'files.set', appId, sources }]
  }

  /** For the rollback of an app. */
  afterRollback(adminRequest: AdminRequest, appId: string): Promise<void> {
    return this.#updateAll(adminRequest, this.#fnsOf(appId)).catch(explainAsStored)
  }

  /** For one service that has switched to another version: updates those that share its files. */
  afterSwitch(adminRequest: AdminRequest, fn: Fn): Promise<void> {
    const volumes = fileSourcesOf(fn).map(({ volume }) => volume)
    const isSharer = (other: Fn): boolean =>
      other.id !== fn.id &&
      !runsOnce(other) &&
      fileSourcesOf(other).some(({ volume }) => volumes.includes(volume))
    const sharers = this.#fnsOf(fn.appId).filter(isSharer)
    return this.#updateAll(adminRequest, sharers).catch(explainAsStored)
  }

  /** Gives the folders that these jobs mount the files of the deploy in `input`. */
  async beforeJobs(
    adminRequest: AdminRequest,
    { app, fns: present }: ReleasePlan,
    input: ProjectInput,
  ): Promise<void> {
    if (present.every(fn => fileSourcesOf(fn).length === 0)) return
    const { state } = this.#cluster
    const stored = this.#fnsOf(app.id)
    const others = planVolumes(state, { ...input, functions: [] }, stored).others.filter(
      ({ name }) => !present.some(fn => fn.name === name),
    )
    const staying = stored.map(({ name }) => name)
    for (const command of planFiles(state, app.id, { present, others, staying })) {
      const outcome = await adminRequest.propose(command)
      if (!outcome.ok) throw new FndError(outcome.code)
    }
  }

  /**
   * Puts the former files back when a deploy ends with these jobs or release commands. Returns
   * whether the wanted files have changed. `lockId` is undefined if the server holds the lock.
   */
  async putBack(
    author: Author,
    { app, fns }: ReleasePlan,
    lockId: string | undefined,
  ): Promise<boolean> {
    const { state, readBarrier } = this.#cluster
    if (state.storedWantedFiles(app.id) === undefined) return false
    await readBarrier.linearize()
    // After `fnd abort`, the next deploy may have begun.
    if (lockId !== undefined && (state.deployLock(app.name)?.id ?? lockId) !== lockId) return false
    const stored = this.#fnsOf(app.id)
    const records = state.deployRecords(app.id)
    const record = author.deployMark
      ? findOwnRecord(records, author.deployMark)
      : records.find(({ id }) => id === lockId)
    const former = record && state.filesBeforeDeploy(app.id, record)
    const jobs = fns.filter(runsOnce).map(({ name }) => name)
    const before = state.wantedFiles(app.id)
    const wanted = former ? filesAfterFailure(before, former, stored, jobs) : before
    await this.#set(app.id, wanted)
    // A service that the deploy had yet to replace may have started with the new files meanwhile.
    const wasNext = (fn: Fn): boolean =>
      includesAll(wanted, fileSourcesOf(fn)) && !includesAll(before, fileSourcesOf(fn))
    const mayRestart = (fn: Fn, differs: boolean): boolean =>
      differs && wasNext(fn) && !this.#hasRollout(fn.id)
    await this.#update(author, stored, mayRestart)
    return wanted.length > 0 && !includesAll(wanted, before)
  }

  /** The app and its functions, if the deploy with this lock has run a job and is incomplete. */
  findUnfinished({ app: name, id }: Pick<DeployLock, 'app' | 'id'>): ReleasePlan | undefined {
    const { state, store } = this.#cluster
    const app = store.routes.appByName(name)
    const [last] = app ? state.deployRecords(app.id) : []
    if (app === undefined || last?.id !== id || !last.isAttempt || !last.hasJobs) return undefined
    return state.filesBeforeDeploy(app.id, last) && { app, fns: this.#fnsOf(app.id) }
  }

  /** No lock is named, because the files must also go back after `fnd abort` has revoked it. */
  async #set(appId: string, sources: WantedFiles): Promise<void> {
    const { state } = this.#cluster
    if (areSame(sources, state.wantedFiles(appId))) return
    const outcome = await state.propose({ type: 'files.set', appId, sources })
    if (!outcome.ok) throw new FndError(outcome.code)
  }

  /**
   * Like `#update`, but includes the services that an earlier change is still restarting. Their new
   * instances may already have read the files from before this request.
   */
  async #updateAll(adminRequest: AdminRequest, fns: readonly Fn[]): Promise<void> {
    const { rollouts } = adminRequest
    const isInEarlierRollout = ({ id }: Fn): boolean => {
      const rollout = this.#cluster.store.routes.fnById(id)?.rollout
      return rollout !== undefined && rollout.failure === undefined && !rollouts.isFollowing(id)
    }
    // A restart would begin a failed rollout again.
    await this.#update(adminRequest, fns, fn => !this.#hasRollout(fn.id) || isInEarlierRollout(fn))
    await rollouts.followEarlier(this.#withWantedFiles(fns).filter(isInEarlierRollout))
  }

  /** Applies the wanted files, and restarts those of `fns` whose files have changed as they ran. */
  async #update(
    author: Author,
    fns: readonly Fn[],
    mayRestart: (fn: Fn, differs: boolean) => boolean,
  ): Promise<void> {
    const changed = await this.#volumes.refreshFiles(this.#withWantedFiles(fns).map(({ id }) => id))
    const outdated = fns
      .filter(fn => changed.some(one => one.fnId === fn.id && mayRestart(fn, one.differs)))
      .filter(fn => !runsOnce(fn))
    if (outdated.length === 0) return
    await author.restart(outdated, this.#cluster.clock.nowMs())
    for (const { appId, name } of outdated) {
      const path = `${this.#cluster.state.app(appId)?.name}/${name}`
      const message = `${path} restarts, because its mounted files have changed`
      author.addNotice(notice('files-changed', message))
    }
  }

  #hasRollout(fnId: string): boolean {
    return this.#cluster.store.routes.fnById(fnId)?.rollout !== undefined
  }

  #fnsOf(appId: string): Fn[] {
    return this.#cluster.store.routes.fnsOfApp(appId).map(({ fn }) => fn)
  }

  /** Leaves out the functions that mount no volume for which their app has stored wanted files. */
  #withWantedFiles(fns: readonly Fn[]): Fn[] {
    const wanted = this.#cluster.state.storedWantedFiles(fns[0]?.appId ?? '') ?? []
    return fns.filter(({ annotations }) =>
      volumeSettings(annotations).mounts.some(({ name }) =>
        wanted.some(one => one.volume === name),
      ),
    )
  }
}

/** The user must not repeat a rollback that is stored, because that would go further back. */
function explainAsStored(error: unknown): never {
  if (!(error instanceof FndError)) throw error
  const message =
    `The change is stored, but its mounted files are not applied: ${error.message}; ` +
    'when that is repaired, fnd restart applies them'
  throw new FndError(error.code, { message })
}
