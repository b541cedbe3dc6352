/**
 * Makes a node's load reports, each with the significant changes since the last. Pure. All peers
 * get the same reports; a late one catches up with a full report.
 */
import type { FnLoad } from '../exec/pool/fleet.ts'
import { emptyLoad, isEmptyLoad, type LoadReport, type NodeLoad } from './load-report.ts'

/** Functions in one report: less than 100 KB of JSON. The rest follow in the next. */
export const reportFnsMax = 1000
/** A change by less than this share of the larger figure is not reported. */
const significantShare = 0.5
/** Waits below this count as zero. */
const shortMs = 10
const busyStep = 0.1
const memoryStepShare = 0.02

export class LoadReporter {
  readonly #reported = new Map<string, FnLoad>()
  #node: NodeLoad | undefined

  /** Returns undefined if nothing significant changed, unless a report `isDue`. */
  next(node: NodeLoad, fns: ReadonlyMap<string, FnLoad>, isDue: boolean): LoadReport | undefined {
    const changed: Record<string, FnLoad> = {}
    let left = reportFnsMax
    for (const id of this.#reported.keys()) {
      if (left === 0) break
      if (fns.has(id)) continue
      changed[id] = emptyLoad
      this.#reported.delete(id)
      left -= 1
    }
    for (const [id, load] of fns) {
      if (left === 0) break
      if (!isSignificant(this.#reported.get(id) ?? emptyLoad, load)) continue
      changed[id] = load
      if (isEmptyLoad(load)) this.#reported.delete(id)
      else this.#reported.set(id, load)
      left -= 1
    }
    if (left === reportFnsMax && !isDue && !isNodeChangeSignificant(this.#node, node))
      return undefined
    this.#node = node
    return { isWhole: false, node, fns: changed }
  }

  /** Everything reported so far, for a peer that is new or out of sync. */
  fullReports(): LoadReport[] {
    const node = this.#node
    if (node === undefined) return []
    const all = [...this.#reported]
    const reports: LoadReport[] = []
    do {
      const fns = Object.fromEntries(all.splice(0, reportFnsMax))
      reports.push({ isWhole: reports.length === 0, node, fns })
    } while (all.length > 0)
    return reports
  }
}

function isSignificant(reported: FnLoad, now: FnLoad): boolean {
  return (
    reported.ready !== now.ready ||
    (now.ready !== undefined && reported.starting !== now.starting) ||
    differs(reported.free, now.free) ||
    differs(Math.max(1, reported.running), Math.max(1, now.running)) ||
    differs(reported.waiting, now.waiting) ||
    differs(reported.starting, now.starting) ||
    differs(reported.paused, now.paused) ||
    (reported.running === 0 && reported.free === 0) !== (now.running === 0 && now.free === 0) ||
    differs(Math.max(shortMs, reported.waitMs), Math.max(shortMs, now.waitMs))
  )
}

/** A change from or to zero is always significant. */
function differs(reported: number, now: number): boolean {
  if (reported === now) return false
  return (
    reported === 0 ||
    now === 0 ||
    Math.abs(reported - now) >= significantShare * Math.max(reported, now)
  )
}

function isNodeChangeSignificant(reported: NodeLoad | undefined, now: NodeLoad): boolean {
  if (reported === undefined || reported.memoryMbMax !== now.memoryMbMax) return true
  if (reported.isDraining !== now.isDraining || reported.nodeVersion !== now.nodeVersion)
    return true
  if (reported.daemon !== now.daemon || reported.isLeaving !== now.isLeaving) return true
  if (JSON.stringify(reported.quotaRoomMb) !== JSON.stringify(now.quotaRoomMb)) return true
  if (JSON.stringify(reported.needsMb) !== JSON.stringify(now.needsMb)) return true
  const memoryStepMb = memoryStepShare * now.memoryMbMax
  return (
    Math.abs(reported.memoryMbFree - now.memoryMbFree) > memoryStepMb ||
    Math.abs(reported.busy - now.busy) > busyStep ||
    differs(reported.waiting, now.waiting)
  )
}
