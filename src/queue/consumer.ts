/**
 * Runs the queued calls that a leader grants this node. A grant is held until some leader has
 * taken its report, so an attempt outlives the leader that gave it out. An aborted attempt is
 * reported only when its code has stopped, which holds back its successors.
 */

import { FndError } from '../base/errors.ts'
import { asFndError, contain, reportFault, type Unit, unitOfRoute } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { SingleFlight } from '../base/serial.ts'
import { systemClock } from '../base/time/clock.ts'
import { pollUntil } from '../base/time/wait.ts'
import { lostAfterMs } from '../cluster/lost-nodes.ts'
import type { ReadConsistency } from '../cluster/read-consistency.ts'
import type { QueueStrain } from '../lb/autoscale/usage.ts'
import type { Policy } from '../model/queue/retry-policy.ts'
import type { AttemptEnd } from '../store/queue/commands.ts'
import type { Queue } from '../store/queue/queue.ts'
import type { FnRoute } from '../store/state/state.ts'
import { Attempt, type AttemptDeps, type AttemptResult } from './attempt.ts'
import { type AttemptResultDeps, endAfterBug, recordOfAttempt } from './attempt-result.ts'
import { Batcher, endBytes } from './batcher.ts'
import type { Contents } from './contents.ts'
import type { Grant } from './dispatch.ts'
import { versionOf } from './envelope.ts'
import { Admission, type AdmissionDeps } from './pacing/admission.ts'
import type { AttemptReport, ConsumerPort, LeaderPort } from './ports.ts'
import type { RunCommand } from './schedules/command-run.ts'

export interface QueueConsumerDeps extends AdmissionDeps, AttemptResultDeps {
  readonly queue: Queue
  readonly contents: Contents
  readonly endOf: AttemptDeps['endOf']
  readonly exceptionOf: AttemptDeps['exceptionOf']
  readonly consistency: Pick<ReadConsistency, 'linearize' | 'atLeast' | 'appliedIndex'>
  readonly leader: Pick<LeaderPort, 'report'>
  readonly routeOf: (fnId: string) => FnRoute | undefined
  /** The value of a function's environment variable, from its config or secrets. */
  readonly variableOf: (route: FnRoute, name: string) => string | undefined
  readonly runCommand: RunCommand
  readonly policyOf: (fnId: string) => Policy
  readonly mayStart: (fnId: string) => boolean
  readonly pressure: () => number | undefined
  readonly log: Logger
  readonly isStopping: () => boolean
  /** Called when `needsTicks` may have become true. */
  readonly onWork: () => void
}

interface HeldGrant {
  readonly grant: Grant
  attempt?: Attempt
}

/** Well below the time after which a leader gives this node's calls to another. */
const confirmedMsMax = lostAfterMs.queue / 2
const warnEveryMs = 60_000
const reportRetryMs = 100
const lastReportsMs = 2000

