/**
 * Makes a node's load reports, each with the significant changes since the last. Pure. All peers
 * get the same reports; a late one catches up with a full report.
 */
import type { FnLoad } from '../exec/pool/fleet.ts'
import { isNothing, type LoadReport, type NodeLoad, nothing } from './load.ts'

/** Functions in one report: less than 100 KB of JSON. The rest follow in the next. */
export const reportFnsMax = 1000
/** A change by less than this share of the larger figure is not told. */
const materialShare = 0.5
/** Waits below this are as good as none. */
const shortMs = 10
const busyStep = 0.1
const memoryStepShare = 0.02

export class LoadReporter {
  readonly #told = new Map<string, FnLoad>()
  #node: NodeLoad | undefined

  /** Returns undefined if nothing significant changed, unless a report `isDue`. */
  next(node: NodeLoad, fns: ReadonlyMap<string, FnLoad>, isDue: boolean): LoadReport | undefined {
    const changed: Record<string, FnLoad> = {}
    let left = reportFnsMax
    for (const id of this.#told.keys()) {
      if (left === 0) break
      if (fns.has(id)) continue
      changed[id] = nothing
      this.#told.delete(id)
      left -= 1
    }
    for (const [id, load] of fns) {
      if (left === 0) break
      if (!isMaterial(this.#told.get(id) ?? nothing, load)) continue
      changed[id] = load
      if (isNothing(load)) this.#told.delete(id)
      else this.#told.set(id, load)
      left -= 1
    }
    if (left === reportFnsMax && !isDue && !isNodeMaterial(this.#node, node)) return undefined
    this.#node = node
    return { isWhole: false, node, fns: changed }
  }

  /** Everything reported so far, for a peer that is new or out of sync. */
  whole(): LoadReport[] {
    const node = this.#node
    if (node === undefined) return []
    const all = [...this.#told]
    const reports: LoadReport[] = []
    do {
      const fns = Object.fromEntries(all.splice(0, reportFnsMax))
      reports.push({ isWhole: reports.length === 0, node, fns })
    } while (all.length > 0)
    return reports
  }
}

function isMaterial(told: FnLoad, now: FnLoad): boolean {
  return (
    differs(told.free, now.free) ||
    differs(told.waiting, now.waiting) ||
    differs(told.starting, now.starting) ||
    differs(told.paused, now.paused) ||
    (told.running === 0 && told.free === 0) !== (now.running === 0 && now.free === 0) ||
    differs(Math.max(shortMs, told.waitMs), Math.max(shortMs, now.waitMs))
  )
}

/** A change from or to zero is always significant. */
function differs(told: number, now: number): boolean {
  if (told === now) return false
  return told === 0 || now === 0 || Math.abs(told - now) >= materialShare * Math.max(told, now)
}

function isNodeMaterial(told: NodeLoad | undefined, now: NodeLoad): boolean {
  if (told === undefined || told.memoryMbMax !== now.memoryMbMax) return true
  if (told.isDraining !== now.isDraining) return true
  const memoryStepMb = memoryStepShare * now.memoryMbMax
  return (
    Math.abs(told.memoryMbFree - now.memoryMbFree) > memoryStepMb ||
    Math.abs(told.busy - now.busy) > busyStep ||
    differs(told.waiting, now.waiting)
  )
}
