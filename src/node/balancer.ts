/** Wires the balancer to this node's runner, the load exchange and the peer connections. */

import { routeReport } from '../api/cluster/route.ts'
import { FndError } from '../base/errors.ts'
import type { IdSource } from '../base/ids/ids.ts'
import { systemClock } from '../base/time/clock.ts'
import { PacedTimer } from '../base/time/paced-timer.ts'
import { pollUntil, withTimeout } from '../base/time/wait.ts'
import type { PeerCalls } from '../cluster/link/handlers.ts'
import type { PeerStatus } from '../cluster/link/peers.ts'
import { loadMethod, warmMethod } from '../cluster/load-methods.ts'
import type { FinishedCall } from '../exec/calls/active-call.ts'
import type { DockerRuntime } from '../exec/docker/open.ts'
import type { Cores } from '../exec/host/host.ts'
import { fitsNode, type HostNode } from '../exec/host/host-node.ts'
import type { Invocations } from '../exec/invocations.ts'
import type { Runner } from '../exec/runner.ts'
import { Affinity } from '../gateway/affinity.ts'
import { Sessions } from '../gateway/sessions.ts'
import { WebSockets } from '../gateway/websockets.ts'
import { Balancer, balancerTickMs, type LocalExecutor, type VolumeHomes } from '../lb/balancer.ts'
import { ClusterLoad } from '../lb/cluster-load.ts'
import { Draining } from '../lb/drain.ts'
import { handOff, type PrewarmTarget } from '../lb/hand-off.ts'
import { LoadExchange, loadExchangeRestMs, loadExchangeTickMs } from '../lb/load-exchange.ts'
import type { NodeAbilities } from '../lb/load-report.ts'
import { PlacedCall } from '../lb/placed-call.ts'
import { prewarm, waitForSuccessors } from '../lb/prewarm.ts'
import type { SpreadPlan } from '../lb/spread.ts'
import { fitsImage } from '../model/images/stored-image.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { Placement } from '../tracing/traced-call.ts'
import type { WireRoute } from '../wire/functions.ts'
import type { ClusterNode } from './cluster/cluster.ts'

export interface BalancerNode extends Disposable {
  readonly balancer: Balancer
  /** Wraps the balancer for the listener's calls, some of which are WebSockets. */
  readonly webSockets: WebSockets<FnRoute>
  /** Takes the listener's calls: picks their version and, for a session, their instance. */
  readonly invoker: Affinity
  /**
   * Resolves when the connected nodes have reported their load, or after a timeout. Until then,
   * a call would cause a local cold start even if the function is warm on another node.
   */
  waitForLoadReports(): Promise<void>
  /** Explains where the next call would run. Undefined if the function does not exist. */
  route(fnId: string): WireRoute | undefined
  /** The value of `Fnd-Route`: where a call ran, and why. */
  routeHeaderOf(call: FinishedCall): string
  placementOf(call: FinishedCall): Placement
  /** While it stays the same, periodic decisions about placement need not be made again. */
  revision(): string
  /** Hands warm functions off to other nodes, then permanently stops accepting calls. */
  drain(): Promise<void>
}

export interface BalancerNodeDeps {
  readonly invocations: Invocations
  readonly runner: Runner
  readonly cores: Cores
  readonly hostNode?: HostNode
  readonly docker?: DockerRuntime
  readonly volumes?: VolumeHomes
  readonly ids: IdSource
}

const pollPace = { busyMs: balancerTickMs }
const reportPace = { busyMs: loadExchangeTickMs, restMs: loadExchangeRestMs }
/** For what changes without an event, such as the host's version of Node. */
const revisionMsMax = 10_000
const pollMs = 20
/** Bounds the wait for load reports, because an unresponsive node never sends one. */
const firstReportsTimeoutMs = 3000
/** An unresponsive node delays a hand-off by at most this time. */
const flushTimeoutMs = 2000