export class QueueConsumer implements ConsumerPort, AsyncDisposable {
  readonly #deps: QueueConsumerDeps
  readonly #held = new Map<string, HeldGrant>()
  readonly #admission: Admission
  readonly #attemptDeps: AttemptDeps
  readonly #reports = new Batcher<AttemptReport>({
    clock: systemClock,
    send: (reports, done) => void this.#report(reports).finally(done),
    bytesOf: ({ end }) => (end === undefined ? 0 : endBytes(end)),
    keyOf: ({ grant }) => grant.id,
  })
  #term = 0
  #confirmedMs = Number.NEGATIVE_INFINITY
  readonly #confirming = new SingleFlight(() => this.#confirm())
  #nextWarningMs = 0
  #isClosed = false

  constructor(deps: QueueConsumerDeps) {
    this.#deps = deps
    this.#admission = new Admission(deps)
    this.#attemptDeps = {
      contents: deps.contents,
      endOf: deps.endOf,
      exceptionOf: deps.exceptionOf,
      onFinished: (attempt, result) =>
        this.#guard(attempt.grant, () => this.#onFinished(attempt, result)),
      guard: (attempt, step) => this.#guard(attempt.grant, step),
      unitOf: attempt => this.#unitOf(attempt),
      isCurrent: () => this.#confirmedAgoMs <= confirmedMsMax,
      mayStart: ({ row }) => deps.mayStart(row.fnId),
      onBlocked: ({ row }, { message: reason }) => {
        if (performance.now() < this.#nextWarningMs) return
        this.#nextWarningMs = performance.now() + warnEveryMs
        deps.log.warn({ fn: row.fnId, reason }, 'queued calls cannot start on this node')
      },
      onStarted: attempt => this.#admission.onStarted(attempt),
    }
    deps.queue.onChange(({ endedIds, isReset }) => {
      // A snapshot does not say which calls have finished in it.
      const hasEnded = (id: string) => deps.queue.call(id)?.state !== 'waiting'
      for (const id of isReset ? [...this.#held.keys()].filter(hasEnded) : endedIds) this.#stop(id)
    })
  }

  readonly run: ConsumerPort['run'] = async ({ term, index, grants }) => {
    this.#acceptTerm(term)
    this.#deps.onWork()
    for (const grant of grants) {
      this.#stop(grant.id)
      if (this.#held.has(grant.id)) this.#reports.add({ grant, end: undefined })
      else this.#held.set(grant.id, { grant })
    }
    void this.#start(index, grants)
    return { pressure: this.#deps.pressure() }
  }

  readonly survey: ConsumerPort['survey'] = async ({ term, revoked }) => {
    this.#acceptTerm(term)
    for (const grant of revoked) if (this.#holds(grant)) this.#stop(grant.id)
    const grants = Array.from(this.#held.values(), surveyed)
    return { grants, pressure: this.#deps.pressure() }
  }

  readonly running: ConsumerPort['running'] = async ids => {
    const starts = ids.map(id => {
      const attempt = this.#held.get(id)?.attempt
      return [id, attempt?.isAborted === false ? attempt.startedMs : 0] as const
    })
    return Object.fromEntries(starts.filter(([, startedMs]) => startedMs > 0))
  }

  strain(): QueueStrain {
    return this.#admission.strain()
  }

  get needsTicks(): boolean {
    return this.#held.size > 0 || !this.#admission.isEmpty
  }

  tick(): void {
    this.#admission.tick()
    const isDue = this.#held.size > 0 && this.#confirmedAgoMs > confirmedMsMax / 2
    // Without a leader this fails, and attempts are returned instead of started.
    if (isDue && !this.#confirming.isRunning) void Promise.allSettled([this.#confirming.run()])
  }

  get #confirmedAgoMs(): number {
    return performance.now() - this.#confirmedMs
  }

  /** A node that was paused or cut off must not begin calls that have finished meanwhile. */
  async #confirm(): Promise<void> {
    const startedMs = performance.now()
    await this.#deps.consistency.linearize()
    this.#confirmedMs = startedMs
  }

  /** Gives the last reports time to reach a leader, so that those calls do not run again. */
  async [Symbol.asyncDispose](): Promise<void> {
    const areReported = () => this.#held.size === 0
    await pollUntil(systemClock, areReported, { pollMs: 10, timeoutMs: lastReportsMs })
    this.#isClosed = true
    for (const id of this.#held.keys()) this.#stop(id)
  }

  #acceptTerm(term: number): void {
    if (this.#isClosed) throw new FndError('shutting-down')
    if (term < this.#term) throw new FndError('no-leader', { detail: `term ${term} is over` })
    this.#term = term
  }

  async #start(index: number, grants: readonly Grant[]): Promise<void> {
    const { consistency } = this.#deps
    const receivedMs = performance.now()
    let started = 0
    try {
      if (consistency.appliedIndex < index) await consistency.atLeast(index)
      while (this.#confirmedAgoMs > confirmedMsMax) await this.#confirming.run()
      for (const grant of grants) {
        if (this.#holds(grant)) this.#guard(grant, () => this.#startOne(grant, receivedMs))
        started += 1
      }
    } catch (error) {
      asFndError(error, { operation: 'queued call' })
      for (const grant of grants.slice(started)) this.#reports.add({ grant, end: undefined })
    }
  }

  /** After a bug the call is tried again later. It is not lost, and blocks no other. */
  #guard(grant: Grant, step: () => void): void {
    try {
      step()
    } catch (cause) {
      const attempt = this.#holds(grant) ? this.#held.get(grant.id)?.attempt : undefined
      const unit = this.#unitOf(attempt)
      reportFault(cause, unit)
      if (attempt !== undefined) {
        attempt.isOver = true
        attempt.abort()
        contain(unit, () => this.#admission.onFinished(attempt))
      }
      this.#reports.add({ grant, end: endAfterBug(grant, this.#deps.nodeId, Date.now()) })
    }
  }

  #unitOf(attempt: Attempt | undefined): Unit {
    return unitOfRoute('queued call', attempt && this.#deps.routeOf(attempt.row.fnId))
  }

  #startOne(grant: Grant, receivedMs: number): void {
    const { queue, routeOf, policyOf, isStopping } = this.#deps
    const row = queue.call(grant.id)
    const request = queue.request(grant.id)
    const isDue = row?.state === 'waiting' && row.attempt === grant.attempt
    if (!isDue || request === undefined || isStopping()) {
      return this.#reports.add({ grant, end: undefined })
    }
    const attempt = new Attempt(this.#attemptDeps, grant, row, request, policyOf(row.fnId))
    attempt.readyMs = receivedMs - (grant.waitedMs ?? 0)
    this.#held.set(grant.id, { grant, attempt })
    const { url, bearer, command } = attempt.envelope
    const routeId = versionOf(attempt.envelope, row.fnId)
    const route = routeOf(routeId ?? row.fnId)
    if (bearer !== undefined && route !== undefined) {
      const token = this.#deps.variableOf(route, bearer) ?? ''
      if (/^[ -~]+$/.test(token)) attempt.bearerToken = token
    }
    if (url !== undefined) attempt.open(() => attempt.deliver(url))
    else if (route !== undefined && command !== undefined)
      attempt.runCommand(this.#deps.runCommand, route.fn, command)
    else if (route !== undefined) this.#admission.add(attempt, route)
    else
      this.#onFinished(attempt, {
        status: 0,
        error: `The ${routeId ? 'version' : 'function'} was deleted`,
      })
  }

  #onFinished(attempt: Attempt, result: AttemptResult | undefined): void {
    const { grant } = attempt
    attempt.isOver = true
    this.#admission.onFinished(attempt, result?.status)
    if (!this.#holds(grant)) return
    const end = result && !attempt.isAborted ? this.#recordOf(attempt, result) : undefined
    this.#reports.add({ grant: { ...grant, waitedMs: attempt.waitMs }, end })
  }

  #recordOf(attempt: Attempt, result: AttemptResult): AttemptEnd {
    const end = recordOfAttempt(this.#deps, attempt, result)
    // A command says itself whether it was interrupted.
    const isCommand = attempt.envelope.command !== undefined
    if (result.status !== 0 || isCommand || !this.#deps.isStopping()) return end
    return { ...end, outcome: 'lost', dueMs: 0, error: 'The node stopped', followUps: [] }
  }

  async #report(reports: readonly AttemptReport[]): Promise<void> {
    const { leader, nodeId } = this.#deps
    while (!this.#isClosed) {
      try {
        await leader.report(nodeId, reports)
        for (const { grant } of reports) if (this.#holds(grant)) this.#held.delete(grant.id)
        return
      } catch (error) {
        const { code } = asFndError(error, { operation: 'recording queued calls' })
        await Bun.sleep(reportRetryMs)
        if (code === 'internal') return this.#reportAfterBug(reports)
      }
    }
  }

  /** Narrows a report that cannot be recorded down to its call, and has that one tried again. */
  async #reportAfterBug(reports: readonly AttemptReport[]): Promise<void> {
    const { leader, nodeId } = this.#deps
    const [first] = reports
    if (first === undefined) return
    if (reports.length > 1) {
      await this.#report(reports.slice(0, reports.length >> 1))
      return this.#report(reports.slice(reports.length >> 1))
    }
    const { grant } = first
    const plain = { grant, end: endAfterBug(grant, nodeId, Date.now()) }
    // If both fail, the leader's next survey finds that the attempt is lost.
    await Promise.allSettled([
      leader.report(nodeId, reports).catch(() => leader.report(nodeId, [plain])),
    ])
    if (this.#holds(grant)) this.#held.delete(grant.id)
  }

  #holds({ id, token }: Grant): boolean {
    return this.#held.get(id)?.grant.token === token
  }

  /** An attempt that has begun stays held until it ends. */
  #stop(id: string): void {
    const held = this.#held.get(id)
    if (held === undefined) return
    const { grant, attempt } = held
    if (!isRunning(attempt)) this.#held.delete(id)
    if (attempt?.isOver === true) return
    if (!this.#held.has(id)) this.#reports.add({ grant, end: undefined })
    attempt?.abort()
  }
}

function isRunning(attempt: Attempt | undefined): boolean {
  return attempt !== undefined && attempt.startedMs > 0 && !attempt.isOver
}

function surveyed({ grant, attempt }: HeldGrant): Grant {
  if (attempt === undefined || !isRunning(attempt)) return grant
  const { fnId, orderKey } = attempt.row
  return { ...grant, running: { fnId, orderKey } }
}
