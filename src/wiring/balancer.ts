/** Wires the balancer to this node's runner, the load exchange and the peer connections. */

import type { RouteReport } from '../api/fnd/route.ts'
import { WebSockets } from '../api/websockets.ts'
import type { PeerHandlers } from '../cluster/link/types.ts'
import { FndError } from '../errors.ts'
import type { AnsweredCall } from '../exec/active-call.ts'
import type { Cores } from '../exec/host.ts'
import type { Invocations } from '../exec/invocations.ts'
import type { Runner } from '../exec/runner.ts'
import type { IdSource } from '../ids.ts'
import { Balancer, type Here, lookEveryMs } from '../lb/balancer.ts'
import { type HandOffParts, type Hot, handOff, hotFrom } from '../lb/hand-off.ts'
import { isReport } from '../lb/load.ts'
import { LoadExchange, tellEveryMs } from '../lb/load-exchange.ts'
import { Loads } from '../lb/loads.ts'
import { reasons, standings } from '../lb/place-reasons.ts'
import { PlacedCall } from '../lb/placed-call.ts'
import type { Store } from '../store/replica.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { ClusterNode } from './cluster.ts'

/** Peer handlers and connection states, which exist before the balancer does. */
export class PeerCalls {
  readonly handlers: PeerHandlers = { calls: {}, uploads: {}, downloads: {} }
  readonly ready = new Set<number>()
  onChange: (nodeId: number, isReady: boolean) => void = () => undefined

  takesCalls(nodeId: number, isReady: boolean): void {
    if (isReady) this.ready.add(nodeId)
    else this.ready.delete(nodeId)
    this.onChange(nodeId, isReady)
  }
}

export interface BalancerNode extends Disposable {
  readonly balancer: Balancer
  /** The balancer for the listener's calls, some of which are WebSockets. */
  readonly webSockets: WebSockets<FnRoute>
  /**
   * Resolves when the other nodes have reported their load, or after a timeout. Until then, calls
   * would start instances here that are warm elsewhere.
   */
  met(): Promise<void>
  /** Where the next call would run; undefined: there is no such function. */
  route(fnId: string): RouteReport | undefined
  /** Where a call ran and why, in a header. */
  routeText(call: AnsweredCall): string
  /** Hands warm functions off to other nodes, then stops taking calls for good. */
  drain(): Promise<void>
}

export interface BalancerNodeParts {
  readonly invocations: Invocations
  readonly runner: Runner
  readonly cores: Cores
  readonly ids: IdSource
}

/** A start of a container, with some slack; what takes longer starts when it is called. */
const handOffMsMax = 5000
/** Long, because a timeout closes the connection, and with it the calls that run on that node. */
const reportMsMax = 3000
const warmLookMs = 20
/** A node that is down never reports. */
const meetMsMax = 3000

export function openBalancer(
  { store, peers }: ClusterNode,
  peerCalls: PeerCalls,
  parts: BalancerNodeParts,
): BalancerNode {
  const { runner, cores, ids } = parts
  const { nodeId: selfId } = store.identity
  const nowMs = () => performance.now()
  const loads = new Loads(selfId)
  const warm = warmer({ store, peers }, parts)
  const balancer = new Balancer({
    ...{ selfId, loads, nowMs, warm, random: Math.random, newCallId: () => ids.next() },
    routeOf: id => store.versions.byId(id),
    invoke: (to, call) => peers.invoke(to, call),
    reject: (id, what) => peers.reject(id, what),
    ...{ here: hereOf(parts), waitMs: runner.limits.waitMs },
  })
  const exchange = new LoadExchange({
    ...{ selfId, loads, nowMs },
    own: () => ({ ...runner.load(), busy: cores.busy, isDraining: balancer.isDraining }),
    others: () => [...peerCalls.ready],
    tell: async (to, report) =>
      (await peers.call(to, 'load', report, { timeoutMs: reportMsMax })).head === true,
  })
  const { handlers } = peerCalls
  handlers.invoke = request => balancer.serve(request, request.head.toString('latin1'))
  Object.assign(handlers.calls, {
    load: async ({ from, head }) => {
      if (isReport(head)) return { head: exchange.heard(from, head) }
      peers.reject(from, 'a bad load report')
      throw new FndError('invalid-field', { field: 'load' })
    },
    warm: async ({ head }) => {
      await warmed(parts, store, hotFrom(head))
      // The other nodes must learn of the new instances before the sender stops taking calls.
      exchange.look()
      return { head: null }
    },
  } satisfies PeerHandlers['calls'])
  const onDrained = () => {
    exchange.look()
    runner.closeWebSockets()
  }
  const draining = new Draining(balancer, onDrained, {
    fns: () => runner.load().fns,
    heirOf: fnId => balancer.heirOf(fnId),
    warm,
  })
  const meet = () => {
    const rows = store.state.nodes()
    // A draining node reports itself when it has stopped taking calls.
    loads.setNodes(rows.map(({ id, state }) => ({ id, takesCalls: state !== 'replaced' })))
    draining.wish(rows.find(({ id }) => id === selfId)?.state === 'draining')
  }
  store.onNodes(meet)
  peerCalls.onChange = (nodeId, isReady) => {
    if (isReady) loads.back(nodeId)
    else loads.lost(nodeId, nowMs())
    balancer.isAlone = peerCalls.ready.size === 0
  }
  balancer.isAlone = peerCalls.ready.size === 0
  meet()
  const looking = setInterval(() => balancer.look(), lookEveryMs)
  const telling = setInterval(() => {
    if (balancer.isAlone) return
    exchange.look()
    balancer.isCrowded = loads.isCrowdedHere(nowMs())
  }, tellEveryMs)
  store.bundles.onStored(() => balancer.forgetSizes())
  const nameOf = (id: number) => ({ id, name: store.state.node(id)?.name ?? `node ${id}` })
  return {
    balancer,
    webSockets: new WebSockets(balancer),
    route(fnId) {
      // A node that is alone makes no load reports, not even for itself.
      exchange.look()
      return routeReport(balancer, store.routes.fnById(fnId), nameOf)
    },
    routeText: call => {
      const { to, why } = decisionOf(call, selfId)
      return `${nameOf(to).name}; why=${why}`
    },
    met: () => untilMet(store, loads),
    drain: () => draining.stop(),
    [Symbol.dispose]() {
      clearInterval(looking)
      clearInterval(telling)
    },
  }
}

