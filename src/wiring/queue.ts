/** Wires the durable queue to the log, the peers, the balancer and the pool. */
import { systemClock } from '../clock.ts'
import type { PeerHandlers } from '../cluster/link/types.ts'
import type { Warning } from '../cluster/members/control.ts'
import type { Config } from '../config.ts'
import type { Balancer } from '../lb/balancer.ts'
import type { Logger } from '../log.ts'
import { QueuedCalls } from '../queue/calls.ts'
import { Contents } from '../queue/contents.ts'
import type { Placement } from '../queue/dispatch.ts'
import { isDelivery } from '../queue/envelope.ts'
import { Intake } from '../queue/intake.ts'
import { Leadership } from '../queue/leadership.ts'
import { deliveryPolicy, orphanPolicy, type Policy, policyOf } from '../queue/policy.ts'
import type { LeaderPort, WorkerPort } from '../queue/ports.ts'
import { queueHandlers, remoteLeader, remoteWorker } from '../queue/remote.ts'
import { Scheduler } from '../queue/scheduler.ts'
import { Upkeep } from '../queue/upkeep.ts'
import { Worker } from '../queue/worker.ts'
import type { Store } from '../store/replica.ts'
import { DiskSpace } from '../watch/disk.ts'
import type { Metrics } from '../watch/metrics.ts'
import { QueueMetrics } from '../watch/queue-metrics.ts'
import { type BalancerNode, type BalancerNodeParts, hereOf } from './balancer.ts'
import type { ClusterNode } from './cluster.ts'

export interface QueueNodeParts extends BalancerNodeParts {
  readonly config: Config
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlers
  readonly balancing: BalancerNode
  readonly metrics: Metrics
  readonly log: Logger
  readonly state: { readonly isDraining: boolean }
}

export interface QueueNode extends AsyncDisposable {
  readonly intake: Intake
  readonly leader: LeaderPort
  readonly calls: QueuedCalls
  readonly contents: Contents
  readonly nodeName: (id: number) => string
  readonly warnings: () => readonly Warning[]
}

const tickMs = 50

export function openQueue(parts: QueueNodeParts): QueueNode {
  const { config, cluster, balancing, log } = parts
  const { store, peers, fresh } = cluster
  const { queue, member, routes } = store
  const { nodeId } = store.identity
  const opened = new AsyncDisposableStack()
  const callers = new CallerWatch(balancing.balancer)
  const shared = {
    ...{ queue, log, nodeId, metrics: new QueueMetrics(), contents: contentsOf(parts) },
    ...nodesOf(store),
    newId: () => parts.ids.next(),
    linear: () => fresh.linear(),
    hasCallers: () => callers.areWaiting,
    routeOf: (id: string) => store.versions.chooseById(id),
    policyOf: (lane: string) => policyOfLane(store, lane),
    worker: (node: number): WorkerPort => (node === nodeId ? worker : remoteWorker(peers, node)),
  }
  const placement = placementOf(store, balancing.balancer)
  const leadership = opened.use(
    new Leadership({ ...shared, member, placement, limits: config.queue }),
  )
  const leader = wayToLeader(cluster, leadership)
  const worker = opened.use(
    new Worker({
      ...{ ...shared, leader, fresh, here: hereOf(parts) },
      memoryMb: parts.runner.load().memoryMbMax,
      resolve: (fnId, name) => resolve(store, fnId, name),
      isStopping: () => parts.state.isDraining,
    }),
  )
  Object.assign(parts.handlers.calls, queueHandlers(worker, leadership))
  const intake = new Intake({
    ...shared,
    leader,
    preview: call => queue.preview(call, config.queue),
  })
  const scheduler = new Scheduler((fn, schedule, atMs) => intake.start(fn, schedule, atMs), log)
  for (const { fn } of routes.all()) scheduler.set(fn.id, fn)
  routes.onChange(({ fnId, after }) => {
    scheduler.set(fnId, after?.fn)
    if (after === undefined) shared.metrics.forget(fnId)
  })
  const upkeep = opened.use(new Upkeep({ ...shared, files: cluster.bodies }))
  for (const series of shared.metrics.series(max => upkeep.backlogs(max))) parts.metrics.add(series)
  const ticking = setInterval(() => {
    callers.tick()
    worker.tick()
    leadership.tick()
    if (leadership.isLeading) scheduler.tick(Date.now())
  }, tickMs)
  opened.defer(() => clearInterval(ticking))
  const reachable = () => [
    nodeId,
    ...peers.states().flatMap(({ id, isConnected }) => (isConnected ? [id] : [])),
  ]
  return {
    ...{ intake, contents: shared.contents, nodeName: shared.nodeName },
    leader,
    calls: new QueuedCalls({ ...shared, leader, reachable }),
    warnings: () => upkeep.warnings(),
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  }
}

