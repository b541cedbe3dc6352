/**
 * Keeps the steps of a deploy from waiting for each other. A database may become healthy only
 * through a job or a service whose turn comes later, so those go on while its step still waits.
 */
import { CliError } from '../../../base/cli-error.ts'
import { milestoneOf, roleOf } from '../../../model/services/order.ts'
import { isTrouble } from '../../../model/services/state.ts'
import { listFns } from '../../objects.ts'
import { listServices } from '../../service-states.ts'
import type { Session } from '../../session.ts'
import { listStarts, pollDuring, startsPollMs } from '../../waiting-starts.ts'
import { partOf, stepFnsOf } from '../plan/requests.ts'
import { independentOf, type StepFn, unblockedOf } from '../plan/steps.ts'
import type { DeployRequest, Stored } from '../types.ts'
import { commit } from './commit.ts'
import { runOneShots } from './release-command.ts'

/** A job that runs for longer may be waiting for a service of a later step. */
const slowJobMs = 30_000

export class Unblocker {
  readonly #session: Session
  readonly #whole: DeployRequest
  readonly #fns: readonly StepFn[]
  readonly #onStored: (part: Stored, jobs: readonly string[] | undefined) => void
  readonly #sent: Set<string>
  readonly #finishedJobs = new Set<string>()
  #runningJobs: readonly string[] = []
  #isStepStored = false
  #hasFailed = false

  /** `whole` is the last request of the deploy. `onStored` gets what is stored out of turn. */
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
  }

  /** Waits for `storing`, which stores and checks a request, and then runs the remaining jobs. */
  async finishStep(request: DeployRequest, storing: Promise<void>): Promise<void> {
    const { body, fns, runs = [] } = request
    for (const { name } of fns) this.#sent.add(name)
    if (body.dry_run) return storing
    this.#isStepStored = false
    try {
      await pollDuring(
        storing.then(() => this.#waitForServersOf(runs)),
        () => this.#unblock(request),
      )
    } catch (error) {
      this.#hasFailed = true
      for (const job of this.#runningJobs)
        this.#session.terminal.note(
          `${job} may still be running; stop it with: fnd abort ${body.name}`,
        )
      throw error
    }
    await this.#runJobs(request)
  }

  /** A job that waited on the server for a start from before this deploy would hold up all jobs. */
  async #waitForServersOf(jobs: readonly string[]): Promise<void> {
    const clients = this.#fns.filter(({ name }) => jobs.includes(name))
    for (let waitedMs = 0; clients.length > 0; waitedMs += startsPollMs) {
      const starts = await listStarts(this.#session.client, this.#whole.body.name)
      const older = starts.filter(one => one.age_ms >= waitedMs)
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
    if (fns.length === 0 || this.#hasFailed) return
    await this.#store(fns)
    await this.#runJobs(partOf(this.#whole, fns, true))
  }

  async #findUnblocked(step: DeployRequest): Promise<StepFn[]> {
    const { client } = this.#session
    const isOpen = (fn: StepFn): boolean =>
      !(roleOf(fn) === 'run-once' ? this.#finishedJobs : this.#sent).has(fn.name)
    if (!this.#fns.some(isOpen)) return []
    const starts = await listStarts(client, this.#whole.body.name)
    const slow = starts.filter(({ stage }) => stage !== 'starting')
    if (slow[0] === undefined) return []
    if (!this.#isStepStored) {
      // The starts that were just listed may be older than the step, so the next poll goes on.
      this.#isStepStored = await this.#isStored(step)
      return []
    }
    return unblockedOf(this.#fns, {
      stored: this.#sent,
      done: new Set([...this.#finishedJobs, ...(await this.#listReady(slow[0].app_id))]),
      stages: new Map(slow.map(({ fn, stage }) => [fn, stage])),
    })
  }

  /** During the trial starts of a step, the server still has its old jobs and databases. */
  async #isStored(step: DeployRequest): Promise<boolean> {
    const { client } = this.#session
    const fns = stepFnsOf(step).filter(fn => roleOf(fn) !== 'client')
    const body = { ...partOf(step, fns, true).body, dry_run: true }
    const { changes } = await client.read(await client.open('POST /fnd/v1/projects', { body }))
    return changes.every(({ kind, action }) => kind !== 'function' || action === 'keep')
  }

  async #listReady(appId: string): Promise<string[]> {
    const { client } = this.#session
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

  /** The last step checks the starts of these functions. */
  async #store(fns: readonly StepFn[]): Promise<void> {
    const unsent = fns.filter(({ name }) => !this.#sent.has(name))
    if (unsent.length === 0 || this.#hasFailed) return
    const request = partOf(this.#whole, unsent, true)
    const part = await commit(this.#session, request)
    for (const { name } of unsent) this.#sent.add(name)
    if (part.changes.some(({ action }) => action !== 'keep')) this.#onStored(part, request.runs)
  }

  async #runJobs(request: DeployRequest): Promise<void> {
    const runs = request.runs?.filter(name => !this.#finishedJobs.has(name)) ?? []
    const slowFromMs = performance.now() + slowJobMs
    const progress = { stored: this.#sent, done: this.#finishedJobs }
    this.#runningJobs = runs
    try {
      await pollDuring(runOneShots(this.#session, { ...request, runs }), async () => {
        if (performance.now() >= slowFromMs) await this.#store(independentOf(this.#fns, progress))
      })
    } finally {
      this.#runningJobs = []
    }
    for (const name of runs) this.#finishedJobs.add(name)
  }
}
