/** The operator's commands. Any node takes them, and has the leader do the long work. */
import { randomUUID } from 'node:crypto'
import { FndError, ignoreOperational } from '../base/errors.ts'
import type { Logger } from '../base/log.ts'
import { backgroundClock } from '../base/time/clock.ts'
import { sleep, withTimeout } from '../base/time/wait.ts'
import type { BucketAddress, OffsiteSecrets } from '../model/offsite.ts'
import {
  emptyReport,
  type OffsiteReport,
  offsiteSecretsOwner,
  replacementOf,
} from '../model/offsite.ts'
import type { Command } from '../store/state/commands.ts'
import type { WireOffsite, WireOffsiteProgress } from '../wire/operations/offsite.ts'
import { type BucketTraits, claimPrefix, findOwner, probeBucket } from './bucket/ownership.ts'
import { type Owner, Repository } from './bucket/repository.ts'
import { S3Bucket } from './bucket/s3.ts'
import type { QueueHold } from './hold.ts'
import type { OffsiteCluster } from './job.ts'
import {
  type JobRequest,
  type JobResult,
  type JobState,
  jobMethod,
  type Progress,
  progressMethod,
} from './methods.ts'
import { OffsiteRunner } from './runner.ts'

export interface OffsiteRequest {
  readonly address: BucketAddress
  readonly secrets: OffsiteSecrets
  readonly everyMs: number
  readonly takesOver: boolean
}

export interface Claim extends BucketTraits {
  readonly command: Command
}

/** The methods reject with `FndError`. */
export interface OffsiteService {
  describe(): Promise<WireOffsite>
  /** Tests the bucket, makes this cluster its owner, and returns the command that enables it. */
  claim(request: OffsiteRequest): Promise<Claim>
  /** Runs a job on the leader, and again if the leader changes. */
  follow(
    kind: JobRequest['kind'],
    onProgress: (progress: WireOffsiteProgress) => void,
  ): Promise<WireOffsite>
}

const pollMs = 500
const leaderlessMsMax = 30_000
const resultKeptMs = 60_000

export class Service implements OffsiteService {
  readonly runner: OffsiteRunner
  readonly #cluster: OffsiteCluster
  readonly #isStopping: () => boolean
  readonly #jobs = new Map<string, Promise<JobResult>>()

  constructor(cluster: OffsiteCluster, hold: QueueHold, log: Logger, isStopping: () => boolean) {
    this.#cluster = cluster
    this.#isStopping = isStopping
    this.runner = new OffsiteRunner(cluster, hold, log, isStopping)
  }

  async claim({ address, secrets, everyMs, takesOver }: OffsiteRequest): Promise<Claim> {
    const { store, state, clock } = this.#cluster
    const { clusterId } = store.identity
    // A cluster that cannot store the settings must not take the prefix from another.
    const repository = new Repository(new S3Bucket({ ...address, ...secrets }), secrets.key)
    const owner = await findOwner(repository)
    const { settings, report } = state.offsite() ?? {}
    const originId = settings?.clusterId ?? clusterId
    const isSuccessor = owner?.clusterId === originId && !state.isQueuePaused()
    if (owner !== undefined && owner.clusterId !== clusterId && !isSuccessor && !takesOver)
      throw refusalOf(address.url, owner, clusterId)
    const traits = await probeBucket(repository)
    const { restored } = report ?? {}
    const originIndex = restored && restored.setMs === settings?.setMs ? restored.index : -1
    const nowMs = Math.floor(clock.nowMs())
    await claimPrefix(repository, owner, { clusterId, originId, originIndex, nowMs })
    const command: Command = {
      type: 'offsite.enable',
      sealed: this.#cluster.secrets.seal(JSON.stringify(secrets), offsiteSecretsOwner),
      settings: { ...address, everyMs, clusterId, setMs: nowMs },
    }
    return { ...traits, command }
  }

