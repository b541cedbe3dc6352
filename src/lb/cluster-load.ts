/**
 * This node's view of the load of all nodes, and placement by it. Pure: time and randomness are
 * arguments.
 *
 * Reports are stale when they arrive, so calls sent since a node's last report are subtracted from
 * its capacity.
 */
import type { FnLoad } from '../exec/pool/fleet.ts'
import { crowdedShare, hasSpareCores, saturatedShare } from './busy-cores.ts'
import type { ExclusionReason, NodeCandidate } from './candidate.ts'
import {
  emptyLoad,
  isQuick,
  type LoadReport,
  type NodeAbilities,
  type NodeLoad,
} from './load-report.ts'
import { type CallRefusal, type Calls, type FnView, NodeView } from './node-view.ts'
import {
  type Choice,
  chooseBetterNode,
  chooseNode,
  type PlacementReason,
  type Standing,
  standingOf,
} from './placement.ts'
import { distanceOf, hashOf } from './rendezvous.ts'
import { chooseInstanceNode } from './spread.ts'

export interface FnFootprint {
  /** The function is a static site, and this node has its files. */
  readonly isStatic?: true
  readonly id: string
  /** Present if the app has a memory quota. */
  readonly quotaAppId?: string
  /** The limit of an instance, which is what a quota counts. */
  readonly memoryMb: number
  /** For a service: what this node expects an instance to use. */
  readonly needMb?: () => number
  /** Calls that one instance takes at a time. */
  readonly concurrency: number
  /** The total in the cluster, if the instances are spread over the nodes. */
  readonly spreadCount?: number
  /** Present if it needs the host's Node or a Docker daemon: whether a node has what it needs. */
  readonly fitsNode?: ((node: NodeAbilities | undefined) => boolean) | undefined
}

export function needMbOf(fn: FnFootprint): number {
  return fn.needMb?.() ?? fn.memoryMb
}

export interface PlacementRequest {
  /** The function's current load on this node; undefined if it has no instances or calls. */
  readonly own: FnLoad | undefined
  /** For a queued call: those that were granted to this node and have not finished. */
  readonly unfinished?: number
  /** How long the call has waited. */
  readonly waitedMs?: number
  /** Nodes that have already refused this call. */
  readonly tried: readonly number[]
  /** Uniform in [0, 1). */
  readonly random: number
  readonly nowMs: number
}

export interface Decision {
  readonly to: number
  readonly why: PlacementReason
  readonly prewarm?: number | undefined
}

/** A decision with its inputs, for operators: all nodes in the function's rendezvous order. */
export interface Explanation {
  readonly decision: Decision | undefined
  readonly seen: readonly (NodeCandidate & { readonly standing: Standing })[]
}

/** Size of the cache of rendezvous orders. */
const ordersMax = 10_000
/**
 * Forwarding this many calls in this time costs more than a local instance: a start takes tens of
 * milliseconds of CPU once, a forwarded call tens of microseconds.
 */
const oftenCalls = 500
const oftenMs = 5000
/** Only shorter calls count: a stream or a long poll gains nothing from saving the hop. */
const briefMs = 1000
/** A node whose queued calls end within this time keeps up with them. */
const shortBatchMs = 100

interface RendezvousOrder {
  readonly epoch: number
  readonly memoryMb: number
  readonly nodes: readonly NodeView[]
  /** Brief calls forwarded since `sinceMs`. */
  forwarded: number
  sinceMs: number
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] }

export class ClusterLoad {
  readonly #selfId: number
  readonly #own: NodeAbilities
  readonly #nodes = new Map<number, NodeView>()
  readonly #orders = new Map<string, RendezvousOrder>()
  /** Incremented when nodes or their weights change, which invalidates cached orders. */
  #epoch = 0
  #reportsWithFns = 0
  /** Reused for each decision, because there may be thousands a second. */
  #candidates: Mutable<NodeCandidate>[] = []

  /** `own` is read at each decision, because a node without peers does not renew its report. */
  constructor(selfId: number, own: NodeAbilities = {}) {
    this.#selfId = selfId
    this.#own = own
    this.setNodes([{ id: selfId, takesCalls: true }])
  }

