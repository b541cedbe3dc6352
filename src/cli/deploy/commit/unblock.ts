/**
 * Keeps the steps of a deploy from waiting for each other. A database may become healthy only
 * through a job or a service of a later step, so those go on while its step still waits.
 */
import { CliError } from '../../../base/cli-error.ts'
import { milestoneOf, roleOf } from '../../../model/services/order.ts'
import { replicaGroupOf } from '../../../model/services/replica-groups.ts'
import { isTrouble } from '../../../model/services/state.ts'
import { listFns, requireApp } from '../../objects.ts'
import { listServices } from '../../outcome/service-states.ts'
import { listStarts, pollDuring, startsPollMs } from '../../outcome/waiting-starts.ts'
import type { Session } from '../../session.ts'
import { partOf, stepFnsOf } from '../plan/requests.ts'
import { type StepFn, unblockedOf } from '../plan/steps.ts'
import type { DeployRequest, Stored } from '../types.ts'
import { commit } from './commit.ts'
import { Jobs } from './jobs.ts'

export class Unblocker implements Disposable {
  readonly #session: Session
  readonly #whole: DeployRequest
  readonly #fns: readonly StepFn[]
  readonly #onStored: (part: Stored, jobs: readonly string[] | undefined) => void
  readonly #sent: Set<string>
  readonly #jobs: Jobs
  /** Resolves with the error of a job that began before its step. */
  readonly #jobFailure = Promise.withResolvers<unknown>()
  #isStepStored = false
  #isDisposed = false

  /** `whole` is the last request of the deploy. `onStored` gets what is stored before its step. */
  constructor(
    session: Session,
    whole: DeployRequest,
    onStored: (part: Stored, jobs: readonly string[] | undefined) => void,
  ) {
    this.#session = session
    this.#whole = whole
    this.#fns = stepFnsOf(whole)
    this.#sent = new Set(whole.unchanged)
    this.#onStored = onStored
    this.#jobs = new Jobs(session, whole)
  }

  /** Waits for `storing`, which stores and checks a request, and then runs the remaining jobs. */
  async finishStep(request: DeployRequest, storing: Promise<void>): Promise<void> {
    const { body, fns, runs = [] } = request
    for (const { name } of fns) this.#sent.add(name)
    if (body.dry_run) return storing
    this.#isStepStored = false
    const finish = async (): Promise<void> => {
      await storing
      this.#isStepStored = true
      await this.#waitForServersOf(runs)
      for (const name of runs) if (!this.#isDisposed) await this.#jobs.run(name)
    }
    const failed = this.#jobFailure.promise.then(error => Promise.reject(error))
    await pollDuring(Promise.race([failed, finish()]), () => this.#unblock(request))
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true
    this.#jobs[Symbol.dispose]()
  }

  /**
   * Waits in the client for starts that were already under way and that the jobs depend on. A job
   * that waited for such a start on the server would hold up all other jobs.
   */
  async #waitForServersOf(jobs: readonly string[]): Promise<void> {
    const clients = this.#fns.filter(({ name }) => jobs.includes(name))
    const isMember = (name: string): boolean =>
      this.#fns.some(fn => fn.name === name && replicaGroupOf(fn.annotations))
    for (let waitedMs = 0; clients.length > 0; waitedMs += startsPollMs) {
      const starts = await listStarts(this.#session.client, this.#whole.body.name)
      const older = starts.filter(one => one.age_ms >= waitedMs && !isMember(one.fn))
      if (!older.some(({ fn }) => clients.some(job => milestoneOf(job, fn) === 'ready'))) return
      await Bun.sleep(startsPollMs)
    }
  }

  async #unblock(step: DeployRequest): Promise<void> {
    // The step's own requests report a server that cannot be reached.
    const fns = await this.#findUnblocked(step).catch(error => {
      if (error instanceof CliError) return []
      throw error
    })
    await this.#store(fns)
    const jobs = this.#jobs
    const job = fns.find(fn => roleOf(fn) === 'run-once' && !jobs.begun.has(fn.name))
    if (job !== undefined && jobs.areAllSlow && !this.#isDisposed)
      jobs.start(job.name).catch(this.#jobFailure.resolve)
  }

  async #findUnblocked(step: DeployRequest): Promise<StepFn[]> {
    const { client } = this.#session
    const { name: app } = this.#whole.body
    const jobs = this.#jobs
    const isOpen = (fn: StepFn): boolean =>
      !(roleOf(fn) === 'run-once' ? jobs.begun : this.#sent).has(fn.name)
    if (!this.#fns.some(isOpen) || !jobs.areAllSlow) return []
    const slowJobs = jobs.running
    const slow = (await listStarts(client, app)).filter(({ stage }) => stage !== 'starting')
    if (slow.length === 0 && slowJobs.length === 0) return []
    if (!this.#isStepStored) {
      // The starts that were just listed may be older than the step, so only the next poll acts.
      if (await this.#isStored(step)) this.#isStepStored = true
      return []
    }
    return unblockedOf(this.#fns, {
      stored: this.#sent,
      done: new Set([...jobs.finished, ...(await this.#listReady(app))]),
      slowJobs,
      stages: new Map(slow.map(({ fn, stage }) => [fn, stage])),
    })
  }

  /**
   * Whether the step is stored, which a dry run shows. During the trial starts of a step, the
   * server still has its old jobs and databases.
   */
  async #isStored(step: DeployRequest): Promise<boolean> {
    const { client } = this.#session
    const fns = stepFnsOf(step).filter(fn => roleOf(fn) !== 'client')
    const body = { ...partOf(step, fns, true).body, dry_run: true }
    const { changes } = await client.read(await client.open('POST /fnd/v1/projects', { body }))
    return changes.every(({ kind, action }) => kind !== 'function' || action === 'keep')
  }

  async #listReady(app: string): Promise<string[]> {
    const { client } = this.#session
    const { id: appId } = await requireApp(client, app)
    const fns = (await listFns(client, appId)).filter(
      fn => roleOf(fn) !== 'run-once' && this.#sent.has(fn.name),
    )
    const { items } = await client.request('GET /fnd/v1/apps/:app_id/rollouts', { app_id: appId })
    const states = await listServices(
      client,
      fns.map(({ id }) => id),
    )
    const down = states.filter(one => !one.is_settled || isTrouble(one) || one.state === 'unknown')
    const unready = new Set([...items, ...down].map(one => one.fn_id))
    return fns.filter(({ id }) => !unready.has(id)).map(({ name }) => name)
  }

  /** Stores functions ahead of their step. The last step checks their starts. */
  async #store(fns: readonly StepFn[]): Promise<void> {
    const unsent = fns.filter(({ name }) => !this.#sent.has(name))
    if (unsent.length === 0 || this.#isDisposed) return
    const request = partOf(this.#whole, unsent, true)
    const part = await commit(this.#session, request)
    for (const { name } of unsent) this.#sent.add(name)
    if (part.changes.some(({ action }) => action !== 'keep')) this.#onStored(part, request.runs)
  }
}
