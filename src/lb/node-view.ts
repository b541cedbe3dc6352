/** The known load of one node: its reports, figures from responses, and the calls sent since. */

import { backoffMs } from '../base/time/backoff.ts'
import type { FnLoad } from '../exec/pool/fleet.ts'
import type { ExclusionReason } from './candidate.ts'
import { isEmptyLoad, type LoadReport, type NodeLoad } from './load-report.ts'

export type CallRefusal = 'busy' | 'draining' | 'unknown-version'

/** A node reports at least once a second; after three missed reports it counts as unresponsive. */
const unresponsiveAfterMs = 3500
/** Figures from a response override the last report until a new one must have arrived. */
const responseTtlMs = 500
const backoffMsMin = 100
const backoffMsMax = 5000
/** Flap damping: bounds of the time that a lost node is left out, which doubles with each loss. */
const excludedMsMin = 250
const excludedMsMax = 60_000
/** After this long without a loss the earlier ones are forgotten. */
const steadyMs = 120_000
/** Limit of the functions tracked for one node. */
const fnsMax = 10_000
const sweepMs = 10_000

export type Calls = Pick<FnLoad, 'free' | 'running' | 'waiting'>

/** One function on that node. */
export class FnView {
  lastReport: FnLoad | undefined
  freeInResponse = 0
  respondedMs = Number.NEGATIVE_INFINITY
  /** This node's calls in flight to that node: now, and at its last report or response. */
  inFlight = 0
  inFlightAtReport = 0
  /** The calls from other nodes that were running at the last report. */
  #othersRunning = 0
  refusals = 0
  refusedUntilMs = 0
  /** The node's report count when a call from this node last claimed memory there; -1 for never. */
  claimedAt = -1

  /** Calls that the node's figures do not include yet. */
  get unseen(): number {
    return Math.max(0, this.inFlight - this.inFlightAtReport)
  }

  /** A report supersedes the last response, which may have come from a process that has exited. */
  onReport(load: FnLoad | undefined): void {
    this.lastReport = load
    this.#othersRunning = Math.max(0, (load?.running ?? 0) - this.inFlight)
    this.respondedMs = Number.NEGATIVE_INFINITY
  }

  free(nowMs: number): number {
    const isResponseFresh = nowMs - this.respondedMs < responseTtlMs
    return Math.max(
      0,
      (isResponseFresh ? this.freeInResponse : (this.lastReport?.free ?? 0)) - this.unseen,
    )
  }

  /** The last report, corrected by what this node has sent and finished since. */
  calls(nowMs: number): Calls {
    const { lastReport: report, inFlight, unseen } = this
    const free = this.free(nowMs)
    if (report === undefined) return { free, running: inFlight - unseen, waiting: unseen }
    const slots = report.free + report.running
    return {
      free,
      running: Math.min(slots, this.#othersRunning + inFlight),
      waiting: Math.max(report.waiting + Math.max(0, unseen - report.free), inFlight - slots),
    }
  }

  isExpired(nowMs: number): boolean {
    const isQuiet = nowMs >= this.refusedUntilMs && nowMs - this.respondedMs >= responseTtlMs
    return this.lastReport === undefined && this.inFlight === 0 && isQuiet
  }
}

export class NodeView {
  readonly id: number
  takesCalls = true
  load: NodeLoad | undefined
  /** Without a full report, the changes that a node reports say little. */
  hasFullReport = false
  readonly fns = new Map<string, FnView>()
  /** Memory of the instances that calls from this node have started there since its last report. */
  claimedMb = 0
  #lastSeenMs = Number.NEGATIVE_INFINITY
  #reports = 0
  #drainingUntilMs = 0
  #isLost = false
  #losses = 0
  #lostMs = Number.NEGATIVE_INFINITY
  #excludedUntilMs = 0
  #sweptMs = 0

  constructor(id: number) {
    this.id = id
  }

  /** Returns why the node gets no calls; undefined if it is eligible. */
  outage(nowMs: number): ExclusionReason | undefined {
    if (this.#isLost || nowMs < this.#excludedUntilMs) return 'lost'
    const isDraining = this.load?.isDraining === true || nowMs < this.#drainingUntilMs
    if (!this.takesCalls || isDraining) return 'draining'
    return nowMs - this.#lastSeenMs > unresponsiveAfterMs ? 'silent' : undefined
  }

  onReport(report: LoadReport, nowMs: number): void {
    this.onReconnected()
    this.load = report.node
    this.hasFullReport ||= report.isWhole
    this.claimedMb = 0
    this.#reports += 1
    this.#lastSeenMs = nowMs
    if (report.isWhole) for (const view of this.fns.values()) view.onReport(undefined)
    for (const id in report.fns) {
      const load = report.fns[id]
      const view = this.#fn(id)
      if (load === undefined || view === undefined) continue
      view.onReport(isEmptyLoad(load) ? undefined : load)
      view.inFlightAtReport = view.inFlight
    }
    if (!report.isWhole && nowMs - this.#sweptMs < sweepMs) return
    this.#sweptMs = nowMs
    for (const [id, view] of this.fns) if (view.isExpired(nowMs)) this.fns.delete(id)
  }

  #fn(id: string): FnView | undefined {
    let view = this.fns.get(id)
    if (view !== undefined || this.fns.size >= fnsMax) return view
    view = new FnView()
    this.fns.set(id, view)
    return view
  }

  onResponse(id: string, free: number, nowMs: number): void {
    this.#lastSeenMs = Math.max(this.#lastSeenMs, nowMs)
    const view = this.#fn(id)
    if (view === undefined) return
    view.freeInResponse = free
    view.respondedMs = nowMs
    view.inFlightAtReport = view.inFlight
    view.refusals = 0
  }

  onSent(id: string, memoryMb: number): void {
    const view = this.#fn(id)
    if (view === undefined) return
    if (view.lastReport === undefined && view.claimedAt !== this.#reports) {
      view.claimedAt = this.#reports
      this.claimedMb += memoryMb
    }
    view.inFlight += 1
  }

  onFinished(id: string): void {
    const view = this.fns.get(id)
    if (view !== undefined && view.inFlight > 0) view.inFlight -= 1
  }

  onRefused(id: string, why: CallRefusal, nowMs: number): void {
    if (why === 'draining') this.#drainingUntilMs = nowMs + backoffMsMax
    const view = this.#fn(id)
    // Calls that were in flight together are refused together, which counts once.
    if (view === undefined || nowMs < view.refusedUntilMs) return
    view.refusals = Math.min(view.refusals + 1, 16)
    view.refusedUntilMs = nowMs + backoffMs(view.refusals, backoffMsMin, backoffMsMax)
  }

  onLost(nowMs: number): void {
    if (this.#isLost) return
    this.#losses = nowMs - this.#lostMs > steadyMs ? 1 : this.#losses + 1
    this.#isLost = true
    this.#lostMs = nowMs
    this.#excludedUntilMs = nowMs + backoffMs(this.#losses, excludedMsMin, excludedMsMax)
    // The node may come back as a new process, so its old figures do not count.
    this.#lastSeenMs = Number.NEGATIVE_INFINITY
  }

  onReconnected(): void {
    if (!this.#isLost) return
    this.#isLost = false
    this.#drainingUntilMs = 0
  }
}
