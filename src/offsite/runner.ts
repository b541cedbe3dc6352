/**
 * Runs the leader's jobs one at a time, starts those that are due, and records their results.
 *
 * A job brings the bucket up to date (`run.ts`), verifies it (`verify.ts`), or looks whether the
 * cluster has been replaced (`replacement.ts`). Its report is stored in the replicated state, from
 * which a new leader learns what is due. A job is cancelled when its node stops leading or the
 * settings change. A run that fails or is incomplete is repeated with backoff.
 */

import { FndError, ignoreOperational } from '../base/errors.ts'
import { asFndError } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { Serial } from '../base/serial.ts'
import { backoffMs } from '../base/time/backoff.ts'
import {
  type Offsite,
  type OffsiteReport,
  type OffsiteTarget,
  offsiteSecretsOwner,
  type Replacement,
  replacementOf,
} from '../model/offsite.ts'
import type { QueueHold } from './hold.ts'
import type { JobContext, OffsiteCluster } from './job.ts'
import { type JobRequest, type JobResult, type Progress, wasDownMethod } from './methods.ts'
import { findReplacement } from './replacement.ts'
import { releaseProtected, runBackup } from './run.ts'
import { dueShare } from './shares.ts'
import { BucketThread } from './thread-client.ts'
import { verifyBucket } from './verify.ts'
import { replacedWarning, suspendedWarning } from './warnings.ts'

type JobKind = JobRequest['kind'] | 'scheduled' | 'share' | 'owner'

const retryMsMin = 30_000
/** A long interval must not let the jobs of a replaced cluster run twice for days. */
const ownerCheckMs = 300_000
/** Without it, a run would just miss the check at which it is due, and wait for the next. */
const earlyMs = 1000
const shareRetryMs = 3_600_000
/** These limits bound the size of the stored report. */
const damagedMax = 2000
const gapsMax = 20

export class OffsiteRunner {
  progress: Progress | undefined
  readonly #cluster: OffsiteCluster
  readonly #log: Logger
  readonly #isStopping: () => boolean
  readonly #hold: QueueHold
  readonly #jobs = new Serial()
  #jobCount = 0
  #running: { readonly setMs: number; readonly aborter: AbortController } | undefined
  /** The next run, by the monotonic clock. */
  #next: { readonly setMs: number; readonly dueMs: number } | undefined
  #failures = 0
  #ownerDueMs: number
  #shareAllowedMs = -Infinity
  /** What the last survey has read, and under which settings. */
  #known: { readonly setMs: number; readonly points: string } | undefined

  constructor(cluster: OffsiteCluster, hold: QueueHold, log: Logger, isStopping: () => boolean) {
    this.#hold = hold
    this.#ownerDueMs = cluster.clock.monotonicMs() + ownerCheckMs
    this.#cluster = cluster
    this.#log = log
    this.#isStopping = isStopping
  }

  get isLeader(): boolean {
    return !this.#isStopping() && this.#cluster.store.member.lead === this.#cluster.nodeId
  }

  /** Cancels a job that has lost its basis, and starts one that is due. */
  check(): void {
    this.#cancelIfOutdated()
    const row = this.isLeader ? this.#cluster.state.offsite() : undefined
    const kind = row && this.#jobCount === 0 ? this.#dueJob(row) : undefined
    if (kind !== undefined) void this.run(kind)
  }

