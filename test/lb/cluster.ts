/**
 * Simulates a cluster with real pools and real placement. Messages between nodes are delayed, so
 * every node decides on stale data.
 */
import {
  type Demand,
  type Effect,
  type InstanceId,
  Pool,
  sweepMs,
} from '../../src/exec/pool/pool.ts'
import { ClusterLoad, type FnFootprint } from '../../src/lb/cluster-load.ts'
import { lacksRoom } from '../../src/lb/load-report.ts'
import { LoadReporter } from '../../src/lb/load-reporter.ts'
import { EventQueue } from './agenda.ts'
import { Cores } from './cores.ts'

export interface SimFn extends FnFootprint {
  readonly startMs: number
  readonly idleTimeoutMs: number
  /** Its calls are CPU-bound, so they share the node's cores. */
  readonly computes?: boolean
}

export interface Call {
  readonly fn: SimFn
  readonly runMs: number
  readonly arrivedMs: number
  /** The node that received the call. */
  readonly from: number
  tried: number[]
  at: number
  hasMoved?: boolean
  hasOtherRoom?: boolean
}

/** Picks the node for a call that `from` received; undefined if no node is eligible. */
export type Policy = (call: Call, cluster: Cluster) => number | undefined

export interface ClusterOptions {
  readonly nodes: number
  readonly memoryMb: number
  readonly cpus?: number
  readonly waitingMax?: number
  /** Defaults to the function's own start time. */
  readonly startMs?: () => number
  /** Defaults to fnd's placement. */
  readonly policy?: Policy | undefined
}

/** One-way latency between nodes. */
const latencyMs = 0.25
const reportMs = 100
/** Interval at which waiting calls of at least this age may move. */
const recheckMs = 50
/** Weight of a new CPU sample; one is taken in each round of reports. */
const smoothing = 0.3
const never = Number.POSITIVE_INFINITY

export class Cluster {
  readonly agenda = new EventQueue()
  readonly nodes: readonly SimNode[]
  readonly options: ClusterOptions
  /** For each call, the time until it started and until it finished. */
  readonly waits: number[] = []
  /** How often a call was sent to any node, and how often to one that it had already tried. */
  attempts = 0
  repeatedAttempts = 0
  readonly times: number[] = []
  starts = 0
  failed = 0
  forwarded = 0
  moved = 0
  evicted = 0
  #isReporting = false

  constructor(options: ClusterOptions) {
    this.options = options
    this.nodes = Array.from({ length: options.nodes }, (_, index) => new SimNode(index, this))
    const all = this.nodes.map(({ id }) => ({ id, takesCalls: true }))
    for (const node of this.nodes) node.loads.setNodes(all)
    for (const node of this.nodes) node.sendReport(true)
    this.agenda.run(latencyMs)
  }

  arrive(fn: SimFn, runMs: number, from: number): void {
    const call = { ...callOf(fn), runMs, arrivedMs: this.agenda.nowMs, from }
    this.#keepReporting()
    this.send(call)
  }

  send(call: Call): void {
    const { policy } = this.options
    const from = this.nodes[call.from]
    const to = policy === undefined ? from?.place(call) : policy(call, this)
    const node = this.nodes[to ?? -1]
    if (node === undefined || from === undefined) {
      this.failed += 1
      return
    }
    call.at = node.id
    this.attempts += 1
    if (call.tried.includes(node.id)) this.repeatedAttempts += 1
    if (node === from || policy !== undefined) {
      node.take(call)
      return
    }
    this.forwarded += 1
    from.loads.onSent(node.id, call.fn.id)
    this.agenda.after(latencyMs, () => node.take(call))
  }

  /** Makes a node unreachable for peers and clients, while it keeps running. */
  cut(id: number): void {
    for (const node of this.nodes) if (node.id !== id) node.loads.onLost(id, this.agenda.nowMs)
    const node = this.nodes[id]
    if (node !== undefined) node.isCut = true
  }

  heal(id: number): void {
    const node = this.nodes[id]
    if (node === undefined) return
    node.isCut = false
    for (const other of this.nodes) {
      if (other === node) continue
      other.loads.onReconnected(id)
      for (const report of node.reporter.fullReports())
        other.loads.report(id, report, this.agenda.nowMs)
    }
  }