export function openBalancer(
  { store, safeMode, peers }: ClusterNode,
  peerCalls: PeerCalls,
  deps: BalancerNodeDeps,
): BalancerNode {
  const { invocations, runner, cores, ids } = deps
  const { nodeId: selfId } = store.identity
  const nowMs = () => performance.now()
  const abilities: NodeAbilities = {
    get isDraining() {
      return balancer.isDraining
    },
    get isLeaving() {
      return draining.isLeaving
    },
    get nodeVersion() {
      return deps.hostNode?.version
    },
    get daemon() {
      return deps.docker?.engine.architecture
    },
  }
  const loads = new ClusterLoad(selfId, abilities)
  const prewarmOn = (to: number, hot: readonly PrewarmTarget[]) =>
    to === selfId ? prewarm(invocations, store, hot) : warmMethod.call(peers, to, hot)
  const pollTimer = new PacedTimer(systemClock, 'moving waiting calls', pollPace, () =>
    balancer.tick(),
  )
  const balancer: Balancer = new Balancer({
    wake: () => pollTimer.wake(),
    selfId,
    loads,
    nowMs,
    prewarm: prewarmOn,
    volumes: deps.volumes,
    takesCalls: node => peerCalls.ready.has(node),
    random: Math.random,
    newCallId: () => ids.next(),
    routeOf: id => store.versions.byId(id),
    invoke: (to, call) => peers.invoke(to, call),
    reject: (id, what) => peers.reject(id, what),
    local: localExecutorOf({ invocations, runner }),
    waitMs: runner.pool.limits.waitMs,
  })
  const exchange = new LoadExchange({
    selfId,
    loads,
    nowMs,
    own: () => ({
      ...runner.pool.load(),
      busy: cores.busy,
      isDraining: abilities.isDraining === true,
      isLeaving: abilities.isLeaving === true,
      nodeVersion: balancer.isAlone ? undefined : abilities.nodeVersion,
      daemon: abilities.daemon,
    }),
    others: () => [...peerCalls.ready],
    send: (to, report) => loadMethod.call(peers, to, report),
  })
  const reportTimer = new PacedTimer(systemClock, 'exchanging load reports', reportPace, () => {
    if (balancer.isAlone) return false
    exchange.tick()
    balancer.isCrowded = loads.isLocalCrowded(nowMs())
    return !runner.sweeper.isResting || exchange.isBehind
  })
  runner.sweeper.onWake = () => {
    if (!balancer.isAlone) reportTimer.wake()
  }
  peerCalls.handlers.register({
    invoke: request => balancer.serve(request, request.head.toString('latin1')),
    calls: {
      ...loadMethod.serve(
        (report, from) => exchange.receive(from, report),
        ({ from }) => {
          peers.reject(from, 'invalid load report')
          return new FndError('invalid-field', { field: 'load' })
        },
      ),
      ...warmMethod.serve(async hot => {
        await prewarm(invocations, store, hot)
        // The other nodes must learn of the new instances before the sender stops accepting calls.
        await withTimeout(systemClock, exchange.flush(), flushTimeoutMs)
      }),
    },
  })
  const spreadPlans = (): SpreadPlan[] =>
    [...runner.pool.load().fns].flatMap(([id, { ready }]) => {
      const route = ready === undefined ? undefined : store.versions.byId(id)
      return (route && balancer.spreadPlanOf(route)) ?? []
    })
  const draining: Draining = new Draining({
    balancer,
    async handOff() {
      reportTimer.wake()
      const handedOff = handOff({
        fns: () => runner.pool.load().fns,
        failoverNodeFor: fnId => balancer.failoverNodeFor(fnId),
        prewarm: prewarmOn,
      })
      await Promise.all([handedOff, spreadPlans().length > 0 && waitForSuccessors(spreadPlans)])
    },
    onDrained: isStopping => {
      exchange.tick()
      // When the node stops, the drain timeout limits downloads instead.
      if (!isStopping) runner.endStreams()
    },
  })
  const syncNodes = () => {
    const rows = store.state.nodes()
    // A draining node stays a target until its own load report says that it accepts no calls.
    loads.setNodes(rows.map(({ id, state }) => ({ id, takesCalls: state !== 'replaced' })))
    const isDrained = rows.find(({ id }) => id === selfId)?.state === 'draining'
    draining.setRequested(isDrained || safeMode.isOn)
    reportTimer.wake()
  }
  store.onNodes(syncNodes)
  safeMode.onEnd(syncNodes)
  peerCalls.onChange((nodeId, isReady) => {
    if (isReady) loads.onReconnected(nodeId)
    else loads.onLost(nodeId, nowMs())
    balancer.isAlone = peerCalls.ready.size === 0
    reportTimer.wake()
  })
  balancer.isAlone = peerCalls.ready.size === 0
  syncNodes()
  store.bundles.onStored(() => balancer.forgetSizes())
  const nameOf = (id: number) => ({ id, name: store.state.node(id)?.name ?? `node ${id}` })
  const webSockets = new WebSockets(balancer)
  const sessions = new Sessions(peers)
  peerCalls.handlers.register({ calls: sessions.handlers })
  return {
    balancer,
    webSockets,
    invoker: new Affinity({
      invoker: webSockets,
      versions: store.versions,
      sessions,
      nodeOf: call => (call instanceof PlacedCall ? call.at : selfId),
    }),
    route(fnId) {
      // A node without peers does not refresh its own load report periodically.
      exchange.tick()
      return routeReport(balancer, store.routes.fnById(fnId), nameOf)
    },
    routeHeaderOf: call => {
      const { to, why } = decisionOf(call, selfId)
      return `${nameOf(to).name}; why=${why}`
    },
    placementOf: call => {
      const { to, why } = decisionOf(call, selfId)
      return { node: to, why, placedMs: call instanceof PlacedCall ? call.placedMs : undefined }
    },
    waitForLoadReports: () =>
      waitForReports({ store, peers }, loads, peerCalls).then(() => exchange.tick()),
    revision: () => {
      const age = Math.floor(nowMs() / revisionMsMax)
      return `${age} ${runner.sweeper.revision} ${balancer.isDraining} ${loads.revision(nowMs())}`
    },
    drain: () => draining.stop(),
    [Symbol.dispose]() {
      pollTimer[Symbol.dispose]()
      reportTimer[Symbol.dispose]()
    },
  }
}

