/** Exchanges load reports between nodes: soon after a change, and at least once a second. */
import { FndError } from '../base/errors.ts'
import type { PoolLoad } from '../exec/pool/inventory.ts'
import type { ClusterLoad } from './cluster-load.ts'
import type { LoadReport, NodeAbilities, NodeLoad } from './load-report.ts'
import { LoadReporter } from './load-reporter.ts'

export interface LoadExchangeDeps {
  readonly selfId: number
  readonly loads: ClusterLoad
  readonly own: () => PoolLoad & NodeAbilities & Pick<NodeLoad, 'busy'>
  /** Peers that accept calls from this node. */
  readonly others: () => readonly number[]
  /** Resolves with what `receive` returned on that node. Rejects with `FndError`. */
  readonly send: (to: number, report: LoadReport) => Promise<boolean>
  readonly nowMs: () => number
}

/** Intervals of `tick`: while the load may change, and otherwise. */
export const loadExchangeTickMs = 100
export const loadExchangeRestMs = 1000
/** A tick may come slightly early. */
const dueMs = 0.85 * loadExchangeRestMs

export class LoadExchange {
  readonly #deps: LoadExchangeDeps
  readonly #reporter = new LoadReporter()
  /** For each peer: whether a report is in flight, and whether it has all earlier ones. */
  readonly #peers = new Map<number, { isBusy: boolean; isInSync: boolean }>()
  readonly #sending = new Set<Promise<void>>()
  #reportedMs = Number.NEGATIVE_INFINITY

  constructor(deps: LoadExchangeDeps) {
    this.#deps = deps
  }

  /** Whether a peer lacks a report, which the next tick sends. */
  get isBehind(): boolean {
    return this.#peers.values().some(({ isInSync }) => !isInSync)
  }

  tick(): void {
    const { own, loads, selfId, others, nowMs } = this.#deps
    const { fns, ...node } = own()
    const atMs = nowMs()
    const report = this.#reporter.next(node, fns, atMs - this.#reportedMs >= dueMs)
    if (report !== undefined) {
      this.#reportedMs = atMs
      loads.report(selfId, report, atMs)
    }
    // A new node gets its row after its first reports, which were dropped for lack of one.
    if (!loads.isKnown(selfId))
      for (const whole of this.#reporter.fullReports()) loads.report(selfId, whole, atMs)
    const ids = others()
    for (const id of this.#peers.keys()) if (!ids.includes(id)) this.#peers.delete(id)
    for (const id of ids) this.#syncPeer(id, report)
  }

  /** Resolves when each peer has received the present load, or sending it has failed. */
  async flush(): Promise<void> {
    this.tick()
    await Promise.all(this.#sending)
    // A peer to which an earlier report was in flight gets the present one only now.
    this.tick()
    await Promise.all(this.#sending)
  }

  /**
   * Records a peer's report. Returns false to request a full one: this node may have restarted
   * since the last, or not have known the sender yet.
   */
  receive(from: number, report: LoadReport): boolean {
    const { loads, nowMs } = this.#deps
    loads.report(from, report, nowMs())
    return loads.isKnown(from)
  }

  /** A peer that missed a report gets a full one, since changes are sent only once. */
  #syncPeer(id: number, report: LoadReport | undefined): void {
    const state = this.#peers.getOrInsert(id, { isBusy: false, isInSync: false })
    if (state.isBusy) {
      if (report !== undefined) state.isInSync = false
      return
    }
    const reports = state.isInSync
      ? report === undefined
        ? []
        : [report]
      : this.#reporter.fullReports()
    if (reports.length === 0) return
    state.isBusy = true
    state.isInSync = true
    const sending = this.#send(id, reports, state).finally(() => this.#sending.delete(sending))
    this.#sending.add(sending)
  }

  async #send(
    id: number,
    reports: readonly LoadReport[],
    state: { isBusy: boolean; isInSync: boolean },
  ): Promise<void> {
    try {
      for (const report of reports) {
        if (!(await this.#deps.send(id, report))) state.isInSync = false
      }
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      state.isInSync = false
    } finally {
      state.isBusy = false
    }
  }
}