  /** A call left a node: it finished, or was refused. */
  leave(call: Call, node: SimNode, isRefused: boolean): void {
    const from = this.nodes[call.from]
    if (from === undefined) return
    if (node !== from && this.options.policy === undefined) {
      const free = node.pool.loadOf(call.fn.id, this.agenda.nowMs)?.free ?? 0
      this.agenda.after(latencyMs, () => {
        from.loads.onFinished(node.id, call.fn.id)
        if (isRefused) from.loads.onRefused(node.id, call.fn.id, 'busy', this.agenda.nowMs)
        else from.loads.onResponse(node.id, call.fn.id, free, this.agenda.nowMs)
        if (isRefused) this.send(call)
      })
    }
    if (isRefused) call.tried.push(node.id)
    if (isRefused && this.options.policy !== undefined) this.failed += 1
    else if (isRefused && node === from) this.send(call)
  }

  #keepReporting(): void {
    if (this.#isReporting || this.options.policy !== undefined) return
    this.#isReporting = true
    const sendReports = () => {
      for (const node of this.nodes) node.sendReport(false)
      this.agenda.after(reportMs, sendReports)
    }
    const recheck = () => {
      for (const node of this.nodes) node.moveWaiting()
      this.agenda.after(recheckMs, recheck)
    }
    this.agenda.after(reportMs, sendReports)
    this.agenda.after(recheckMs, recheck)
  }
}

export class SimNode {
  readonly id: number
  readonly pool: Pool<Call>
  readonly loads: ClusterLoad
  readonly reporter = new LoadReporter()
  readonly cores: Cores
  busy = 0
  isCut = false
  readonly #cluster: Cluster
  readonly #fns = new Map<string, SimFn>()
  /** Calls that this node received and that wait on any node. */
  readonly waiting = new Set<Call>()
  #isTickDue = false
  #reportedMs = 0
  #isChanged = true

  constructor(id: number, cluster: Cluster) {
    this.id = id
    this.#cluster = cluster
    const { cpus = 2, memoryMb, waitingMax = 20_000 } = cluster.options
    const queue = { waitingPerFnMax: waitingMax, waitingMax, waitMs: 60_000 }
    this.pool = new Pool({ memoryMbMax: memoryMb, startsMax: 2 * cpus, cpus, ...queue })
    this.loads = new ClusterLoad(id)
    this.cores = new Cores(cluster.agenda, cpus)
  }

