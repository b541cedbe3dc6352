/**
 * The invoker between the API and this node's runner. A call that finds a free slot on a warm
 * instance here runs at once; any other is placed by the known load of all nodes.
 */

import { FndError } from '../errors.ts'
import type { ActiveCall, CallAsker } from '../exec/active-call.ts'
import type { FnLoad } from '../exec/pool/fleet.ts'
import { routeId } from '../store/state/objects.ts'
import type { FnRoute } from '../store/state/state.ts'
import { parseCall, ReplyReader, stampOf } from './call-wire.ts'
import type { HandOffParts } from './hand-off.ts'
import { isQuick, lacksRoom } from './load.ts'
import type { Decision, Explanation, Loads, Placeable } from './loads.ts'
import { PlacedCall, type Placer, type Sent } from './placed-call.ts'
import { PlacementStats } from './placement-stats.ts'
import { ServedCall, type ServedRequest } from './served-call.ts'

/** Functions on this node. */
export interface Here {
  call(route: FnRoute, asker: CallAsker): void
  loadOf(route: FnRoute): FnLoad | undefined
  withdraw(call: ActiveCall): boolean
  memoryMbFree(): number
  /** Memory and concurrency of one instance. */
  sizeOf(route: FnRoute): { readonly memoryMb: number; readonly concurrency: number }
}

export interface BalancerParts {
  readonly selfId: number
  readonly here: Here
  readonly loads: Loads
  readonly routeOf: (fnId: string) => FnRoute | undefined
  /** Sends a call; undefined when that node cannot be asked now. */
  readonly invoke: (to: number, call: PlacedCall) => Sent | undefined
  /** Logs that a node broke the protocol, and closes the connection to it. */
  readonly reject: (nodeId: number, what: string) => void
  readonly warm: HandOffParts['warm']
  readonly waitMs: number
  readonly newCallId: () => string
  readonly nowMs: () => number
  /** Uniform in [0, 1). */
  readonly random: () => number
}

/** Interval of `look`. */
export const lookEveryMs = 50
/** Only calls of this age get a listener for their caller's disconnect, which is costly. */
const watchedFromMs = 100
/** A wait shorter than this is not worth a move. */
const movedFromMs = 50

export class Balancer implements Placer {
  readonly #parts: BalancerParts
  readonly #placed = new Set<PlacedCall>()
  /** Functions for which an instance is being started ahead of their calls. */
  readonly #prewarming = new Set<string>()
  readonly #replies = new ReplyReader()
  #sizes = new WeakMap<FnRoute, Placeable>()
  /** No other node can be reached. */
  isAlone = true
  /** Calls in flight to other nodes, and from them. */
  #away = 0
  #serving = 0
  #onQuiet: (() => void) | undefined
  /** This node's cores are busy and another's are not, so a warm slot here may not be best. */
  isCrowded = false
  isDraining = false
  /** Counts synchronous calls, so that the queue can give way to them. */
  arrived = 0
  /** Queued calls that were placed on this node and have not ended, by function. */
  readonly #queuedHere = new Map<string, number>()
  readonly stats = new PlacementStats()

  constructor(parts: BalancerParts) {
    this.#parts = parts
  }

  get selfId(): number {
    return this.#parts.selfId
  }

  get waitMs(): number {
    return this.#parts.waitMs
  }

