/**
 * This node's view of the load of all nodes, and placement by it. Pure: time and randomness are
 * arguments.
 *
 * Reports are stale when they arrive, so calls sent since a node's last report are subtracted from
 * its capacity.
 */
import type { FnLoad } from '../exec/pool/fleet.ts'
import { isQuick, type LoadReport } from './load.ts'
import { type FnView, NodeView, type Refusal } from './node-view.ts'
import {
  better,
  type Choice,
  crowdedShare,
  type Outage,
  type Place,
  place,
  quietShare,
  type Standing,
  standingOf,
  type Why,
} from './place.ts'
import { distanceOf, hashOf } from './rendezvous.ts'

export interface Placeable {
  readonly id: string
  readonly memoryMb: number
  /** Calls that one instance takes at a time. */
  readonly concurrency: number
}

export interface Ask {
  /** The function's current load on this node; undefined if it has nothing here. */
  readonly own: FnLoad | undefined
  /** Nodes that this call was sent to in vain. */
  readonly tried: readonly number[]
  /** 0 to 1. */
  readonly random: number
  readonly nowMs: number
}

export interface Decision {
  readonly to: number
  readonly why: Why
  readonly prewarm?: number | undefined
}

/** For people: all nodes in the function's order, and what the decision was made of. */
export interface Explanation {
  readonly decision: Decision | undefined
  readonly seen: readonly (Place & { readonly standing: Standing })[]
}

/** Size of the cache of rendezvous orders. */
const ordersMax = 10_000
/**
 * Forwarding this many calls in this time costs more than a local instance: a start takes tens of
 * milliseconds of CPU once, a forwarded call tens of microseconds.
 */
const oftenCalls = 500
const oftenMs = 5000

interface Order {
  readonly epoch: number
  readonly memoryMb: number
  readonly nodes: readonly NodeView[]
  /** Calls forwarded since `sinceMs`. */
  sentOn: number
  sinceMs: number
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] }

export class Loads {
  readonly #selfId: number
  readonly #nodes = new Map<number, NodeView>()
  readonly #orders = new Map<string, Order>()
  /** Incremented when nodes or their weights change, which invalidates cached orders. */
  #epoch = 0
  /** Reused for each decision, because there may be thousands a second. */
  #places: Mutable<Place>[] = []

  constructor(selfId: number) {
    this.#selfId = selfId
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
    this.#places = Array.from(this.#nodes.values(), emptyPlace)
    this.#epoch += 1
  }

  /** Takes a node's load report, which may be this node's own. */
  report(from: number, report: LoadReport, nowMs: number): void {
    const node = this.#nodes.get(from)
    if (node === undefined) return
    if (node.load?.memoryMbMax !== report.node.memoryMbMax) this.#epoch += 1
    node.hear(report, nowMs)
  }

  /** Takes the count of free slots that came with an answer. Called after `settled`. */
  answered(from: number, fnId: string, free: number, nowMs: number): void {
    this.#nodes.get(from)?.answered(fnId, free, nowMs)
  }

  sent(to: number, fnId: string): void {
    this.#nodes.get(to)?.sent(fnId, this.#orders.get(fnId)?.memoryMb ?? 0)
  }

  /** A call that was sent is over, however it ended. */
  settled(to: number, fnId: string): void {
    this.#nodes.get(to)?.settled(fnId)
  }

  /** The node stopped responding, or its connection broke. */
  lost(id: number, nowMs: number): void {
    this.#nodes.get(id)?.lost(nowMs)
  }

  /** The node is reachable again, and gets calls after its next report. */
  back(id: number): void {
    this.#nodes.get(id)?.back()
  }

  refused(id: number, fnId: string, why: Refusal, nowMs: number): void {
    this.#nodes.get(id)?.refused(fnId, why, nowMs)
  }

  /** Whether a node has sent a full report. */
  isKnown(id: number): boolean {
    return this.#nodes.get(id)?.hasFullReport === true
  }

