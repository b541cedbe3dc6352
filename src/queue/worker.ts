/**
 * Runs the queued calls that a leader grants this node. A grant is held until some leader has
 * taken its report, so an attempt outlives the leader that gave it out.
 */

import type { Freshness } from '../cluster/fresh.ts'
import { FndError } from '../errors.ts'
import type { Logger } from '../log.ts'
import type { AttemptEnd } from '../store/queue/commands.ts'
import type { Queue } from '../store/queue/queue.ts'
import type { FnRoute } from '../store/state/state.ts'
import { Admission, type AdmissionParts } from './admission.ts'
import { Attempt, type AttemptParts, type AttemptResult } from './attempt.ts'
import { Batcher, inlineBytes } from './batcher.ts'
import type { Contents } from './contents.ts'
import type { Grant } from './dispatch.ts'
import { type EndingParts, endOf } from './ending.ts'
import type { Policy } from './policy.ts'
import { type LeaderPort, lostAfterMs, type Report, type WorkerPort } from './ports.ts'

export interface WorkerParts extends AdmissionParts, EndingParts {
  readonly queue: Queue
  readonly contents: Contents
  readonly fresh: Pick<Freshness, 'linear' | 'atLeast' | 'appliedIndex'>
  readonly leader: Pick<LeaderPort, 'report'>
  readonly routeOf: (fnId: string) => FnRoute | undefined
  readonly policyOf: (fnId: string) => Policy
  readonly hasCallers: () => boolean
  readonly log: Logger
  readonly isStopping: () => boolean
}

interface Held {
  readonly grant: Grant
  attempt?: Attempt
}

/** Well below the time after which a leader gives this node's calls to another. */
const confirmedMsMax = lostAfterMs / 2
const warnEveryMs = 60_000
const reportRetryMs = 100
const lastReportsMs = 2000

export class Worker implements WorkerPort, AsyncDisposable {
  readonly #parts: WorkerParts
  readonly #held = new Map<string, Held>()
  readonly #admission: Admission
  readonly #attemptParts: AttemptParts
  readonly #reports = new Batcher<Report>(reports => this.#report(reports), reportBytes)
  #term = 0
  #confirmedMs = Number.NEGATIVE_INFINITY
  #confirming: Promise<void> | undefined
  #quietUntilMs = 0
  #isClosed = false