  /** Never rejects. */
  run(kind: JobKind): Promise<JobResult> {
    this.#jobCount += 1
    return this.#jobs.run(async () => {
      try {
        return this.isLeader ? await this.#run(kind) : {}
      } catch (cause) {
        return this.isLeader ? { failure: messageOf(cause) } : {}
      } finally {
        this.#jobCount -= 1
        this.#running = undefined
        this.progress = undefined
      }
    })
  }

  /** Resolves when a job that is outdated by now has ended. */
  settle(): Promise<void> {
    this.#cancelIfOutdated()
    return this.#jobs.settled()
  }

  #isOwn({ settings }: Offsite): boolean {
    return settings.clusterId === this.#cluster.store.identity.clusterId
  }

  #dueJob(row: Offsite): JobKind | undefined {
    const { clock } = this.#cluster
    if (!this.#isOwn(row) || replacementOf(row)) {
      this.#hold.endWait()
      return undefined
    }
    if (this.#hold.isWaiting || clock.monotonicMs() >= this.#ownerDueMs) return 'owner'
    const mayVerify = clock.monotonicMs() >= this.#shareAllowedMs
    // With a short interval, a run may be due whenever the last one has ended.
    if (mayVerify && dueShare(row, clock.nowMs())) return 'share'
    return this.#isDue(row) ? 'scheduled' : undefined
  }

  #isDue({ settings, report }: Offsite): boolean {
    const { clock } = this.#cluster
    if (this.#next?.setMs === settings.setMs) return clock.monotonicMs() >= this.#next.dueMs
    const ageMs = clock.nowMs() - report.savedMs
    return report.savedMs < settings.setMs || ageMs < 0 || ageMs >= settings.everyMs
  }

  #cancelIfOutdated(): void {
    if (this.#running === undefined) return
    const { setMs, aborter } = this.#running
    if (!this.isLeader || this.#cluster.state.offsite()?.settings.setMs !== setMs) aborter.abort()
  }

  async #run(kind: JobKind): Promise<JobResult> {
    const { state, readBarrier } = this.#cluster
    await readBarrier.linearize()
    const row = state.offsite()
    if (row === undefined) throw new FndError('offsite-not-enabled')
    const refusal = kind === 'verify' ? undefined : this.#refusalOf(row)
    if (refusal !== undefined) return { failure: refusal }
    const aborter = new AbortController()
    const { signal } = aborter
    this.#running = { setMs: row.settings.setMs, aborter }
    try {
      if (kind === 'owner') return await this.#checkOwner(row, signal)
      if (kind === 'share') return await this.#verifyShare(row, signal)
      if (kind === 'scheduled' || kind === 'run') return await this.#backUp(kind, row, signal)
      const report = await this.#work(kind, row, signal)
      // Recording it could undo a `fnd calls resume` that came meanwhile.
      return { report: replacementOf(row) ? report : await this.#record(row, report) }
    } catch (cause) {
      this.#cancelIfOutdated()
      return signal.aborted ? {} : { failure: messageOf(cause) }
    }
  }

  #refusalOf(row: Offsite): string | undefined {
    const warning = this.#isOwn(row) ? replacedWarning(row) : suspendedWarning(row.settings)
    return warning && `${warning.message}; ${warning.hint}`
  }

  async #backUp(kind: JobKind, row: Offsite, signal: AbortSignal): Promise<JobResult> {
    const startedMs = this.#cluster.clock.monotonicMs()
    try {
      const report = await this.#record(row, await this.#work(kind, row, signal))
      this.#scheduleNext(row, startedMs, report.failure || report.gaps[0])
      return { report }
    } catch (cause) {
      this.#cancelIfOutdated()
      signal.throwIfAborted()
      if (cause instanceof FndError && cause.code === 'offsite-refused') {
        const checked = await this.#checkOwner(row, signal).catch(ignoreOperational)
        if (checked?.failure) return checked
      }
      const failure = messageOf(cause)
      this.#scheduleNext(row, startedMs, failure)
      // If this cannot be recorded either, the backup still becomes overdue.
      const { report } = this.#cluster.state.offsite() ?? row
      await this.#record(row, { ...report, failure }).catch(ignoreOperational)
      return { failure }
    }
  }

  /** The result has a failure if the cluster has been replaced. */
  async #checkOwner(row: Offsite, signal: AbortSignal): Promise<JobResult> {
    const { clock } = this.#cluster
    // The next run reports a bucket that cannot be read.
    this.#ownerDueMs = clock.monotonicMs() + 2 * retryMsMin
    try {
      const wasDownAt = (atMs: number) => this.#wasClusterDownAt(atMs)
      const replaced = await findReplacement(row, this.#targetOf(row), wasDownAt, signal)
      if (replaced !== undefined) return await this.#recordReplacement(row, replaced)
      this.#ownerDueMs = clock.monotonicMs() + ownerCheckMs
      return {}
    } finally {
      if (this.isLeader) this.#hold.endWait()
    }
  }

  async #wasClusterDownAt(atMs: number): Promise<boolean> {
    const { responses } = await wasDownMethod.gather(this.#cluster.peers, { atMs })
    return this.#hold.wasDownAt(atMs) && responses.every(({ value }) => value.wasDown)
  }

  async #recordReplacement(row: Offsite, replaced: Replacement): Promise<JobResult> {
    // A former leader's result would be forwarded, and could overwrite that of its successor.
    if (!this.isLeader) return {}
    const failure = `another cluster (${replaced.clusterId}) has taken over ${row.settings.url}`
    const report = await this.#record(row, { ...row.report, replaced, failure })
    const refusal = this.#refusalOf({ ...row, report }) ?? failure
    this.#log.error(refusal)
    return { failure: refusal }
  }

  async #verifyShare(row: Offsite, signal: AbortSignal): Promise<JobResult> {
    const { clock } = this.#cluster
    this.#shareAllowedMs = clock.monotonicMs() + shareRetryMs
    try {
      const report = await this.#record(row, await this.#work('share', row, signal))
      // A run uploads again what the cluster still has.
      if (report.damaged.length > 0) this.#next = { setMs: row.settings.setMs, dueMs: -Infinity }
      return { report }
    } catch (cause) {
      if (!signal.aborted) this.#log.warn({ problem: messageOf(cause) }, 'cannot verify the bucket')
      throw cause
    }
  }

  async #work(kind: JobKind, row: Offsite, signal: AbortSignal): Promise<OffsiteReport> {
    await using thread = new BucketThread(this.#targetOf(row), signal)
    const context: JobContext = {
      cluster: this.#cluster,
      thread,
      report: row.report,
      survey: async expected => {
        const { setMs } = row.settings
        const known = this.#known?.setMs === setMs ? this.#known.points : undefined
        const inventory = await thread.call('survey', expected, known)
        this.#known = { setMs, points: await thread.call('knownPoints') }
        return inventory
      },
      showProgress: (step, doneBytes = 0, totalBytes = 0) => {
        this.progress = { step, done_bytes: doneBytes, total_bytes: totalBytes }
      },
      record: report => this.#record(row, report),
      confirm: async () => {
        await this.#cluster.readBarrier.linearize()
        this.#cancelIfOutdated()
        signal.throwIfAborted()
      },
    }
    const report = await this.#start(kind, row, context)
    await context.confirm()
    return report
  }

  #start(kind: JobKind, row: Offsite, context: JobContext): Promise<OffsiteReport> {
    if (kind === 'verify') return verifyBucket(context, this.#isOwn(row) && !replacementOf(row))
    if (kind === 'share')
      return verifyBucket(context, true, dueShare(row, this.#cluster.clock.nowMs()))
    return kind === 'release' ? releaseProtected(context) : runBackup(context, kind === 'run')
  }

  #targetOf({ sealed, settings }: Offsite): OffsiteTarget {
    const secrets = this.#cluster.secrets.open(sealed, offsiteSecretsOwner)
    if (secrets !== undefined) return { ...settings, ...JSON.parse(secrets) }
    const message =
      "secrets.key cannot decrypt the bucket's credentials; run fnd offsite enable again"
    throw new FndError('offsite-refused', { message })
  }

  #scheduleNext({ settings }: Offsite, startedMs: number, problem: string | undefined): void {
    const { setMs, everyMs } = settings
    if (problem === undefined) {
      this.#failures = 0
      this.#next = { setMs, dueMs: startedMs + everyMs - earlyMs }
      return
    }
    this.#log.warn({ problem }, 'the off-site backup failed or is incomplete; retrying')
    this.#failures += 1
    const pauseMs = backoffMs(this.#failures, retryMsMin, everyMs)
    this.#next = { setMs, dueMs: this.#cluster.clock.monotonicMs() + pauseMs }
  }

  async #record({ settings: { setMs } }: Offsite, whole: OffsiteReport): Promise<OffsiteReport> {
    const damaged = whole.damaged.slice(-damagedMax)
    const report = { ...whole, damaged, gaps: whole.gaps.slice(0, gapsMax) }
    const outcome = await this.#cluster.state.propose({ type: 'offsite.report', setMs, report })
    if (!outcome.ok) throw new FndError(outcome.code)
    return report
  }
}

function messageOf(cause: unknown): string {
  return asFndError(cause, { operation: 'off-site backup' }).message
}
