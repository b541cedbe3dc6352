/** The known load of one node: its reports, figures from answers, and the calls sent since. */
import type { FnLoad } from '../exec/pool/fleet.ts'
import { isNothing, type LoadReport, type NodeLoad } from './load.ts'
import type { Outage } from './place.ts'

export type Refusal = 'busy' | 'draining' | 'unknown-version'

/** A node reports at least once a second; after three missed reports it counts as silent. */
const silentAfterMs = 3500
/** Figures from an answer override the last report until a new one must have arrived. */
const answerHoldsMs = 500
const backoffMsMin = 100
const backoffMsMax = 5000
/** Flap damping: bounds of the time that a lost node is left out, which doubles with each loss. */
const outMsMin = 250
const outMsMax = 60_000
/** After this long without a loss the earlier ones are forgotten. */
const steadyMs = 120_000
/** Limit of the functions tracked for one node. */
const fnsMax = 10_000
const sweepMs = 10_000

/** One function on that node. */
export class FnView {
  told: FnLoad | undefined
  freeAnswered = 0
  answeredMs = Number.NEGATIVE_INFINITY
  /** This node's calls in flight to that node: now, and at its last report or answer. */
  underWay = 0
  underWayThen = 0
  refusals = 0
  refusedUntilMs = 0
  /** The node's report count when a call from here last claimed memory there; -1 for never. */
  claimedAt = -1

  /** Calls that the node's figures do not hold yet. */
  get unseen(): number {
    return Math.max(0, this.underWay - this.underWayThen)
  }

  /** A report outdates the last answer, which may be that of a process that has ended. */
  reported(told: FnLoad | undefined): void {
    this.told = told
    this.answeredMs = Number.NEGATIVE_INFINITY
  }

  free(nowMs: number): number {
    const isAnswer = nowMs - this.answeredMs < answerHoldsMs
    return Math.max(0, (isAnswer ? this.freeAnswered : (this.told?.free ?? 0)) - this.unseen)
  }

  /** Unclaimed slots of the instances that are starting. */
  coming(concurrency: number): number {
    if (this.told === undefined) return this.unseen > 0 ? concurrency - this.unseen : 0
    return this.told.starting * concurrency - this.told.waiting - this.unseen
  }

  isOver(nowMs: number): boolean {
    const isQuiet = nowMs >= this.refusedUntilMs && nowMs - this.answeredMs >= answerHoldsMs
    return this.told === undefined && this.underWay === 0 && isQuiet
  }
}

export class NodeView {
  readonly id: number
  takesCalls = true
  load: NodeLoad | undefined
  /** Without a full report, the changes that a node reports say little. */
  hasFullReport = false
  readonly fns = new Map<string, FnView>()
  /** Memory of the instances that calls from here have started there since its last report. */
  claimedMb = 0
  #heardMs = Number.NEGATIVE_INFINITY
  #reports = 0
  #drainingUntilMs = 0
  #isLost = false
  #losses = 0
  #lostMs = Number.NEGATIVE_INFINITY
  #outUntilMs = 0
  #sweptMs = 0

  constructor(id: number) {
    this.id = id
  }

  /** Why it gets no calls, if so. */
  outage(nowMs: number): Outage | undefined {
    if (this.#isLost || nowMs < this.#outUntilMs) return 'lost'
    const isDraining = this.load?.isDraining === true || nowMs < this.#drainingUntilMs
    if (!this.takesCalls || isDraining) return 'draining'
    return nowMs - this.#heardMs > silentAfterMs ? 'silent' : undefined
  }

  hear(report: LoadReport, nowMs: number): void {
    this.back()
    this.load = report.node
    this.hasFullReport ||= report.isWhole
    this.claimedMb = 0
    this.#reports += 1
    this.#heardMs = nowMs
    if (report.isWhole) for (const view of this.fns.values()) view.reported(undefined)
    for (const id in report.fns) {
      const told = report.fns[id]
      const view = this.#fn(id)
      if (told === undefined || view === undefined) continue
      view.reported(isNothing(told) ? undefined : told)
      view.underWayThen = view.underWay
    }
    if (!report.isWhole && nowMs - this.#sweptMs < sweepMs) return
    this.#sweptMs = nowMs
    for (const [id, view] of this.fns) if (view.isOver(nowMs)) this.fns.delete(id)
  }

  #fn(id: string): FnView | undefined {
    let view = this.fns.get(id)
    if (view !== undefined || this.fns.size >= fnsMax) return view
    view = new FnView()
    this.fns.set(id, view)
    return view
  }

  answered(id: string, free: number, nowMs: number): void {
    this.#heardMs = Math.max(this.#heardMs, nowMs)
    const view = this.#fn(id)
    if (view === undefined) return
    view.freeAnswered = free
    view.answeredMs = nowMs
    view.underWayThen = view.underWay
    view.refusals = 0
  }

  sent(id: string, memoryMb: number): void {
    const view = this.#fn(id)
    if (view === undefined) return
    if (view.told === undefined && view.claimedAt !== this.#reports) {
      view.claimedAt = this.#reports
      this.claimedMb += memoryMb
    }
    view.underWay += 1
  }

  settled(id: string): void {
    const view = this.fns.get(id)
    if (view !== undefined && view.underWay > 0) view.underWay -= 1
  }

  refused(id: string, why: Refusal, nowMs: number): void {
    if (why === 'draining') this.#drainingUntilMs = nowMs + backoffMsMax
    const view = this.#fn(id)
    // Calls that were in flight together are refused together, which counts once.
    if (view === undefined || nowMs < view.refusedUntilMs) return
    view.refusals = Math.min(view.refusals + 1, 16)
    view.refusedUntilMs = nowMs + Math.min(backoffMsMax, backoffMsMin * 2 ** (view.refusals - 1))
  }

  lost(nowMs: number): void {
    if (this.#isLost) return
    this.#losses = nowMs - this.#lostMs > steadyMs ? 1 : this.#losses + 1
    this.#isLost = true
    this.#lostMs = nowMs
    this.#outUntilMs = nowMs + Math.min(outMsMax, outMsMin * 2 ** Math.min(this.#losses - 1, 16))
    // The node may come back as a new process, so its old figures do not count.
    this.#heardMs = Number.NEGATIVE_INFINITY
  }

  back(): void {
    if (!this.#isLost) return
    this.#isLost = false
    this.#drainingUntilMs = 0
  }
}
