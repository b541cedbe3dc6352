/**
 * Routes calls between the gateway and the runners of all nodes. There is no central scheduler:
 * nodes exchange load reports (`load-exchange.ts`), and each places the calls that it receives.
 *
 * A call that finds a free slot on a local warm instance normally runs at once. Any other becomes a
 * `PlacedCall`, which is offered to the node that `placement.ts` chooses, and to the next if that
 * one refuses. While it waits, `tick` may move it to a better node. Once it has started it is never
 * sent again, and a forwarded call is never forwarded further. Calls of a function with a volume or
 * a private port go only to the one node that runs it, and those of a service with a fixed number
 * of instances only to the nodes that have them.
 */

import { FndError } from '../base/errors.ts'
import { contain, unitOfRoute } from '../base/faults.ts'
import type { ActiveCall, CallRequest } from '../exec/calls/active-call.ts'
import type { FnLoad } from '../exec/pool/fleet.ts'
import { quotaMbOf } from '../model/memory-quota.ts'
import { hasPrivatePorts } from '../model/network/private-ports.ts'
import { routeId } from '../model/objects.ts'
import type { FnRoute } from '../store/state/state.ts'
import { parseCallHead, ResponseHeadReader, stampOf } from './call-wire.ts'
import type { ClusterLoad, Decision, Explanation, FnFootprint } from './cluster-load.ts'
import { needMbOf } from './cluster-load.ts'
import type { HandOffDeps } from './hand-off.ts'
import { soleKeeperOf } from './keeper.ts'
import { emptyLoad, isEmptyLoad, isQuick, lacksRoom } from './load-report.ts'
import { type ForwardedRequest, PlacedCall, type Placer } from './placed-call.ts'
import { PlacementStats } from './placement-stats.ts'
import { ServedCall, type ServedRequest } from './served-call.ts'
import { hostsInstance, planSpread, type SpreadPlan } from './spread.ts'

/** Runs functions on this node. */
export interface LocalExecutor {
  call(route: FnRoute, request: CallRequest): void
  loadOf(route: FnRoute): FnLoad | undefined
  withdraw(call: ActiveCall): boolean
  memoryMbFree(): number
  /** Memory and concurrency of one instance. */
  sizeOf(route: FnRoute): Omit<FnFootprint, 'id'>
}

/** Locates the functions that have a volume. */
export interface VolumeHomes {
  /** Undefined for any other function, and 0 until its volume has been created. */
  homeOf(route: FnRoute): number | undefined
  /** Why a call should not wait for the home. */
  failureOf(route: FnRoute): FndError | undefined
}

export interface BalancerDeps {
  /** Asks for `tick` to be called until it returns false. */
  readonly wake?: () => void
  readonly volumes?: VolumeHomes | undefined
  readonly selfId: number
  readonly local: LocalExecutor
  readonly loads: ClusterLoad
  readonly routeOf: (fnId: string) => FnRoute | undefined
  /** Sends a call; undefined when that node cannot be reached now. */
  readonly invoke: (to: number, call: PlacedCall) => ForwardedRequest | undefined
  /** Logs that a node broke the protocol, and closes the connection to it. */
  readonly reject: (nodeId: number, violation: string) => void
  readonly prewarm: HandOffDeps['prewarm']
  /** Whether a peer is connected for calls. */
  readonly takesCalls?: (node: number) => boolean
  readonly waitMs: number
  readonly newCallId: () => string
  readonly nowMs: () => number
  /** Uniform in [0, 1). */
  readonly random: () => number
}

/** Interval of `tick`. */
export const balancerTickMs = 50
/** Only calls of this age get a listener for their caller's disconnect, which is costly. */
const watchedFromMs = 100
/** A wait shorter than this is not worth a move. */
const movedFromMs = 50

/** With more calls than this in placement, none waits for a volume. */
const heldMax = 2000