  setNodes(nodes: readonly { readonly id: number; readonly takesCalls: boolean }[]): void {
    const ids = new Set(nodes.map(each => each.id))
    for (const id of this.#nodes.keys()) if (!ids.has(id)) this.#nodes.delete(id)
    for (const { id, takesCalls } of nodes) {
      const node = this.#nodes.get(id) ?? new NodeView(id)
      node.takesCalls = takesCalls
      this.#nodes.set(id, node)
    }
    this.#candidates = Array.from(this.#nodes.values(), emptyCandidate)
    this.#epoch += 1
  }

  /** Records a node's load report, which may be this node's own. */
  report(from: number, report: LoadReport, nowMs: number): void {
    const node = this.#nodes.get(from)
    if (node === undefined) return
    if (node.load?.memoryMbMax !== report.node.memoryMbMax) this.#epoch += 1
    if (report.isWhole || Object.keys(report.fns).length > 0) this.#reportsWithFns += 1
    node.onReport(report, nowMs)
  }

  /** Changes with the nodes that take calls, and with the instances that they report. */
  revision(nowMs: number): string {
    const outages = Array.from(this.#nodes.values(), node => node.outage(nowMs))
    return `${this.#epoch} ${this.#reportsWithFns} ${outages.join()}`
  }

  /** Records the count of free slots in a response. Called after `onFinished`. */
  onResponse(from: number, fnId: string, free: number, nowMs: number): void {
    this.#nodes.get(from)?.onResponse(fnId, free, nowMs)
  }

  onSent(to: number, fnId: string): void {
    this.#nodes.get(to)?.onSent(fnId, this.#orders.get(fnId)?.memoryMb ?? 0)
  }

  /** Records that a forwarded call has finished, with any outcome. */
  onFinished(to: number, fnId: string, durationMs = 0): void {
    this.#nodes.get(to)?.onFinished(fnId)
    const order = this.#orders.get(fnId)
    if (order !== undefined && durationMs < briefMs) order.forwarded += 1
  }

  /** The node stopped responding, or its connection broke. */
  onLost(id: number, nowMs: number): void {
    this.#nodes.get(id)?.onLost(nowMs)
  }

  /** The node is reachable again, and gets calls after its next report. */
  onReconnected(id: number): void {
    this.#nodes.get(id)?.onReconnected()
  }

  onRefused(id: number, fnId: string, why: CallRefusal, nowMs: number): void {
    this.#nodes.get(id)?.onRefused(fnId, why, nowMs)
  }

  /** Whether a node has sent a full report. */
  isKnown(id: number): boolean {
    return this.#nodes.get(id)?.hasFullReport === true
  }

  /** Whether a node has, or lately had, instances or calls of the function. */
  isInUse(fnId: string): boolean {
    return this.#nodes.values().some(({ id, fns }) => id !== this.#selfId && fns.has(fnId))
  }

  /** Whether the local cores are full, or clearly busier than those of a node that takes calls. */
  isLocalCrowded(nowMs: number): boolean {
    const busy = this.#nodes.get(this.#selfId)?.load?.busy ?? 0
    if (busy >= saturatedShare) return true
    for (const node of this.#nodes.values()) {
      const isSpare = node.load !== undefined && hasSpareCores(node.load.busy, busy)
      if (isSpare && node.outage(nowMs) === undefined) return true
    }
    return false
  }

  /** Undefined when no node is left to try. */
  place(fn: FnFootprint, request: PlacementRequest): Decision | undefined {
    const order = this.#orderOf(fn)
    const history = {
      isOften: order.forwarded >= oftenCalls,
      waitedMs: request.waitedMs,
      isInShortBatch: isInShortBatch(request),
    }
    const choice = chooseNode(this.#candidatesFor(fn, request), request.random, history)
    if (choice?.why === 'often' || request.nowMs - order.sinceMs > oftenMs) {
      order.forwarded = 0
      order.sinceMs = request.nowMs
    }
    return decisionOf(choice)
  }

  /** Places a call of a service that is spread over the nodes; see `chooseInstanceNode`. */
  placeSpread(fn: FnFootprint, request: PlacementRequest): Decision | 'refused' | undefined {
    const choice = chooseInstanceNode(this.#candidatesFor(fn, request), request.random)
    return choice === 'refused' ? choice : decisionOf(choice)
  }

  /** Finds a better node for a call that waits at `at`; undefined if it should keep waiting. */
  findBetterNode(
    fn: FnFootprint,
    at: number,
    request: PlacementRequest,
    hasMoved = false,
  ): Decision | undefined {
    const candidates = this.#candidatesFor(fn, request)
    const current = candidates.find(each => each.node === at)
    if (current === undefined) return this.place(fn, request)
    const { random, waitedMs } = request
    return decisionOf(chooseBetterNode(candidates, current, random, { hasMoved, waitedMs }))
  }

  /**
   * Whether the chosen node should refuse rather than evict, because another one has reported free
   * memory. Starts within the interval of reports are known only where they happen.
   */
  hasOtherRoom(fn: FnFootprint, { to, why }: Decision, request: PlacementRequest): boolean {
    if (why === 'warm' || why === 'warm-here') return false
    return this.#candidatesFor(fn, request).some(({ node, exclusion: out, busy }) => {
      const load = this.#nodes.get(node)?.load
      const hasRoom = (load?.memoryMbFree ?? 0) >= needMbOn(load, fn) && fitsQuota(load, fn)
      return node !== to && out === undefined && busy < crowdedShare && hasRoom
    })
  }

  explain(fn: FnFootprint, request: PlacementRequest): Explanation {
    const candidates = this.#candidatesFor(fn, request)
    const isOften = this.#orderOf(fn).forwarded >= oftenCalls
    return {
      decision: decisionOf(chooseNode(candidates, request.random, { isOften })),
      seen: candidates.map(each => ({ ...each, standing: standingOf(each) })),
    }
  }

  #candidatesFor(fn: FnFootprint, request: PlacementRequest): readonly NodeCandidate[] {
    const { nodes } = this.#orderOf(fn)
    const candidates = this.#candidates
    for (let index = 0; index < nodes.length; index += 1) {
      const [node, into] = [nodes[index], candidates[index]]
      if (node !== undefined && into !== undefined) this.#fillCandidate(node, fn, request, into)
    }
    if (fn.fitsNode === undefined || nodes.length === 1) return candidates
    const fits = nodes.map(({ id, load }) => fn.fitsNode?.(id === this.#selfId ? this.#own : load))
    // If no node fits, any one may get the call, and its error says what is missing.
    for (const [index, candidate] of fits.includes(true) ? candidates.entries() : []) {
      if (!fits[index]) candidate.exclusion = 'unfit'
    }
    return candidates
  }

  #fillCandidate(
    node: NodeView,
    fn: FnFootprint,
    request: PlacementRequest,
    into: Mutable<NodeCandidate>,
  ): void {
    const { nowMs } = request
    const isLocal = node.id === this.#selfId
    const view = node.fns.get(fn.id)
    const load = isLocal ? request.own : view?.lastReport
    into.node = node.id
    into.isLocal = isLocal
    into.exclusion = outageOf(node, view, request, isLocal ? this.#own : undefined)
    const calls = isLocal ? ownCalls(request) : view?.calls(nowMs)
    const { free, running, waiting } = calls ?? emptyLoad
    // The first call that reaches a node starts an instance there.
    const starting = load?.starting ?? Math.min(1, waiting)
    into.free = free
    into.startingSlots = starting * fn.concurrency - waiting
    into.running = running
    into.isAtLimit = load?.isAtLimit === true
    into.paused = load?.paused ?? 0
    into.hasInstances = load !== undefined && load.free + load.running + load.starting > 0
    into.ready = load?.ready ?? 0
    into.starting = load?.starting ?? 0
    into.isLeaving = (isLocal ? this.#own : node.load)?.isLeaving === true
    into.waitMs = load === undefined ? 0 : waitMsBehind(waiting, load)
    into.isQuick = load !== undefined && isQuick(load)
    into.busy = node.load?.busy ?? 0
    const mayStart = fitsQuota(node.load, fn)
    const needMb = needMbOn(node.load, fn)
    into.hasMemory = mayStart && (node.load?.memoryMbFree ?? 0) - node.claimedMb >= needMb
    const isTight = mayStart && !into.hasMemory && canMakeRoom(node, needMb)
    into.idleMs = isTight ? node.load?.idleMs : undefined
  }

  #orderOf(fn: FnFootprint): RendezvousOrder {
    const known = this.#orders.get(fn.id)
    const memoryMb = needMbOf(fn)
    if (known?.epoch === this.#epoch && known.memoryMb === memoryMb) return known
    const hash = hashOf(fn.id)
    const distances = Array.from(this.#nodes.values(), node => ({
      node,
      distance: distanceOf(hash, node.id, node.load?.memoryMbMax ?? 0),
    }))
    distances.sort((a, b) => {
      if (a.distance === b.distance) return a.node.id - b.node.id
      return a.distance < b.distance ? -1 : 1
    })
    const nodes = distances.map(each => each.node)
    const { forwarded = 0, sinceMs = 0 } = known ?? {}
    const order = { epoch: this.#epoch, memoryMb, nodes, forwarded, sinceMs }
    if (known === undefined && this.#orders.size >= ordersMax) {
      const [oldest = ''] = this.#orders.keys()
      this.#orders.delete(oldest)
    }
    this.#orders.set(fn.id, order)
    return order
  }
}

/**
 * Queued calls are placed in batches, so for a moment their node has far more than any other. To
 * split a short batch between busy nodes costs messages and commits, and no caller gains from it.
 */
function isInShortBatch({ own, unfinished }: PlacementRequest): boolean {
  const runMs = own?.runMs ?? 0
  return unfinished !== undefined && runMs > 0 && runMs < shortBatchMs
}

/** The calls of a function on this node. Many queued ones are placed before the pool sees them. */
function ownCalls({ own = emptyLoad, unfinished = 0 }: PlacementRequest): Calls {
  const unseen = Math.max(0, unfinished - own.running - own.waiting)
  const started = Math.min(own.free, unseen)
  const waiting = own.waiting + unseen - started
  return { free: own.free - started, running: own.running + started, waiting }
}

/** A node's own estimate lacks the calls that were sent since, and those that its queue holds. */
function waitMsBehind(waiting: number, load: FnLoad): number {
  const slots = load.free + load.running
  if (waiting <= load.waiting || slots === 0) return load.waitMs
  return Math.max(load.waitMs, ((waiting + 1) / slots) * load.runMs)
}

function outageOf(
  node: NodeView,
  view: FnView | undefined,
  request: PlacementRequest,
  own: NodeAbilities | undefined,
): ExclusionReason | undefined {
  if (request.tried.includes(node.id)) return 'asked'
  if (own !== undefined) return node.takesCalls && !own.isDraining ? undefined : 'draining'
  const outage = node.outage(request.nowMs)
  if (outage !== undefined || view === undefined) return outage
  return request.nowMs < view.refusedUntilMs ? 'refused' : undefined
}

function needMbOn(load: NodeLoad | undefined, fn: FnFootprint): number {
  if (fn.needMb === undefined || load?.needsMb === undefined) return fn.memoryMb
  return load.needsMb[fn.id] ?? fn.needMb()
}

function fitsQuota(load: NodeLoad | undefined, { quotaAppId, memoryMb }: FnFootprint): boolean {
  return quotaAppId === undefined || (load?.quotaRoomMb?.[quotaAppId] ?? memoryMb) >= memoryMb
}

function canMakeRoom({ load, claimedMb }: NodeView, memoryMb: number): boolean {
  return load !== undefined && load.memoryMbFree + load.memoryMbIdle - claimedMb >= memoryMb
}

function decisionOf(choice: Choice | undefined): Decision | undefined {
  return choice === undefined
    ? undefined
    : { to: choice.to.node, why: choice.why, prewarm: choice.prewarm?.node }
}

function emptyCandidate(node: NodeView): Mutable<NodeCandidate> {
  return {
    node: node.id,
    isLocal: false,
    exclusion: undefined,
    free: 0,
    startingSlots: 0,
    running: 0,
    paused: 0,
    hasInstances: false,
    ready: 0,
    starting: 0,
    isLeaving: false,
    waitMs: 0,
    isQuick: false,
    busy: 0,
    hasMemory: false,
    isAtLimit: false,
    idleMs: undefined,
  }
}
