/** One node's view of a small cluster, for tests of single placement decisions. */
import type { FnLoad } from '../../src/exec/pool/fleet.ts'
import {
  ClusterLoad,
  type Decision,
  type FnFootprint,
  type PlacementRequest,
} from '../../src/lb/cluster-load.ts'
import { emptyLoad, type NodeLoad } from '../../src/lb/load-report.ts'

export const idle: NodeLoad = {
  memoryMbMax: 8000,
  memoryMbFree: 8000,
  memoryMbIdle: 0,
  idleMs: 0,
  busy: 0.1,
  waiting: 0,
}

export const fn: FnFootprint = { id: 'f', memoryMb: 128, concurrency: 100 }

type RequestOverrides = Partial<Omit<PlacementRequest, 'own'>> & { readonly own?: Partial<FnLoad> }

export class Nodes {
  readonly loads: ClusterLoad
  readonly self: number
  nowMs = 1000

  constructor(count: number, self = 1) {
    this.self = self
    this.loads = new ClusterLoad(self)
    const ids = Array.from({ length: count }, (_, index) => index + 1)
    this.loads.setNodes(ids.map(id => ({ id, takesCalls: true })))
    for (const id of ids) this.report(id)
  }

  /** Delivers a node's full load report. */
  report(
    id: number,
    node: Partial<NodeLoad> = {},
    fns: Record<string, Partial<FnLoad>> = {},
  ): void {
    const all = Object.entries(fns).map(([name, load]) => [name, { ...emptyLoad, ...load }])
    const report = { isWhole: true, node: { ...idle, ...node }, fns: Object.fromEntries(all) }
    this.loads.report(id, report, this.nowMs)
  }

  request(overrides: RequestOverrides = {}): PlacementRequest {
    const own = overrides.own === undefined ? undefined : { ...emptyLoad, ...overrides.own }
    return { tried: [], random: 0.5, nowMs: this.nowMs, ...overrides, own }
  }

  place(overrides: RequestOverrides = {}, of: FnFootprint = fn): Decision | undefined {
    return this.loads.place(of, this.request(overrides))
  }

  /** The function's rendezvous order. */
  order(of: FnFootprint = fn): number[] {
    return this.loads.explain(of, this.request()).seen.map(each => each.node)
  }
}