  /** Cores are full here, and not on some other node that takes calls. */
  isCrowdedHere(nowMs: number): boolean {
    const isFull = (this.#nodes.get(this.#selfId)?.load?.busy ?? 0) >= crowdedShare
    if (!isFull) return false
    for (const node of this.#nodes.values()) {
      const { load } = node
      const isQuiet = load !== undefined && load.busy < quietShare
      if (isQuiet && node.id !== this.#selfId && node.outage(nowMs) === undefined) return true
    }
    return false
  }

  /** Undefined when no node is left to ask. */
  place(fn: Placeable, ask: Ask): Decision | undefined {
    const order = this.#orderOf(fn)
    const choice = place(this.#look(fn, ask), ask.random, order.sentOn >= oftenCalls)
    if (choice?.why === 'often' || ask.nowMs - order.sinceMs > oftenMs) {
      order.sentOn = 0
      order.sinceMs = ask.nowMs
    }
    if (choice?.to.isHere === false) order.sentOn += 1
    return decisionOf(choice)
  }

  /** For a call that waits at `at` and has not begun; undefined: let it wait. */
  better(fn: Placeable, at: number, ask: Ask, hasMoved = false): Decision | undefined {
    const places = this.#look(fn, ask)
    const where = places.find(each => each.node === at)
    if (where === undefined) return this.place(fn, ask)
    return decisionOf(better(places, where, ask.random, hasMoved))
  }

  /**
   * Whether the chosen node should refuse rather than evict, because another one has reported free
   * memory. Starts within the interval of reports are known only where they happen.
   */
  hasOtherRoom(fn: Placeable, { to, why }: Decision, ask: Ask): boolean {
    if (why === 'warm' || why === 'warm-here') return false
    return this.#look(fn, ask).some(({ node, out, busy }) => {
      const freeMb = this.#nodes.get(node)?.load?.memoryMbFree ?? 0
      return node !== to && out === undefined && busy < crowdedShare && freeMb >= fn.memoryMb
    })
  }

  explain(fn: Placeable, ask: Ask): Explanation {
    const places = this.#look(fn, ask)
    return {
      decision: decisionOf(place(places, ask.random, this.#orderOf(fn).sentOn >= oftenCalls)),
      seen: places.map(each => ({ ...each, standing: standingOf(each) })),
    }
  }

  #look(fn: Placeable, ask: Ask): readonly Place[] {
    const { nodes } = this.#orderOf(fn)
    const places = this.#places
    for (let index = 0; index < nodes.length; index += 1) {
      const [node, into] = [nodes[index], places[index]]
      if (node !== undefined && into !== undefined) this.#lookAt(node, fn, ask, into)
    }
    return places
  }

  #lookAt(node: NodeView, fn: Placeable, ask: Ask, into: Mutable<Place>): void {
    const { nowMs } = ask
    const isHere = node.id === this.#selfId
    const view = node.fns.get(fn.id)
    const load = isHere ? ask.own : view?.told
    into.node = node.id
    into.isHere = isHere
    into.out = outageOf(node, view, ask, isHere)
    into.free = isHere ? (load?.free ?? 0) : (view?.free(nowMs) ?? 0)
    if (isHere) into.coming = load === undefined ? 0 : load.starting * fn.concurrency - load.waiting
    else into.coming = view?.coming(fn.concurrency) ?? 0
    into.running = (load?.running ?? 0) + (isHere ? 0 : (view?.unseen ?? 0))
    into.paused = load?.paused ?? 0
    into.hasInstances = load !== undefined && load.free + load.running + load.starting > 0
    into.waitMs = load?.waitMs ?? 0
    into.isQuick = load !== undefined && isQuick(load)
    into.busy = node.load?.busy ?? 0
    into.hasMemory = (node.load?.memoryMbFree ?? 0) - node.claimedMb >= fn.memoryMb
    const isTight = !into.hasMemory && canMakeRoom(node, fn.memoryMb)
    into.idleMs = isTight ? node.load?.idleMs : undefined
  }

  #orderOf(fn: Placeable): Order {
    const known = this.#orders.get(fn.id)
    if (known?.epoch === this.#epoch && known.memoryMb === fn.memoryMb) return known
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
    const { sentOn = 0, sinceMs = 0 } = known ?? {}
    const order = { epoch: this.#epoch, memoryMb: fn.memoryMb, nodes, sentOn, sinceMs }
    if (known === undefined && this.#orders.size >= ordersMax) {
      const [oldest = ''] = this.#orders.keys()
      this.#orders.delete(oldest)
    }
    this.#orders.set(fn.id, order)
    return order
  }
}

function outageOf(
  node: NodeView,
  view: FnView | undefined,
  ask: Ask,
  isHere: boolean,
): Outage | undefined {
  if (ask.tried.includes(node.id)) return 'asked'
  if (isHere) return node.takesCalls && !node.load?.isDraining ? undefined : 'draining'
  const outage = node.outage(ask.nowMs)
  if (outage !== undefined || view === undefined) return outage
  return ask.nowMs < view.refusedUntilMs ? 'refused' : undefined
}

function canMakeRoom({ load, claimedMb }: NodeView, memoryMb: number): boolean {
  return load !== undefined && load.memoryMbFree + load.memoryMbIdle - claimedMb >= memoryMb
}

function decisionOf(choice: Choice | undefined): Decision | undefined {
  return choice === undefined
    ? undefined
    : { to: choice.to.node, why: choice.why, prewarm: choice.prewarm?.node }
}

function emptyPlace(node: NodeView): Mutable<Place> {
  return {
    node: node.id,
    isHere: false,
    out: undefined,
    free: 0,
    coming: 0,
    running: 0,
    paused: 0,
    hasInstances: false,
    waitMs: 0,
    isQuick: false,
    busy: 0,
    hasMemory: false,
    idleMs: undefined,
  }
}
