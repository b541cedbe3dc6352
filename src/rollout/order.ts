/**
 * Holds back starts and stops on this node, in the order of `model/services/order.ts`. Each wait
 * is bounded, because a database that is broken must not keep its clients down.
 */
import { FndError, ignoreOperational } from '../base/errors.ts'
import { PacedTimer } from '../base/time/paced-timer.ts'
import { pollUntil, sleep } from '../base/time/wait.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec, StartSpec } from '../exec/driver.ts'
import type { ExecParts } from '../exec/parts.ts'
import { type Purpose, policyOf } from '../exec/policy.ts'
import { startTimeoutMsOf } from '../exec/readiness/web.ts'
import type { StartOrder } from '../exec/start/steps.ts'
import type { Balancer } from '../lb/balancer.ts'
import type { NodeCandidate } from '../lb/candidate.ts'
import { handOffTimeoutMs } from '../lb/drain.ts'
import {
  allServersOf,
  dependenciesOf,
  milestoneOf,
  type OrderedFn,
  roleOf,
  type ServerGraph,
  serverGraphOf,
} from '../model/services/order.ts'
import { areInOneGroup } from '../model/services/replica-groups.ts'
import { hasReached, type Milestone } from '../model/services/waiting-start.ts'
import { stopTimeoutMsOf } from '../model/settings/settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { WireStart } from '../wire/services.ts'
import { isKeptWarm } from './kept.ts'
import type { ListStarts } from './waiting-starts.ts'

export interface OrderDeps {
  readonly cluster: ClusterParts
  /** `exec` and `balancer` are built after this part. */
  readonly exec: () => ExecParts
  readonly balancer: () => Pick<Balancer, 'explain'>
  readonly listStarts: ListStarts
  readonly isStopping: () => boolean
  /** The config and the secrets of a spec. Throws `FndError`. */
  readonly variablesOf: (spec: FnSpec) => FnSpec['env']
}

interface LocalProcess {
  readonly spec: FnSpec
  readonly purpose: Purpose
}

/** How far one awaited server must have come. */
interface Demand {
  /** The milestones that the client demands, and the jobs and sleeping services between the two. */
  readonly milestones: readonly Milestone[]
  /** The names of the server's own servers. */
  readonly upstream: readonly string[]
}

interface Servers {
  /** The servers to wait for, including the servers of services that do not keep running. */
  readonly awaited: readonly FnRoute[]
  readonly declared: ReadonlySet<FnRoute>
  readonly demands: ReadonlyMap<FnRoute, Demand>
  /** With the servers of all servers. */
  readonly all: readonly FnRoute[]
}

type Graph = ServerGraph<OrderedFn & { readonly route: FnRoute }>
type Phase = 'start' | 'stop'

const pollMs = 50
const stagePollMs = 1000
const recoveryPace = { busyMs: 1000 }
/** A first start may include the pull of an image. This leaves a rollout time for its own start. */
const startingMsMax = 600_000

export class ServiceOrder implements StartOrder, Disposable {
  readonly #deps: OrderDeps
  /** Since when starts have found a server down, by the id of its function. */
  readonly #downSinceMs = new Map<string, number>()
  /** Runs only while a server is down. No start may be waiting when that server recovers. */
  readonly #recoveries: PacedTimer
  /** By phase and function id. Waits ask often, and the answer needs the decrypted secrets. */
  readonly #servers = new Map<string, Servers>()
  /** By phase and the ids of their functions. The services of a stack share one. */
  readonly #graphs = new Map<string, Graph>()
  readonly #unsubscribe: () => void
  #isClosed = false