  get #nowMs(): number {
    return this.#cluster.agenda.nowMs
  }

  place(call: Call): number | undefined {
    const request = this.#placementRequest(call)
    const decision = this.loads.place(call.fn, request)
    call.hasOtherRoom =
      decision !== undefined && this.loads.hasOtherRoom(call.fn, decision, request)
    const cold = this.#cluster.nodes[decision?.prewarm ?? -1]
    if (cold !== undefined) this.#cluster.agenda.after(latencyMs, () => cold.#prewarm(call.fn))
    return decision?.to
  }

  #prewarm(fn: SimFn): void {
    this.#define(fn)
    this.pool.prewarm(fn.id, 1, this.#nowMs)
    this.#settle()
  }

  #placementRequest(call: Call) {
    const own = this.pool.loadOf(call.fn.id, this.#nowMs)
    return { own, tried: call.tried, random: chance(), nowMs: this.#nowMs }
  }

  #define(fn: SimFn): void {
    if (!this.#fns.has(fn.id)) {
      this.#fns.set(fn.id, fn)
      this.pool.define(demandOf(fn), this.#nowMs)
    }
    this.#isChanged = true
  }

  take(call: Call): void {
    const { fn } = call
    this.#define(fn)
    const load = this.pool.loadOf(fn.id, this.#nowMs)
    const isDeclined = call.hasOtherRoom && lacksRoom(load, fn.memoryMb, this.pool.memoryMbFree)
    const placement = isDeclined ? 'busy' : this.pool.acquire(fn.id, call, this.#nowMs)
    if (typeof placement === 'number') this.#begin(call, placement)
    else if (placement === 'waiting') this.#cluster.nodes[call.from]?.waiting.add(call)
    else this.#cluster.leave(call, this, true)
    this.#settle()
  }

  #begin(call: Call, instance: InstanceId): void {
    this.#cluster.nodes[call.from]?.waiting.delete(call)
    this.#cluster.waits.push(this.#nowMs - call.arrivedMs)
    const beganMs = this.#nowMs
    const end = () => {
      this.#isChanged = true
      const runMs = Math.max(0.01, this.#nowMs - beganMs)
      this.pool.release(instance, runMs, 'keep', this.#nowMs)
      this.#settle()
      this.#cluster.times.push(this.#nowMs - call.arrivedMs)
      this.#cluster.leave(call, this, false)
    }
    if (call.fn.computes === true) this.cores.compute(call.runMs, end)
    else this.#cluster.agenda.after(call.runMs, end)
  }

  #settle(): void {
    while (this.pool.hasEffects) for (const effect of this.pool.takeEffects()) this.#do(effect)
    if (this.#isTickDue) return
    this.#isTickDue = true
    this.#cluster.agenda.after(sweepMs, () => {
      this.#isTickDue = false
      this.pool.tick(this.#nowMs)
      this.#isChanged ||= this.pool.hasEffects || this.pool.stats().waiting > 0
      this.#settle()
    })
  }

  #do(effect: Effect<Call>): void {
    const cluster = this.#cluster
    if (effect.do === 'assign') this.#begin(effect.call, effect.instance)
    if (effect.do === 'stop' && effect.why === 'evicted') cluster.evicted += 1
    if (effect.do === 'fail') {
      cluster.nodes[effect.call.from]?.waiting.delete(effect.call)
      cluster.failed += 1
      cluster.leave(effect.call, this, false)
    }
    if (effect.do !== 'start') return
    cluster.starts += 1
    const startMs = cluster.options.startMs?.() ?? this.#fns.get(effect.key)?.startMs ?? 0
    cluster.agenda.after(startMs, () => {
      this.#isChanged = true
      this.pool.ready(effect.instance, this.#nowMs)
      this.#settle()
    })
  }

  /** Sends a load report to every node, including this one. */
  sendReport(isFirst: boolean): void {
    const nowMs = this.#nowMs
    this.busy += (this.cores.sample() - this.busy) * smoothing
    this.pool.isSaturated = this.busy > 0.85
    const isDue = isFirst || nowMs - this.#reportedMs >= 1000
    if (!this.#isChanged && !isDue) return
    this.#isChanged = false
    const { fns, ...load } = this.pool.load(nowMs)
    const report = this.reporter.next({ ...load, busy: this.busy }, fns, isDue)
    if (report === undefined) return
    this.#reportedMs = nowMs
    this.loads.report(this.id, report, nowMs)
    if (this.isCut) return
    this.#cluster.agenda.after(latencyMs, () => {
      for (const other of this.#cluster.nodes) {
        if (other !== this) other.loads.report(this.id, report, this.#nowMs)
      }
    })
  }

  /** Recalls waiting calls for which there is a better node. */
  moveWaiting(): void {
    for (const call of this.waiting) {
      if (this.#nowMs - call.arrivedMs < recheckMs) continue
      const better = this.loads.findBetterNode(
        call.fn,
        call.at,
        { ...this.#placementRequest(call), waitedMs: this.#nowMs - call.arrivedMs },
        call.hasMoved,
      )
      const at = this.#cluster.nodes[call.at]
      if (better === undefined || at === undefined) continue
      if (!at.pool.cancel(call, this.#nowMs)) continue
      this.waiting.delete(call)
      if (at !== this) this.loads.onFinished(at.id, call.fn.id)
      const to = this.#cluster.nodes[better.to]
      this.#cluster.moved += 1
      call.at = better.to
      call.hasMoved = true
      call.hasOtherRoom = false
      if (to !== this) this.loads.onSent(better.to, call.fn.id)
      this.#cluster.agenda.after(latencyMs, () => to?.take(call))
    }
  }
}

export function callOf(fn: SimFn): Call {
  return { fn, runMs: 0, arrivedMs: 0, from: 0, tried: [], at: -1 }
}

function demandOf(fn: SimFn): Demand {
  const { id: key, memoryMb, concurrency, idleTimeoutMs } = fn
  const rest = { instancesMin: 0, instancesMax: 1e6, pauseAfterMs: never }
  return { key, appId: 'app', memoryMb, concurrency, idleTimeoutMs, ...rest }
}

/** Fixed seed, so that runs are repeatable. */
let seed = 1

export function rewindChance(): void {
  seed = 1
}

export function chance(): number {
  seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0
  return seed / 2 ** 32
}