async function waitForReports(
  { store, peers }: Pick<ClusterNode, 'store' | 'peers'>,
  loads: ClusterLoad,
  { ready }: PeerCalls,
): Promise<void> {
  const isAwaited = ({ id, isConnected }: PeerStatus) =>
    isConnected && store.state.node(id)?.state === 'active' && !(loads.isKnown(id) && ready.has(id))
  const haveReported = () => !peers.states().some(isAwaited)
  await pollUntil(systemClock, haveReported, { pollMs, timeoutMs: firstReportsTimeoutMs })
}

function decisionOf(call: FinishedCall, selfId: number) {
  if (call instanceof PlacedCall && call.decision !== undefined) return call.decision
  return { to: selfId, why: call.phases(call.respondedMs).startMs > 0 ? 'home' : 'warm-here' }
}

export function localExecutorOf({
  invocations,
  runner,
}: Pick<BalancerNodeDeps, 'invocations' | 'runner'>): LocalExecutor {
  return {
    call: (route, request) => invocations.call(route, request),
    loadOf: route => invocations.loadOf(route),
    withdraw: call => runner.withdraw(call),
    memoryMbFree: () => runner.pool.memoryMbFree,
    sizeOf: route => {
      const size = invocations.sizeOf(route)
      const { nodeRange, architecture, staticSite } = size
      if (staticSite !== undefined) return { ...size, isStatic: true }
      if (architecture !== undefined) {
        return { ...size, fitsNode: node => fitsImage(node?.daemon, architecture) }
      }
      if (nodeRange === undefined) return size
      return { ...size, fitsNode: node => fitsNode(node?.nodeVersion, nodeRange) }
    },
  }
}
