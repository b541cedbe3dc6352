/**
 * Stores the wanted files for jobs and rollbacks, and lets requests wait for them. The home of each
 * volume applies them, and restarts services (`src/volumes/sync/reconciler.ts`).
 */

import { FndError } from '../../base/errors.ts'
import type { ClusterParts } from '../../cluster/parts.ts'
import type { ReadBarrier } from '../../cluster/read-consistency.ts'
import { type DeployMark, isSameDeploy } from '../../model/deploys/mark.ts'
import type { Rollout } from '../../model/deploys/rollout.ts'
import { runsOnce } from '../../model/images/service.ts'
import {
  areSame,
  fileSourcesOf,
  filesAfterChange,
  filesAfterFailure,
  includesAll,
  type RestartRequest,
  restartRequestOf,
  type WantedFiles,
  withRestart,
} from '../../model/named-volumes/wanted-files.ts'
import type { Fn } from '../../model/objects.ts'
import { isStopped } from '../../model/services/stopped.ts'
import { volumeSettings } from '../../model/volumes/volume-settings.ts'
import { notice } from '../../model/warnings/notices.ts'
import type { ReleasePlan } from '../../processes/types.ts'
import type { ObjectCommand } from '../../store/state/commands.ts'
import type { DeployLock } from '../../store/state/kinds/deploy-locks.ts'
import { asVersion } from '../../store/state/kinds/versions/versions.ts'
import type { LazyVolumes } from '../../volumes/lazy-volumes.ts'
import type { AwaitedFiles } from '../../volumes/sync/waiter.ts'
import type { ProjectInput } from '../../wire/deploys.ts'
import type { AdminRequest } from '../access/admin-request.ts'
import { describeCommand } from '../access/summary.ts'
import { planFiles, planVolumes } from '../projects/volumes.ts'

type Cluster = Pick<ClusterParts, 'store' | 'state' | 'clock'> & {
  readonly readBarrier: ReadBarrier
}

export interface WantedFilesDeps {
  readonly wantedFiles: WantedFilesControl
}

/** The asynchronous methods reject with `FndError`. */
export class WantedFilesControl {
  readonly #cluster: Cluster
  readonly #volumes: Pick<LazyVolumes, 'waitForFiles'>

  constructor(cluster: Cluster, volumes: Pick<LazyVolumes, 'waitForFiles'>) {
    this.#cluster = cluster
    this.#volumes = volumes
  }