  call(route: FnRoute, asker: CallAsker): void {
    const { here } = this.#parts
    this.arrived += 1
    if (this.isAlone) return here.call(route, asker)
    const load = here.loadOf(route)
    const isWarm = load !== undefined && load.free > 0 && !this.isDraining
    if (isWarm && (!this.isCrowded || isQuick(load))) {
      this.stats.direct += 1
      return here.call(route, asker)
    }
    const call = new PlacedCall(this, this.#parts.newCallId(), route, asker)
    this.#placed.add(call)
    call.place()
  }

  /** The node for a queued call; undefined when only those to `avoid` are left. */
  placeQueued(route: FnRoute, avoid: readonly number[]): number | undefined {
    if (this.isAlone) return this.#alone(avoid)?.to
    const ask = this.#ask(route, avoid)
    if (ask.own !== undefined) {
      // Many are placed at once, before the pool has seen the first of them.
      const { free, running, waiting } = ask.own
      const unseen = Math.max(0, (this.#queuedHere.get(route.fn.id) ?? 0) - running - waiting)
      ask.own = {
        ...ask.own,
        free: Math.max(0, free - unseen),
        running: running + Math.min(free, unseen),
      }
    }
    const decision = this.#parts.loads.place(this.#sizeOf(route), ask)
    // No caller waits for a queued call, so it can take the cold start itself.
    return decision?.prewarm ?? decision?.to
  }

  /** A queued call was given to a node (1), or is over there (-1). */
  countQueued(node: number, fnId: string, change: 1 | -1): void {
    const { loads, selfId } = this.#parts
    if (node !== selfId) return change === 1 ? loads.sent(node, fnId) : loads.settled(node, fnId)
    const count = (this.#queuedHere.get(fnId) ?? 0) + change
    if (count === 0) this.#queuedHere.delete(fnId)
    else this.#queuedHere.set(fnId, count)
  }

  /** A call that another node sent here. */
  serve(request: ServedRequest, text: string): void {
    const { here, routeOf } = this.#parts
    const head = parseCall(text)
    if (head === undefined) {
      this.#parts.reject(request.from, 'a bad call')
      return request.fail(new FndError('invalid-field'), false)
    }
    const route = routeOf(head.fnId)
    if (route === undefined || stampOf(route) < head.stamp) {
      return request.fail(new FndError('version-unknown'), false)
    }
    if (this.isDraining) return request.fail(new FndError('shutting-down'), false)
    if (head.hasOtherRoom && this.#lacksRoom(route)) {
      return request.fail(new FndError('call-moved'), false)
    }
    this.stats.served += 1
    this.#serving += 1
    request.ended = () => {
      this.#serving -= 1
      this.#onQuiet?.()
    }
    const free = () => here.loadOf(route)?.free ?? 0
    const withdraw = (call: ActiveCall) => here.withdraw(call)
    here.call(route, new ServedCall(request, head, { free, withdraw }))
  }

  /** Resolves when no call is on its way between this node and another any more. */
  async quiet(): Promise<void> {
    while (this.#placed.size + this.#away + this.#serving > 0) {
      await new Promise<void>(resolve => {
        this.#onQuiet = resolve
      })
    }
  }

  /** Where the next call would run, and what that rests on. */
  explain(route: FnRoute): Explanation {
    return this.#parts.loads.explain(this.#sizeOf(route), this.#ask(route, []))
  }

  /** The node that gets a function's calls when this one takes none. */
  heirOf(fnId: string): number | undefined {
    const { loads, routeOf, selfId } = this.#parts
    const route = routeOf(fnId)
    if (route === undefined) return undefined
    const ask = { own: undefined, tried: [selfId], random: 0, nowMs: this.nowMs() }
    return loads.place(this.#sizeOf(route), ask)?.to
  }

  /** Called when a bundle arrives, since its manifest may set a function's concurrency. */
  forgetSizes(): void {
    this.#sizes = new WeakMap()
  }

  /** Moves or times out waiting calls, and watches for callers that disconnect. */
  look(): void {
    const nowMs = this.nowMs()
    for (const call of [...this.#placed]) {
      const ageMs = nowMs - call.arrivedMs
      if (!call.isWatched && ageMs >= watchedFromMs) this.#watch(call)
      if (!call.isWaiting) continue
      if (call.isOverdue) call.recall()
      else if (ageMs >= movedFromMs) this.#moveIfBetter(call, nowMs)
    }
  }

  #watch(call: PlacedCall): void {
    call.isWatched = true
    const { signal } = call.caller
    if (signal.aborted) call.leave()
    else signal.addEventListener('abort', () => call.leave(), { once: true })
  }

  #moveIfBetter(call: PlacedCall, nowMs: number): void {
    const { loads } = this.#parts
    const fn = this.#sizeOf(call.route)
    const better = loads.better(
      fn,
      call.at,
      this.#ask(call.route, call.tried, nowMs),
      call.hasMoved,
    )
    if (better === undefined || better.to === call.at) return
    this.stats.moved += 1
    call.recall(better)
  }

  #lacksRoom(route: FnRoute): boolean {
    const { here } = this.#parts
    return lacksRoom(here.loadOf(route), this.#sizeOf(route).memoryMb, here.memoryMbFree())
  }

  #sizeOf(route: FnRoute): Placeable {
    let size = this.#sizes.get(route)
    if (size === undefined) {
      size = { id: routeId(route), ...this.#parts.here.sizeOf(route) }
      this.#sizes.set(route, size)
    }
    return size
  }

  #ask(route: FnRoute, tried: readonly number[], nowMs = this.nowMs()) {
    const { here, random } = this.#parts
    return { own: here.loadOf(route), tried, random: random(), nowMs }
  }

  // The `Placer` interface.

  nowMs(): number {
    return this.#parts.nowMs()
  }

  decide(call: PlacedCall): Decision | undefined {
    const { route, tried } = call
    const fn = this.#sizeOf(route)
    const { loads } = this.#parts
    const ask = this.#ask(route, tried)
    const decision = loads.place(fn, ask)
    call.hasOtherRoom = decision !== undefined && loads.hasOtherRoom(fn, decision, ask)
    if (decision?.prewarm !== undefined) void this.#prewarm(decision.prewarm, fn.id)
    return decision ?? this.#alone(tried) ?? this.#lastResort(fn, call)
  }

  /** A stopping node cannot wait out a backoff, so it also tries the nodes that are in one. */
  #lastResort(fn: Placeable, { route, tried }: PlacedCall): Decision | undefined {
    if (!this.isDraining) return undefined
    const { seen } = this.#parts.loads.explain(fn, this.#ask(route, tried))
    const to = seen.find(({ out }) => out === 'refused' || out === 'lost')
    return to && { to: to.node, why: 'soonest' }
  }

  async #prewarm(node: number, id: string): Promise<void> {
    if (this.#prewarming.has(id)) return
    this.#prewarming.add(id)
    try {
      await this.#parts.warm(node, [{ id, places: 1 }])
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      this.#parts.loads.refused(node, id, 'busy', this.nowMs())
    } finally {
      this.#prewarming.delete(id)
    }
  }

  /** A node that is drained still runs what nobody else takes. */
  #alone(tried: readonly number[]): Decision | undefined {
    return tried.includes(this.selfId) ? undefined : { to: this.selfId, why: 'soonest' }
  }

  runHere(call: PlacedCall): void {
    const isDeclined = call.hasOtherRoom && this.#lacksRoom(call.route)
    if (isDeclined) call.failed(call, new FndError('call-moved'))
    else this.#parts.here.call(call.route, call)
  }

  send(call: PlacedCall, to: number): Sent | undefined {
    const { loads, invoke } = this.#parts
    loads.sent(to, routeId(call.route))
    this.#away += 1
    return invoke(to, call)
  }

  withdraw(call: ActiveCall): boolean {
    return this.#parts.here.withdraw(call)
  }

  readReply(text: string, from: number) {
    const reply = this.#replies.read(text)
    if (reply === undefined) this.#parts.reject(from, 'a bad answer to a call')
    return reply
  }

  refused(call: PlacedCall, by: number, why: Parameters<Loads['refused']>[2]): void {
    this.stats.refused += 1
    if (by !== this.selfId) this.#parts.loads.refused(by, routeId(call.route), why, this.nowMs())
  }

  settled(call: PlacedCall, at: number, free: number | undefined): void {
    if (at === this.selfId) return
    const { loads } = this.#parts
    this.#away -= 1
    this.#onQuiet?.()
    loads.settled(at, routeId(call.route))
    if (free !== undefined) loads.answered(at, routeId(call.route), free, this.nowMs())
  }

  over(call: PlacedCall): void {
    this.#placed.delete(call)
    if (call.decision !== undefined) {
      const isHere = call.decision.to === this.selfId
      this.stats.count(isHere, call.decision.why, call.phases(call.answeredMs).wayMs ?? 0)
    }
    this.#onQuiet?.()
  }
}