function contentsOf({ config, cluster }: QueueNodeParts): Contents {
  const disk = new DiskSpace(config.dataDir, systemClock)
  return new Contents(cluster.bodies, config.queue.bodyBytesMax, () => disk.freeBytes())
}

/** In memory, because each 202 names nodes. */
function nodesOf(store: Store) {
  const read = () => {
    const rows = store.state.nodes()
    const isShared = (name: string) => rows.filter(row => row.name === name).length > 1
    return new Map(rows.map(({ id, name }) => [id, isShared(name) ? `${name}#${id}` : name]))
  }
  let names = read()
  store.onNodes(() => {
    names = read()
  })
  return { nodes: () => [...names.keys()], nodeName: (id: number) => names.get(id) ?? `node ${id}` }
}

function wayToLeader({ store, peers, members }: ClusterNode, own: LeaderPort): LeaderPort {
  const current = () => {
    const { lead } = store.member
    if (lead === 0) throw members.whyLeaderless()
    return lead === store.identity.nodeId ? own : remoteLeader(peers, lead)
  }
  return {
    commit: async command => current().commit(command),
    report: async (node, reports) => current().report(node, reports),
  }
}

function policyOfLane({ routes }: Store, lane: string): Policy {
  if (isDelivery(lane)) return deliveryPolicy
  const route = routes.fnById(lane)
  return route === undefined ? orphanPolicy : policyOf(route.fn.annotations)
}

/** Deliveries and calls of deleted functions need no instance: the leader takes them itself. */
function placementOf(store: Store, balancer: Balancer): Placement {
  return {
    runningMax: lane => policyOfLane(store, lane).runningMax,
    place(lane, avoid) {
      const route = store.routes.fnById(lane)
      if (route !== undefined) return balancer.placeQueued(route, avoid)
      return avoid.includes(balancer.selfId) ? undefined : balancer.selfId
    },
    leased: ({ node, fnId }) => balancer.countQueued(node, fnId, 1),
    released: ({ node, fnId }) => balancer.countQueued(node, fnId, -1),
  }
}

function resolve({ routes, state }: Store, fnId: string, path: string): string | undefined {
  const [name = '', appName] = path.split('/').reverse()
  const app = appName === undefined ? routes.fnById(fnId)?.app : routes.appByName(appName)
  return app && state.fns({ appId: app.id, name }, { after: '', limit: 1 })[0]?.id
}

/** Whether synchronous calls came to this node in the last few ticks. */
class CallerWatch {
  readonly #balancer: Balancer
  #seen = 0
  #quietTicks = Number.POSITIVE_INFINITY

  constructor(balancer: Balancer) {
    this.#balancer = balancer
  }

  get areWaiting(): boolean {
    return this.#quietTicks < 4 || this.#balancer.arrived !== this.#seen
  }

  tick(): void {
    this.#quietTicks = this.#balancer.arrived === this.#seen ? this.#quietTicks + 1 : 0
    this.#seen = this.#balancer.arrived
  }
}