  constructor(deps: OrderDeps) {
    this.#deps = deps
    this.#recoveries = new PacedTimer(deps.cluster.clock, 'watching servers', recoveryPace, () =>
      this.#forgetRecovered(),
    )
    this.#unsubscribe = deps.cluster.store.routes.onChange(({ fnId }) => {
      this.#servers.clear()
      this.#graphs.clear()
      // A changed server gets a new wait.
      this.#downSinceMs.delete(fnId)
    })
  }

  serverAwaitedBy(
    spec: FnSpec,
    process = 'web',
    starts: readonly WireStart[] = [],
  ): string | undefined {
    const exec = this.#deps.exec()
    // A container that outlived fnd is running already.
    if (!spec.isService || exec.docker.driver.survivors.hasProcess(spec, process)) return undefined
    const { awaited, declared, demands, all } = this.#serversOf(spec, 'start')
    const startMsOf = (route: FnRoute) => startTimeoutMsOf(exec.invocations.specOf(route))
    // The servers may have to start one after the other.
    const waitMsMax = all.reduce((sum, route) => sum + startMsOf(route), 0)
    const stageOf = (name: string) => starts.find(({ fn }) => fn === name)?.stage ?? 'starting'
    const isFarEnough = (route: FnRoute): boolean => {
      const { milestones, upstream } = demands.get(route) as Demand
      return milestones.every(one => hasReached(one, stageOf(route.fn.name), upstream.map(stageOf)))
    }
    const expected = awaited.filter(route =>
      this.#isExpected(route, waitMsMax, declared.has(route)),
    )
    // One member is enough. A new version waits for one that has its change, such as a password.
    const isCovered = ({ fn }: FnRoute): boolean =>
      awaited.some(
        one =>
          areInOneGroup(one.fn, fn) &&
          isKeptWarm(one.fn) &&
          this.#isUp(one) &&
          !(spec.isStandby && isChanging(one)),
      )
    return expected.find(route => !isFarEnough(route) && !isCovered(route))?.fn.name
  }

  async waitForServers(spec: StartSpec, signal: AbortSignal): Promise<void> {
    const {
      cluster: { clock },
      listStarts,
    } = this.#deps
    let starts: readonly WireStart[] = []
    let listedMs = clock.monotonicMs()
    while (!signal.aborted && !this.#isClosed) {
      const server = this.serverAwaitedBy(spec, spec.process, starts)
      if (server === undefined) return
      spec.progress?.waitFor({ what: `${server}, which starts before it` })
      await sleep(clock, pollMs)
      if (clock.monotonicMs() - listedMs < stagePollMs) continue
      starts = (await listStarts(spec.appName).catch(ignoreOperational)) ?? []
      listedMs = clock.monotonicMs()
    }
    throw new FndError('init-failed', { detail: 'the start was cancelled' })
  }

  async waitForClients(spec: FnSpec): Promise<void> {
    if (!spec.isService) return
    const clients = () => this.#leavingClientsOf(spec)
    const stopMs = clients().reduce((sum, one) => sum + stopTimeoutMsOf(one.spec), 0)
    const timeoutMs = handOffTimeoutMs + stopMs
    await pollUntil(this.#deps.cluster.clock, () => clients().length === 0, { pollMs, timeoutMs })
  }

  serversInApp(appId: string): Graph {
    return this.#graphOf(this.#deps.cluster.store.routes.fnsOfApp(appId), 'stop')
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#unsubscribe()
    this.#recoveries[Symbol.dispose]()
  }

  /** Gives the next outage of a server a wait of its own. Returns whether any is still down. */
  #forgetRecovered(): boolean {
    for (const fnId of this.#downSinceMs.keys()) {
      const route = this.#deps.cluster.store.routes.fnById(fnId)
      if (route === undefined || this.#isSteady(route)) this.#downSinceMs.delete(fnId)
    }
    return this.#downSinceMs.size > 0
  }

  /** A change of the app's config replaces a server and its clients at the same time. */
  #isSteady(route: FnRoute): boolean {
    return this.#isUp(route) && !isChanging(route)
  }

  /** Whether the server is down or about to restart, and likely to be up soon. */
  #isExpected(route: FnRoute, waitMsMax: number, isDeclared: boolean): boolean {
    const { cluster } = this.#deps
    const exec = this.#deps.exec()
    const { key, volume, isService, isStopped } = exec.invocations.specOf(route)
    const { starting, hasFailed } = exec.runner.pool.holdingOf(key)
    const peers = this.#peersOf(route)
    if (this.#isSteady(route) || isStopped || (!isService && exec.specs.isLocal(route))) {
      this.#downSinceMs.delete(route.fn.id)
      return false
    }
    const nowMs = cluster.clock.monotonicMs()
    const sinceMs = this.#downSinceMs.get(route.fn.id) ?? nowMs
    this.#downSinceMs.set(route.fn.id, sinceMs)
    this.#recoveries.wake()
    const refusal = volume && (exec.volumes.failureOf(route) ?? exec.volumes.refusalOf(volume))
    if (refusal !== undefined && refusal.code !== 'volume-busy') return false
    if (!isDeclared) return !hasFailed && nowMs - sinceMs < waitMsMax
    const isStarting = (starting > 0 && !hasFailed) || peers.some(one => one.startingSlots > 0)
    return nowMs - sinceMs < Math.max(waitMsMax, isStarting ? startingMsMax : 0)
  }

  #isUp(route: FnRoute): boolean {
    const { invocations, runner, specs } = this.#deps.exec()
    // Any other service starts at its next request, or has no instance at all.
    if (!isKeptWarm(route.fn) || !specs.needsInstances(route)) return true
    const { key } = invocations.specOf(route)
    const isHere =
      roleOf(route.fn) === 'client'
        ? runner.pool.holdingOf(key).ready > 0
        : runner.pool.tcpPortsOf(key)
    return Boolean(isHere) || this.#peersOf(route).some(one => one.free + one.running > 0)
  }

  /** The last report of a node that is gone still lists its instances. */
  #peersOf(route: FnRoute): NodeCandidate[] {
    const { seen } = this.#deps.balancer().explain(route)
    return seen.filter(
      one => !one.isLocal && one.exclusion !== 'lost' && one.exclusion !== 'silent',
    )
  }

  /** What runs here, may use the server, and is about to stop because the node stops or drains. */
  #leavingClientsOf(server: FnSpec): LocalProcess[] {
    const { cluster, exec, isStopping } = this.#deps
    if (this.#isClosed) return []
    const isDrained = cluster.store.state.node(cluster.nodeId)?.state !== 'active'
    if (!isStopping() && !isDrained) return []
    return this.#localProcesses().filter(({ spec, purpose }) => {
      if (spec.fnId === server.fnId) return false
      // The move of a shared volume stops its services in their order.
      if (!isStopping() && spec.volume && spec.volume.name === server.volume?.name) return false
      const isClient = () =>
        this.#serversOf(spec, 'stop').all.some(({ fn }) => fn.id === server.fnId)
      if (!isStopping()) return policyOf(spec, purpose).leavesDrainedNode && isClient()
      if (exec().staysRunning(spec, purpose)) return false
      if (spec.appId === server.appId) return isClient()
      // The processes of other apps can connect too. Those with clients would wait in a circle.
      return hasPorts(server) && !hasPorts(spec) && !this.#isDependency(spec)
    })
  }

  #localProcesses(): LocalProcess[] {
    const { runner, driver } = this.#deps.exec()
    return [
      ...runner.pool.runningSpecs().map(spec => ({ spec, purpose: 'instance' as const })),
      ...driver.records.workers().map(spec => ({ spec, purpose: 'worker' as const })),
    ]
  }

  #isDependency({ appId, fnName }: FnSpec): boolean {
    const routes = this.#deps.cluster.store.routes.fnsOfApp(appId)
    return routes.some(({ fn }) => dependenciesOf(fn).includes(fnName))
  }

  #serversOf(spec: FnSpec, phase: Phase): Servers {
    const key = `${phase} ${spec.fnId}`
    const servers = this.#servers.get(key) ?? this.#findServers(spec, phase)
    this.#servers.set(key, servers)
    return servers
  }

  #findServers({ appId, fnId }: FnSpec, phase: Phase): Servers {
    const routes = this.#deps.cluster.store.routes.fnsOfApp(appId)
    const named = new Set(routes.flatMap(({ fn }) => dependenciesOf(fn)))
    const involved = routes.filter(
      ({ fn }) => fn.id === fnId || named.has(fn.name) || roleOf(fn) !== 'client',
    )
    const graph = this.#graphOf(involved.length > 1 ? involved : [], phase)
    const own = graph.keys().find(({ route }) => route.fn.id === fnId)
    if (own === undefined) return { awaited: [], declared: new Set(), demands: new Map(), all: [] }
    const awaited = [...allServersOf(graph, own, ({ route }) => !isKeptWarm(route.fn))]
    const names = new Set([own, ...awaited].flatMap(dependenciesOf))
    const clients = [own, ...awaited.filter(({ route }) => !isKeptWarm(route.fn))]
    const demandOf = (server: typeof own): Demand => ({
      milestones: clients
        .filter(one => graph.get(one)?.includes(server))
        .map(one => milestoneOf(one, server.name)),
      upstream: Array.from(allServersOf(graph, server), ({ name }) => name),
    })
    return {
      demands: new Map(awaited.map(server => [server.route, demandOf(server)])),
      awaited: awaited.map(({ route }) => route),
      declared: new Set(awaited.flatMap(({ name, route }) => (names.has(name) ? route : []))),
      all: Array.from(allServersOf(graph, own), ({ route }) => route),
    }
  }

  #graphOf(routes: readonly FnRoute[], phase: Phase): Graph {
    const key = [phase, ...routes.map(({ fn }) => fn.id)].join()
    const fnsOf = () => routes.map(route => ({ ...this.#orderedFnOf(route), route }))
    const graph = this.#graphs.get(key) ?? serverGraphOf(fnsOf(), phase)
    this.#graphs.set(key, graph)
    return graph
  }

  #orderedFnOf(route: FnRoute): OrderedFn {
    const { name, annotations } = route.fn
    const spec = this.#deps.exec().invocations.specOf(route)
    try {
      return { name, annotations, config: this.#deps.variablesOf(spec) }
    } catch (cause) {
      // The start of the service reports a secret that cannot be decrypted.
      ignoreOperational(cause)
      return { name, annotations, config: spec.env }
    }
  }
}

function isChanging({ rollout }: FnRoute): boolean {
  return rollout !== undefined && rollout.failure === undefined
}

function hasPorts({ service }: FnSpec): boolean {
  return service?.tcpPorts !== undefined || service?.opensAnyPort === true
}