  /** The step with which a rollback goes back to these files. */
  planRollback(appId: string, former: WantedFiles): ObjectCommand[] {
    if (former.length + this.#cluster.state.wantedFiles(appId).length === 0) return []
    const sources = withRestart(former, { id: crypto.randomUUID() })
    return [{ type: 'files.set', appId, sources }]
  }

  /** Like `planRollback`, for one service and those that share its files. */
  planSwitch(fn: Fn, number: number): ObjectCommand[] {
    const { state } = this.#cluster
    const version = state.versions(fn).find(one => one.number === number)
    const next = version && asVersion(fn, version)
    const volumes = next ? fileSourcesOf(next).map(({ volume }) => volume) : []
    if (volumes.length === 0) return []
    const rollout = state.rollout(fn.id)
    const before = rollout?.failure ? { ...fn, annotations: rollout.previous.annotations } : fn
    const wanted = filesAfterChange(state.wantedFiles(fn.appId), before, next)
    const services = wanted.filter(one => volumes.includes(one.volume)).map(one => one.service)
    const sources = withRestart(wanted, { id: crypto.randomUUID(), services })
    return [{ type: 'files.set', appId: fn.appId, sources }]
  }

  /** Gives the folders that these jobs mount the files of the deploy in `input`. */
  async storeForJobs(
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
   * Stores the former files again when a deploy ends with these jobs or release commands. Returns
   * undefined if no files go back. `lockId` is undefined if the server holds the lock.
   */
  async takeBack(
    { app, fns }: ReleasePlan,
    lockId: string | undefined,
    mark?: DeployMark,
  ): Promise<RestartRequest | undefined> {
    const { state, readBarrier } = this.#cluster
    if (state.storedWantedFiles(app.id) === undefined) return undefined
    await readBarrier.linearize()
    // After `fnd abort`, the next deploy may have begun.
    if (lockId !== undefined && (state.deployLock(app.name)?.id ?? lockId) !== lockId)
      return undefined
    const stored = this.#fnsOf(app.id)
    const record = state
      .openDeploys(app)
      .find(one => (mark ? isSameDeploy(one, mark) : one.id === lockId))
    const former = record && state.filesBeforeDeploy(app.id, record)
    const jobs = fns.filter(runsOnce).map(({ name }) => name)
    const before = state.wantedFiles(app.id)
    const wanted = former ? filesAfterFailure(before, former, stored, jobs) : before
    if (areSame(wanted, before)) return undefined
    // A service that the deploy had yet to replace may have started with the new files meanwhile.
    const services = wanted.filter(one => !includesAll(before, [one])).map(one => one.service)
    const restart = { id: crypto.randomUUID(), services, onlyIfDifferent: true }
    const sources = withRestart(wanted, restart)
    // No lock is named, because the files must also go back after `fnd abort` has revoked it.
    const outcome = await state.propose({ type: 'files.set', appId: app.id, sources })
    if (!outcome.ok) throw new FndError(outcome.code)
    return wanted.length > 0 ? restart : undefined
  }

  /** The app and its functions, if the deploy with this lock has run a job and is incomplete. */
  findUnfinished({ app: name, id }: Pick<DeployLock, 'app' | 'id'>): ReleasePlan | undefined {
    const { state, store } = this.#cluster
    const app = store.routes.appByName(name)
    const last = app && state.openDeploys(app).find(one => one.id === id)
    if (app === undefined || !last?.isAttempt || !last.hasJobs) return undefined
    return state.filesBeforeDeploy(app.id, last) && { app, fns: this.#fnsOf(app.id) }
  }

  /**
   * For the services of a deploy's step that have no rollout, and so may run with other files. A
   * volume that is unavailable is left to the deploy's last check, which knows replica groups.
   */
  async waitForStep(adminRequest: AdminRequest, fns: readonly Fn[]): Promise<void> {
    const unchanged = fns.filter(fn => !runsOnce(fn) && this.#rolloutOf(fn) === undefined)
    const restart = { id: crypto.randomUUID(), services: unchanged.map(({ name }) => name) }
    await this.#wait(adminRequest, unchanged, restart).catch(explainAsStored)
  }

  /** For the step of `planRollback` or `planSwitch`, once it is stored. */
  async waitForRollback(adminRequest: AdminRequest, appId: string): Promise<void> {
    const restart = restartRequestOf(this.#cluster.state.wantedFiles(appId))
    const fns = this.#fnsOf(appId).filter(({ name }) => restart?.services?.includes(name) ?? true)
    await this.#waitForAll(adminRequest, fns, restart).catch(explainAsStored)
    // A restart that an earlier change has begun may fail on these files.
    const { rollouts } = adminRequest
    const isRestarting = (fn: Fn): boolean => {
      const rollout = this.#rolloutOf(fn)
      return rollout !== undefined && rollout.failure === undefined && !rollouts.isFollowing(fn.id)
    }
    await rollouts.followEarlier(this.#withWantedFiles(fns).filter(isRestarting))
  }

  /** For the result of `takeBack`. A release command leaves its own files even without one. */
  waitForFormer(
    adminRequest: AdminRequest,
    appId: string,
    restart?: RestartRequest,
  ): Promise<void> {
    return this.#waitForAll(adminRequest, this.#fnsOf(appId), restart)
  }

  async #waitForAll(
    adminRequest: AdminRequest,
    fns: readonly Fn[],
    restart: RestartRequest | undefined,
  ): Promise<void> {
    const [missed] = (await this.#wait(adminRequest, fns, restart)).filter(
      ({ fn }) => !isStopped(fn) && !runsOnce(fn),
    )
    if (missed !== undefined) throw new FndError('volume-unavailable', { detail: missed.reason })
  }

  /** Reports and follows the restarts. Returns the functions whose volume is unavailable. */
  async #wait(
    adminRequest: AdminRequest,
    all: readonly Fn[],
    restart: RestartRequest | undefined,
  ): Promise<AwaitedFiles['unavailable']> {
    const { state, clock } = this.#cluster
    const ids = this.#withWantedFiles(all).map(({ id }) => id)
    if (ids.length === 0) return []
    const { restarted, unavailable } = await this.#volumes.waitForFiles(ids, restart)
    for (const { id, appId, name } of restarted) {
      const path = `${state.app(appId)?.name}/${name}`
      const message = `${path} restarts, because its mounted files have changed`
      adminRequest.addNotice(notice('files-changed', message))
      const command = { type: 'fn.restart', id, atMs: clock.nowMs(), stopsFirst: false } as const
      await adminRequest.record(describeCommand(state, command), 'fn.restart')
    }
    adminRequest.rollouts.includeInCheck(restarted.map(({ id }) => id))
    await adminRequest.rollouts.followEarlier(restarted)
    return unavailable
  }

  #rolloutOf({ id }: Fn): Rollout | undefined {
    return this.#cluster.store.routes.fnById(id)?.rollout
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
    `The change is stored, but its mounted files are not applied yet: ${error.message}; ` +
    'fnd applies them by itself as soon as it can'
  throw new FndError(error.code, { message })
}