  constructor(parts: WorkerParts) {
    this.#parts = parts
    this.#admission = new Admission(parts)
    this.#attemptParts = {
      contents: parts.contents,
      finished: (attempt, result) => this.#finished(attempt, result),
      isCurrent: () => this.#confirmedAgoMs <= confirmedMsMax,
      hindered: ({ row }, { message: reason }) => {
        if (performance.now() < this.#quietUntilMs) return
        this.#quietUntilMs = performance.now() + warnEveryMs
        parts.log.warn({ fn: row.fnId, reason }, 'queued calls cannot start on this node, and wait')
      },
      began: attempt => this.#admission.began(attempt),
    }
    parts.queue.onChange(({ endedIds, isReset }) => {
      // A snapshot does not say which calls have ended in it.
      const hasEnded = (id: string) => parts.queue.call(id)?.state !== 'waiting'
      for (const id of isReset ? [...this.#held.keys()].filter(hasEnded) : endedIds) this.#stop(id)
    })
  }

  readonly run: WorkerPort['run'] = async ({ term, index, grants }) => {
    this.#follow(term)
    for (const grant of grants) {
      this.#stop(grant.id)
      this.#held.set(grant.id, { grant })
    }
    void this.#start(index, grants)
  }

  readonly survey: WorkerPort['survey'] = async ({ term, revoked }) => {
    this.#follow(term)
    for (const grant of revoked) if (this.#holds(grant)) this.#stop(grant.id)
    const grants = Array.from(this.#held.values(), held => held.grant)
    return { grants, hasCallers: this.#parts.hasCallers() }
  }

  readonly running: WorkerPort['running'] = async ids => {
    const starts = ids.map(id => [id, this.#held.get(id)?.attempt?.startedMs ?? 0] as const)
    return Object.fromEntries(starts.filter(([, startedMs]) => startedMs > 0))
  }

  tick(): void {
    this.#admission.tick()
    const isDue = this.#held.size > 0 && this.#confirmedAgoMs > confirmedMsMax / 2
    // Without a leader it fails, and attempts go back instead of beginning.
    if (isDue && this.#confirming === undefined) void Promise.allSettled([this.#confirm()])
  }

  get #confirmedAgoMs(): number {
    return performance.now() - this.#confirmedMs
  }

  /** A node that was paused or cut off must not begin calls that have ended meanwhile. */
  #confirm(): Promise<void> {
    const askedMs = performance.now()
    this.#confirming ??= this.#parts.fresh
      .linear()
      .then(() => {
        this.#confirmedMs = askedMs
      })
      .finally(() => {
        this.#confirming = undefined
      })
    return this.#confirming
  }

  /** Gives the last reports time to reach a leader, so that those calls do not run again. */
  async [Symbol.asyncDispose](): Promise<void> {
    const endMs = performance.now() + lastReportsMs
    while (this.#held.size > 0 && performance.now() < endMs) await Bun.sleep(10)
    this.#isClosed = true
    for (const id of this.#held.keys()) this.#stop(id)
  }

  #follow(term: number): void {
    if (this.#isClosed) throw new FndError('shutting-down')
    if (term < this.#term) throw new FndError('no-leader', { detail: `term ${term} is over` })
    this.#term = term
  }

  async #start(index: number, grants: readonly Grant[]): Promise<void> {
    const { fresh } = this.#parts
    let started = 0
    try {
      if (fresh.appliedIndex < index) await fresh.atLeast(index)
      while (this.#confirmedAgoMs > confirmedMsMax) await this.#confirm()
      for (const grant of grants) {
        if (this.#holds(grant)) this.#startOne(grant)
        started += 1
      }
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      for (const grant of grants.slice(started)) this.#reports.add({ grant, end: undefined })
    }
  }

  #startOne(grant: Grant): void {
    const { queue, routeOf, policyOf, isStopping } = this.#parts
    const row = queue.call(grant.id)
    const request = queue.request(grant.id)
    const isDue = row?.state === 'waiting' && row.attempt === grant.attempt
    if (!isDue || request === undefined || isStopping()) {
      return this.#reports.add({ grant, end: undefined })
    }
    const attempt = new Attempt(this.#attemptParts, grant, row, request, policyOf(row.fnId))
    this.#held.set(grant.id, { grant, attempt })
    const { url, routeId } = attempt.envelope
    const route = routeOf(routeId ?? row.fnId)
    if (url !== undefined) attempt.open(() => void attempt.deliver(url))
    else if (route !== undefined) this.#admission.add(attempt, route)
    else
      this.#finished(attempt, {
        status: 0,
        error: `The ${routeId ? 'version' : 'function'} was deleted`,
      })
  }

  #finished(attempt: Attempt, result: AttemptResult | undefined): void {
    const { grant } = attempt
    attempt.isOver = true
    this.#admission.finished(attempt)
    if (this.#holds(grant)) this.#reports.add({ grant, end: result && this.#end(attempt, result) })
  }

  #end(attempt: Attempt, result: AttemptResult): AttemptEnd {
    const end = endOf(this.#parts, attempt, result)
    if (result.status !== 0 || !this.#parts.isStopping()) return end
    return { ...end, outcome: 'lost', dueMs: 0, error: 'The node stopped', followUps: [] }
  }

  async #report(reports: readonly Report[]): Promise<void> {
    const { leader, nodeId } = this.#parts
    while (!this.#isClosed) {
      try {
        await leader.report(nodeId, reports)
        for (const { grant } of reports) if (this.#holds(grant)) this.#held.delete(grant.id)
        return
      } catch (error) {
        if (!(error instanceof FndError)) throw error
        await Bun.sleep(reportRetryMs)
      }
    }
  }

  #holds({ id, token }: Grant): boolean {
    return this.#held.get(id)?.grant.token === token
  }

  #stop(id: string): void {
    const attempt = this.#held.get(id)?.attempt
    this.#held.delete(id)
    if (attempt?.isOver === false) attempt.caller.abort()
  }
}

function reportBytes({ end }: Report): number {
  let bytes = inlineBytes(end?.answer)
  for (const { request } of end?.followUps ?? []) bytes += inlineBytes(request)
  return bytes
}