  async describe(): Promise<WireOffsite> {
    const { state, peers } = this.#cluster
    const report = state.offsite()?.report
    if (report === undefined) return this.#wireOf(emptyReport)
    const { responses } = await progressMethod.gather(peers, undefined)
    const elsewhere = responses.find(({ value }) => value.progress)?.value.progress
    return this.#wireOf(report, this.runner.progress ?? elsewhere)
  }

  async follow(
    kind: JobRequest['kind'],
    onProgress: (progress: Progress) => void,
  ): Promise<WireOffsite> {
    const { clock } = this.#cluster
    let id = randomUUID()
    let heardMs = clock.monotonicMs()
    while (!this.#isStopping() && clock.monotonicMs() - heardMs < leaderlessMsMax) {
      const { progress, result } = (await this.#askLeader({ id, kind })) ?? {}
      if (result?.report) return this.#wireOf(result.report)
      if (result?.failure) throw new FndError('offsite-failed', { message: result.failure })
      if (result) id = randomUUID()
      if (progress) {
        heardMs = clock.monotonicMs()
        onProgress(progress)
      } else await sleep(clock, pollMs)
    }
    const reason = this.#isStopping() ? 'the node is stopping' : 'the cluster has no leader'
    throw new FndError('offsite-failed', { message: `${reason}; see fnd status, and try again` })
  }

  async poll({ id, kind }: JobRequest): Promise<JobState> {
    let job = this.#jobs.get(id)
    if (job === undefined) {
      job = this.runner.run(kind)
      this.#jobs.set(id, job)
      void job.then(() => backgroundClock.after(resultKeptMs, () => this.#jobs.delete(id)))
    }
    const result = await withTimeout(this.#cluster.clock, job, pollMs)
    const { progress } = this.runner
    return result ? { result } : { ...(progress && { progress }) }
  }

  async #askLeader(request: JobRequest): Promise<JobState | undefined> {
    const { store, nodeId, peers } = this.#cluster
    const { lead } = store.member
    if (lead === nodeId) return this.poll(request)
    return lead === 0 ? undefined : jobMethod.call(peers, lead, request).catch(ignoreOperational)
  }

  #wireOf(report: OffsiteReport, progress?: Progress): WireOffsite {
    const { state, store } = this.#cluster
    const row = state.offsite()
    const settings = row?.settings
    const replaced = row && replacementOf(row)
    return {
      is_enabled: settings !== undefined,
      is_suspended: settings !== undefined && settings.clusterId !== store.identity.clusterId,
      url: settings?.url ?? null,
      endpoint: settings?.endpoint || null,
      every_s: (settings?.everyMs ?? 0) / 1000,
      saved_at: report.savedMs === 0 ? null : new Date(report.savedMs).toISOString(),
      failure: report.failure || null,
      gaps: report.gaps,
      damaged: report.damaged,
      stored_bytes: report.storedBytes,
      locked_points: report.lockedPoints ?? 0,
      verified_at: report.verified ? new Date(report.verified.atMs).toISOString() : null,
      replaced_at: replaced ? new Date(replaced.atMs).toISOString() : null,
      progress: progress ?? null,
      points: report.points.toReversed().map(point => ({
        name: point.name,
        created_at: new Date(point.createdMs).toISOString(),
        bytes: point.bytes,
        added_bytes: point.addedBytes,
        is_damaged: point.isDamaged,
        is_complete: point.incompleteApps === undefined,
        incomplete_apps: point.incompleteApps ?? [],
        is_manual: point.isManual === true,
        is_protected: point.isProtected === true,
      })),
    }
  }
}

function refusalOf(url: string, owner: Owner, clusterId: string): FndError {
  const message = owner.replaces?.includes(clusterId)
    ? `this cluster was replaced by a copy with the same apps (${owner.clusterId}), and ` +
      `${url} has its newer data. Only if it was a drill, stop it, and pass --take-over.`
    : `${url} has the backups of another cluster (${owner.clusterId}). Get them back with ` +
      'fnd restore, or choose another prefix. With --take-over, that cluster stops writing ' +
      'there, and the points of this one become the newest.'
  return new FndError('offsite-refused', { message })
}
