/** Exchanges load reports between nodes: soon after a change, and at least once a second. */
import { FndError } from '../errors.ts'
import type { PoolLoad } from '../exec/pool/inventory.ts'
import type { LoadReport, NodeLoad } from './load.ts'
import { LoadReporter } from './load-reporter.ts'
import type { Loads } from './loads.ts'

export interface LoadExchangeParts {
  readonly selfId: number
  readonly loads: Loads
  readonly own: () => PoolLoad & Pick<NodeLoad, 'busy' | 'isDraining'>
  /** Nodes that take calls from here. */
  readonly others: () => readonly number[]
  /** Resolves with what `heard` returned on that node. Rejects with `FndError`. */
  readonly tell: (to: number, report: LoadReport) => Promise<boolean>
  readonly nowMs: () => number
}

/** Interval of `look`. */
export const tellEveryMs = 100
const dueMs = 1000

export class LoadExchange {
  readonly #parts: LoadExchangeParts
  readonly #reporter = new LoadReporter()
  /** For each peer: whether a report is in flight, and whether it has all earlier ones. */
  readonly #told = new Map<number, { isBusy: boolean; isInSync: boolean }>()
  #toldMs = Number.NEGATIVE_INFINITY

  constructor(parts: LoadExchangeParts) {
    this.#parts = parts
  }

  /** To be called every `tellEveryMs`. */
  look(): void {
    const { own, loads, selfId, others, nowMs } = this.#parts
    const { fns, ...node } = own()
    const atMs = nowMs()
    const report = this.#reporter.next(node, fns, atMs - this.#toldMs >= dueMs)
    if (report !== undefined) {
      this.#toldMs = atMs
      loads.report(selfId, report, atMs)
    }
    const ids = others()
    for (const id of this.#told.keys()) if (!ids.includes(id)) this.#told.delete(id)
    for (const id of ids) this.#tell(id, report)
  }

  /**
   * Takes another node's report. Returns false to ask for a full one: this node may have restarted
   * since the last, or not have known the sender yet.
   */
  heard(from: number, report: LoadReport): boolean {
    const { loads, nowMs } = this.#parts
    loads.report(from, report, nowMs())
    return loads.isKnown(from)
  }

  /** A peer that missed a report gets a full one, since changes are sent only once. */
  #tell(id: number, report: LoadReport | undefined): void {
    const state = this.#told.get(id) ?? { isBusy: false, isInSync: false }
    this.#told.set(id, state)
    if (state.isBusy) {
      if (report !== undefined) state.isInSync = false
      return
    }
    const reports = state.isInSync ? (report === undefined ? [] : [report]) : this.#reporter.whole()
    if (reports.length === 0) return
    state.isBusy = true
    state.isInSync = true
    void this.#send(id, reports, state)
  }

  async #send(
    id: number,
    reports: readonly LoadReport[],
    state: { isBusy: boolean; isInSync: boolean },
  ): Promise<void> {
    try {
      for (const report of reports) {
        if (!(await this.#parts.tell(id, report))) state.isInSync = false
      }
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      state.isInSync = false
    } finally {
      state.isBusy = false
    }
  }
}