function warmer(
  { store, peers }: Pick<ClusterNode, 'store' | 'peers'>,
  parts: BalancerNodeParts,
): HandOffParts['warm'] {
  return (to, hot) =>
    to === store.identity.nodeId
      ? warmed(parts, store, hot)
      : peers.call(to, 'warm', hot, { timeoutMs: handOffMsMax })
}

async function untilMet(store: Store, loads: Loads): Promise<void> {
  const isMet = () =>
    store.state.nodes().every(({ id, state }) => {
      return id === store.identity.nodeId || state !== 'active' || loads.isKnown(id)
    })
  const endMs = performance.now() + meetMsMax
  while (!isMet() && performance.now() < endMs) await Bun.sleep(warmLookMs)
}

function decisionOf(call: AnsweredCall, selfId: number) {
  if (call instanceof PlacedCall && call.decision !== undefined) return call.decision
  return { to: selfId, why: call.phases(call.answeredMs).startMs > 0 ? 'home' : 'warm-here' }
}

function routeReport(
  balancer: Balancer,
  route: FnRoute | undefined,
  nameOf: (id: number) => { readonly id: number; readonly name: string },
): RouteReport | undefined {
  if (route === undefined) return undefined
  const { decision, seen } = balancer.explain(route)
  return {
    to: decision === undefined ? undefined : nameOf(decision.to),
    why: decision?.why ?? 'none',
    reason: decision === undefined ? 'no node takes calls' : reasons[decision.why],
    seenBy: nameOf(balancer.selfId),
    nodes: seen.map(place => ({
      ...nameOf(place.node),
      standing: standings[place.standing],
      free: place.free,
      running: place.running,
      waitMs: place.waitMs,
      busy: place.busy,
      hasMemory: place.hasMemory,
    })),
  }
}

export function hereOf({ invocations, runner }: BalancerNodeParts): Here {
  return {
    call: (route, asker) => invocations.call(route, asker),
    loadOf: route => invocations.loadOf(route),
    withdraw: call => runner.withdraw(call),
    memoryMbFree: () => runner.memoryMbFree,
    sizeOf: route => invocations.sizeOf(route),
  }
}

/** Starts instances for the functions that a draining node hands off. */
async function warmed(
  { invocations }: BalancerNodeParts,
  store: Store,
  hot: readonly Hot[] | undefined,
): Promise<void> {
  if (hot === undefined) throw new FndError('invalid-field', { field: 'warm' })
  const endMs = performance.now() + handOffMsMax
  const isMissing = ({ id, places }: Hot) => {
    const route = store.versions.byId(id)
    return route !== undefined && !invocations.warm(route, places)
  }
  for (let left = hot.filter(isMissing); left.length > 0; left = left.filter(isMissing)) {
    if (performance.now() > endMs) return
    await Bun.sleep(warmLookMs)
  }
}

/** Whether this node is being worked on, or about to stop. */
class Draining {
  readonly #balancer: Balancer
  readonly #onDrained: () => void
  readonly #parts: HandOffParts
  #handingOff: Promise<void> | undefined
  #isStopping = false

  constructor(balancer: Balancer, onDrained: () => void, parts: HandOffParts) {
    this.#balancer = balancer
    this.#onDrained = onDrained
    this.#parts = parts
  }

  /** Follows the `draining` state of this node's row. */
  wish(isWished: boolean): void {
    if (isWished) void this.#begin()
    else if (!this.#isStopping) {
      this.#handingOff = undefined
      this.#balancer.isDraining = false
    }
  }

  /** Unlike an operator's drain, this cannot be undone. */
  stop(): Promise<void> {
    this.#isStopping = true
    return this.#begin()
  }

  #begin(): Promise<void> {
    if (this.#handingOff === undefined) {
      const handingOff: Promise<void> = this.#handOff().then(() => {
        if (this.#handingOff !== handingOff) return
        this.#balancer.isDraining = true
        this.#onDrained()
      })
      this.#handingOff = handingOff
    }
    return this.#handingOff
  }

  async #handOff(): Promise<void> {
    if (this.#balancer.isAlone) return
    await Promise.race([handOff(this.#parts), Bun.sleep(handOffMsMax)])
  }
}