export class Balancer implements Placer {
  readonly #deps: BalancerDeps
  readonly #placed = new Set<PlacedCall>()
  /** Functions for which an instance is being started ahead of their calls. */
  readonly #prewarming = new Set<string>()
  readonly #responses = new ResponseHeadReader()
  #sizes = new WeakMap<FnRoute, FnFootprint>()
  /** No other node can be reached. */
  isAlone = true
  /** Calls in flight to other nodes, and from them. */
  #outgoing = 0
  #incoming = 0
  #onIdle: (() => void) | undefined
  /** This node's cores are so busy that a warm slot here may not be best. */
  isCrowded = false
  isDraining = false
  /** Counts synchronous calls, so that the queue can give way to them. */
  arrived = 0
  /** Queued calls that were placed on this node and have not finished, by function. */
  readonly #queuedLocally = new Map<string, number>()
  readonly stats = new PlacementStats()

  constructor(deps: BalancerDeps) {
    this.#deps = deps
  }

  get selfId(): number {
    return this.#deps.selfId
  }

  get waitMs(): number {
    return this.#deps.waitMs
  }

  call(route: FnRoute, request: CallRequest): void {
    const { local } = this.#deps
    this.arrived += 1
    // Even on its home, the call may have to wait for another version or follow a move.
    if (this.#homeOf(route) !== undefined) return this.#place(route, request)
    if (route.id !== undefined && hasPrivatePorts(route.fn)) return this.#place(route, request)
    if (this.isAlone) return local.call(route, request)
    const load = local.loadOf(route)
    const isWarm = load !== undefined && load.free > 0 && !this.isDraining
    const isSpread = load?.ready !== undefined
    if (isWarm && !isSpread && !request.pin?.node && (!this.isCrowded || isQuick(load))) {
      this.stats.direct += 1
      return local.call(route, request)
    }
    if (this.#sizeOf(route).isStatic) return local.call(route, request)
    this.#place(route, request)
  }

  #homeOf(route: FnRoute): number | undefined {
    return this.#deps.volumes?.homeOf(route)
  }

  #place(route: FnRoute, request: CallRequest): void {
    const call = new PlacedCall(this, this.#deps.newCallId(), route, request)
    this.#placed.add(call)
    this.#deps.wake?.()
    call.place()
  }

  /** The node for a queued call; undefined when only the nodes in `avoid` are left. */
  placeQueued(route: FnRoute, avoid: readonly number[], waitedMs = 0): number | undefined {
    const home = this.#homeOf(route)
    if (home !== undefined) return this.#decideHome(home, avoid)?.to
    if (this.isAlone) return this.#decideLocal(avoid)?.to
    const spread = this.#decideSpread(route, avoid)
    if (spread !== undefined) return spread === 'refused' ? undefined : spread.to
    if (hasPrivatePorts(route.fn)) return this.#decideSole(route, avoid)?.to
    const unfinished = this.#queuedLocally.get(route.fn.id) ?? 0
    const request = { ...this.#placementRequest(route, avoid), unfinished, waitedMs }
    const decision = this.#deps.loads.place(this.#sizeOf(route), request)
    // No caller waits for a queued call, so it can take the cold start itself.
    return decision?.prewarm ?? decision?.to
  }

  /** Counts a queued call that was assigned to a node (1), or has finished there (-1). */
  countQueued(node: number, fnId: string, change: 1 | -1): void {
    const { loads, selfId } = this.#deps
    if (node !== selfId)
      return change === 1 ? loads.onSent(node, fnId) : loads.onFinished(node, fnId)
    const count = (this.#queuedLocally.get(fnId) ?? 0) + change
    if (count === 0) this.#queuedLocally.delete(fnId)
    else this.#queuedLocally.set(fnId, count)
  }

  /** Serves a call that another node forwarded. */
  serve(request: ServedRequest, text: string): void {
    const { local, routeOf } = this.#deps
    const head = parseCallHead(text)
    if (head === undefined) {
      this.#deps.reject(request.from, 'a malformed call')
      return request.fail(new FndError('invalid-field'), false)
    }
    const route = routeOf(head.fnId)
    if (route === undefined || stampOf(route) < head.stamp) {
      return request.fail(new FndError('version-unknown'), false)
    }
    // A drained node serves a volume until it has moved.
    if (this.isDraining && this.#homeOf(route) !== this.selfId)
      return request.fail(new FndError('shutting-down'), false)
    if ((head.hasOtherRoom && this.#lacksRoom(route)) || this.#runsOnlyElsewhere(route)) {
      return request.fail(new FndError('call-moved'), false)
    }
    this.stats.served += 1
    this.#incoming += 1
    request.onFinished = () => {
      this.#incoming -= 1
      this.#onIdle?.()
    }
    const free = () => local.loadOf(route)?.free ?? 0
    const withdraw = (call: ActiveCall) => local.withdraw(call)
    local.call(route, new ServedCall(request, head, { free, withdraw, appId: route.app.id }))
  }

  /** Resolves when no call is in flight between this node and another. */
  async waitUntilIdle(): Promise<void> {
    while (this.#placed.size + this.#outgoing + this.#incoming > 0) {
      await new Promise<void>(resolve => {
        this.#onIdle = resolve
      })
    }
  }

  /** Returns where the next call would run, and the figures behind that decision. */
  explain(route: FnRoute): Explanation {
    const all = this.#deps.loads.explain(this.#sizeOf(route), this.#placementRequest(route, []))
    const home = this.#homeOf(route)
    if (home === undefined) return all
    return {
      decision: this.#decideHome(home, []),
      seen: all.seen.filter(({ node }) => node === home),
    }
  }

  /** Undefined unless the instances of the service are spread over the nodes. */
  spreadPlanOf(route: FnRoute): SpreadPlan | undefined {
    const { spreadCount } = this.#sizeOf(route)
    return spreadCount === undefined ? undefined : planSpread(this.explain(route).seen, spreadCount)
  }

  /** A node that runs a service with private ports; undefined while there is none. */
  soleNodeOf(route: FnRoute): number | undefined {
    const home = this.#homeOf(route)
    if (home !== undefined) return this.#decideHome(home, [])?.to
    const spread = this.#decideSpread(route, [])
    return typeof spread === 'object' ? spread.to : soleKeeperOf(this.explain(route).seen)?.node
  }

  /** Whether any node has instances of the function, as far as this one knows. */
  hasInstances(route: FnRoute): boolean {
    const { local, loads } = this.#deps
    return !isEmptyLoad(local.loadOf(route) ?? emptyLoad) || loads.isInUse(routeId(route))
  }

  /** The node that gets a function's calls when this one accepts none. */
  failoverNodeFor(fnId: string): number | undefined {
    const { loads, routeOf, selfId } = this.#deps
    const route = routeOf(fnId)
    if (route === undefined || this.#homeOf(route) !== undefined) return undefined
    if (this.#sizeOf(route).spreadCount !== undefined) return undefined
    const request = { own: undefined, tried: [selfId], random: 0, nowMs: this.nowMs() }
    return loads.place(this.#sizeOf(route), request)?.to
  }

  /** Called when a bundle arrives, since its manifest may set a function's concurrency. */
  forgetSizes(): void {
    this.#sizes = new WeakMap()
  }

  /** Moves or times out waiting calls, and watches for callers that disconnect. */
  tick(): boolean {
    const nowMs = this.nowMs()
    for (const call of [...this.#placed]) {
      // A call that cannot be moved still runs where it is.
      contain(unitOfRoute('moving a waiting call', call.route), () => this.#check(call, nowMs))
    }
    return this.#placed.size > 0
  }

  #check(call: PlacedCall, nowMs: number): void {
    if (call.respondedMs > 0) return void this.#placed.delete(call)
    const ageMs = nowMs - call.arrivedMs
    if (!call.isWatched && ageMs >= watchedFromMs) this.#watch(call)
    if (!call.isWaiting) return
    if (call.isOverdue) call.recall()
    else if (ageMs >= movedFromMs && call.decision?.why !== 'volume')
      this.#moveIfBetter(call, nowMs)
  }

  #watch(call: PlacedCall): void {
    call.isWatched = true
    const { signal } = call.caller
    if (signal.aborted) call.onCallerGone()
    else signal.addEventListener('abort', () => call.onCallerGone(), { once: true })
  }

  #moveIfBetter(call: PlacedCall, nowMs: number): void {
    if (hasPrivatePorts(call.route.fn)) return
    const { loads } = this.#deps
    const fn = this.#sizeOf(call.route)
    const request = this.#placementRequest(call.route, call.ruledOut, nowMs)
    const better = loads.findBetterNode(
      fn,
      call.at,
      { ...request, waitedMs: nowMs - call.arrivedMs },
      call.hasMoved,
    )
    if (better === undefined || better.to === call.at) return
    if (fn.spreadCount !== undefined && better.why !== 'warm') return
    this.stats.moved += 1
    call.recall(better)
  }

  #lacksRoom(route: FnRoute): boolean {
    const { local } = this.#deps
    return lacksRoom(local.loadOf(route), needMbOf(this.#sizeOf(route)), local.memoryMbFree())
  }

  #sizeOf(route: FnRoute): FnFootprint {
    let size = this.#sizes.get(route)
    if (size === undefined) {
      const quota = Number.isFinite(quotaMbOf(route.app)) && { quotaAppId: route.app.id }
      size = { id: routeId(route), ...quota, ...this.#deps.local.sizeOf(route) }
      this.#sizes.set(route, size)
    }
    return size
  }

  #placementRequest(route: FnRoute, tried: readonly number[], nowMs = this.nowMs()) {
    const { local, random } = this.#deps
    return { own: local.loadOf(route), tried, random: random(), nowMs }
  }

  // The `Placer` interface.

  nowMs(): number {
    return this.#deps.nowMs()
  }

  decide(call: PlacedCall): Decision | FndError | undefined {
    const { loads, volumes, routeOf } = this.#deps
    if (this.#homeOf(call.route) !== undefined) {
      // The version that the call arrived for may never run again.
      const current = routeOf(call.route.fn.id)
      if (current === undefined) return new FndError('fn-not-found')
      if (call.route.id && call.route.fn.image !== current.fn.image)
        return new FndError('volume-one-version')
      call.route = current
      call.needsVolume = true
    }
    const { route, tried, pin } = call
    const home = this.#homeOf(route)
    if (home !== undefined) {
      const decision = this.#decideHome(home, tried) ?? volumes?.failureOf(route)
      return decision ?? (this.#placed.size > heldMax ? new FndError('volume-busy') : undefined)
    }
    const fn = this.#sizeOf(route)
    if (hasPrivatePorts(route.fn) && (route.id || !fn.spreadCount))
      return this.#decideSoleCall(call)
    if (pin?.node && !tried.includes(pin.node) && this.#takesPinned(pin.node, route)) {
      return { to: pin.node, why: 'affinity' }
    }
    const spread = this.#decideSpread(route, tried)
    if (spread !== undefined) {
      call.hasOtherRoom = false
      return spread === 'refused' ? undefined : spread
    }
    const request = this.#placementRequest(route, tried)
    const decision = loads.place(fn, request)
    call.hasOtherRoom = decision !== undefined && loads.hasOtherRoom(fn, decision, request)
    if (decision?.prewarm !== undefined) void this.#prewarm(decision.prewarm, fn.id)
    return decision ?? this.#decideLocal(tried) ?? this.#lastResort(fn, call)
  }

  #decideSpread(route: FnRoute, tried: readonly number[]): Decision | 'refused' | undefined {
    const fn = this.#sizeOf(route)
    if (fn.spreadCount === undefined) return undefined
    return this.#deps.loads.placeSpread(fn, this.#placementRequest(route, tried))
  }

  #takesPinned(node: number, route: FnRoute): boolean {
    if (!this.#isReachable(node)) return false
    return node !== this.selfId || !this.#runsOnlyElsewhere(route)
  }

  /** Whether a call on this node would start an instance beyond the service's fixed number. */
  #runsOnlyElsewhere(route: FnRoute): boolean {
    if (this.#sizeOf(route).spreadCount === undefined) return false
    if (!isEmptyLoad(this.#deps.local.loadOf(route) ?? emptyLoad)) return false
    return this.explain(route).seen.some(hostsInstance)
  }

  #decideHome(home: number, tried: readonly number[]): Decision | undefined {
    const isReachable = home === this.selfId || this.#isReachable(home)
    return isReachable && !tried.includes(home) ? { to: home, why: 'volume' } : undefined
  }

  /** The URL of a version must not start an instance of its own. */
  #decideSoleCall(call: PlacedCall): Decision | FndError | undefined {
    const current = this.#deps.routeOf(call.route.fn.id)
    if (current === undefined) return new FndError('fn-not-found')
    if (call.route.id && call.route.fn.image !== current.fn.image)
      return new FndError('private-port-one-version')
    call.route = current
    return this.#decideSole(current, call.tried)
  }

  /** A call must not start a second instance on another node. */
  #decideSole(route: FnRoute, tried: readonly number[]): Decision | undefined {
    const to = this.soleNodeOf(route)
    return to === undefined || tried.includes(to) ? undefined : { to, why: 'affinity' }
  }

  #isReachable(node: number): boolean {
    return node === this.selfId ? !this.isDraining : this.#deps.takesCalls?.(node) === true
  }

  /** A stopping node cannot wait out a backoff, so it also tries the nodes that are in one. */
  #lastResort(fn: FnFootprint, { route, tried }: PlacedCall): Decision | undefined {
    if (!this.isDraining) return undefined
    const { seen } = this.#deps.loads.explain(fn, this.#placementRequest(route, tried))
    const to = seen.find(({ exclusion: out }) => out === 'refused' || out === 'lost')
    return to && { to: to.node, why: 'soonest' }
  }

  async #prewarm(node: number, id: string): Promise<void> {
    if (this.#prewarming.has(id)) return
    this.#prewarming.add(id)
    try {
      await this.#deps.prewarm(node, [{ id, places: 1 }])
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      this.#deps.loads.onRefused(node, id, 'busy', this.nowMs())
    } finally {
      this.#prewarming.delete(id)
    }
  }

  /** Falls back to this node: even when drained, it runs the calls that no other node accepts. */
  #decideLocal(tried: readonly number[]): Decision | undefined {
    return tried.includes(this.selfId) ? undefined : { to: this.selfId, why: 'soonest' }
  }

  runLocally(call: PlacedCall): void {
    const isDeclined = call.hasOtherRoom && this.#lacksRoom(call.route)
    if (isDeclined) call.onFailure(call, new FndError('call-moved'))
    else this.#deps.local.call(call.route, call)
  }

  send(call: PlacedCall, to: number): ForwardedRequest | undefined {
    const { loads, invoke } = this.#deps
    this.#outgoing += 1
    loads.onSent(to, routeId(call.route))
    return invoke(to, call)
  }

  withdraw(call: ActiveCall): boolean {
    return this.#deps.local.withdraw(call)
  }

  parseResponseHead(text: string, from: number) {
    const response = this.#responses.read(text)
    if (response === undefined) this.#deps.reject(from, 'a malformed call response')
    return response
  }

  onRefused(call: PlacedCall, by: number, why: Parameters<ClusterLoad['onRefused']>[2]): void {
    this.stats.refused += 1
    if (by !== this.selfId) this.#deps.loads.onRefused(by, routeId(call.route), why, this.nowMs())
  }

  onAttemptFinished(call: PlacedCall, at: number, free: number | undefined): void {
    if (at === this.selfId) return
    const { loads } = this.#deps
    this.#outgoing -= 1
    this.#onIdle?.()
    loads.onFinished(at, routeId(call.route), this.nowMs() - call.arrivedMs)
    if (free !== undefined) loads.onResponse(at, routeId(call.route), free, this.nowMs())
  }

  onCallFinished(call: PlacedCall): void {
    this.#placed.delete(call)
    if (call.decision !== undefined) {
      const isLocal = call.decision.to === this.selfId
      this.stats.count(isLocal, call.decision.why, call.phases(call.respondedMs).wayMs ?? 0)
    }
    this.#onIdle?.()
  }
}
