/** What is known of one node: what it told, what came with answers, and what was sent since. */
import type { FnLoad } from '../exec/pool/fleet.ts'
import { isNothing, type LoadReport, type NodeLoad } from './load.ts'
import type { Outage } from './place.ts'

export type Refusal = 'busy' | 'draining' | 'unknown-version'

/** A node tells of itself at least once a second; one that has missed three is not counted on. */
const silentAfterMs = 3500
/** Figures that came with an answer hold until the node must have told of such a change itself. */
const answerHoldsMs = 500
const backoffMsMin = 100
const backoffMsMax = 5000
/** How long a node stays out that was lost once, and at most; doubles with each loss. */
const outMsMin = 250
const outMsMax = 60_000
/** After this long without a loss the earlier ones are forgotten. */
const steadyMs = 120_000
/** Functions of one node that are kept; what it tells of more is left out. */
const fnsMax = 10_000
const sweepMs = 10_000

/** One function on that node. */
export class FnView {
  told: FnLoad | undefined
  freeAnswered = 0
  answeredMs = Number.NEGATIVE_INFINITY
  /** Calls of this node that are there or on their way, and how many they were at the last news. */
  underWay = 0
  underWayThen = 0
  refusals = 0
  refusedUntilMs = 0
  /** Reports of the node when a call of this one last claimed memory there; -1: none has. */
  claimedAt = -1

  /** Calls that the node's figures do not hold yet. */
  get unseen(): number {
    return Math.max(0, this.underWay - this.underWayThen)
  }

  free(nowMs: number): number {
    const isAnswer = nowMs - this.answeredMs < answerHoldsMs
    return Math.max(0, (isAnswer ? this.freeAnswered : (this.told?.free ?? 0)) - this.unseen)
  }

  /** Places that come with instances on their start, and that no call has claimed. */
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
  /** Memory for the instances that calls of this node start there, since it last told. */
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
    if (report.isWhole) for (const view of this.fns.values()) view.told = undefined
    for (const id in report.fns) {
      const told = report.fns[id]
      const view = this.#fn(id)
      if (told === undefined || view === undefined) continue
      view.told = isNothing(told) ? undefined : told
      view.underWayThen = view.underWay
      view.answeredMs = Number.NEGATIVE_INFINITY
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
    if (view === undefined) return
    view.refusals = Math.min(view.refusals + 1, 16)
    view.refusedUntilMs = nowMs + Math.min(backoffMsMax, backoffMsMin * 2 ** (view.refusals - 1))
  }

  lost(nowMs: number): void {
    if (this.#isLost) return
    this.#losses = nowMs - this.#lostMs > steadyMs ? 1 : this.#losses + 1
    this.#isLost = true
    this.#lostMs = nowMs
    this.#outUntilMs = nowMs + Math.min(outMsMax, outMsMin * 2 ** Math.min(this.#losses - 1, 16))
    // It may come back as a new process, so what it had counts when it tells of it again.
    this.#heardMs = Number.NEGATIVE_INFINITY
  }

  back(): void {
    if (!this.#isLost) return
    this.#isLost = false
    this.#drainingUntilMs = 0
  }
}
