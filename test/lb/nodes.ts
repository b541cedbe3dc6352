/** A few nodes as one of them knows them, for tests that look at single decisions. */
import type { FnLoad } from '../../src/exec/pool/fleet.ts'
import { type NodeLoad, nothing } from '../../src/lb/load.ts'
import { type Ask, type Decision, Loads, type Placeable } from '../../src/lb/loads.ts'

export const idle: NodeLoad = {
  memoryMbMax: 8000,
  memoryMbFree: 8000,
  memoryMbIdle: 0,
  idleMs: 0,
  busy: 0.1,
  waiting: 0,
}

export const fn: Placeable = { id: 'f', memoryMb: 128, concurrency: 100 }

type Given = Partial<Omit<Ask, 'own'>> & { readonly own?: Partial<FnLoad> }

export class Nodes {
  readonly loads: Loads
  readonly self: number
  nowMs = 1000

  constructor(count: number, self = 1) {
    this.self = self
    this.loads = new Loads(self)
    const ids = Array.from({ length: count }, (_, index) => index + 1)
    this.loads.setNodes(ids.map(id => ({ id, takesCalls: true })))
    for (const id of ids) this.tell(id)
  }

  /** One node tells all that it has. */
  tell(id: number, node: Partial<NodeLoad> = {}, fns: Record<string, Partial<FnLoad>> = {}): void {
    const all = Object.entries(fns).map(([name, load]) => [name, { ...nothing, ...load }])
    const report = { isWhole: true, node: { ...idle, ...node }, fns: Object.fromEntries(all) }
    this.loads.report(id, report, this.nowMs)
  }

  ask(given: Given = {}): Ask {
    const own = given.own === undefined ? undefined : { ...nothing, ...given.own }
    return { tried: [], random: 0.5, nowMs: this.nowMs, ...given, own }
  }

  place(given: Given = {}, of: Placeable = fn): Decision | undefined {
    return this.loads.place(of, this.ask(given))
  }

  /** The function's order. */
  order(of: Placeable = fn): number[] {
    return this.loads.explain(of, this.ask()).seen.map(each => each.node)
  }
}
