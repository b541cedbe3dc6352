/** Wires the durable queue to the log, the peers, the balancer and the pool. */

import { FndError } from '../base/errors.ts'
import { onFault, reportFault, unitOfRoute } from '../base/faults.ts'
import type { IdSource } from '../base/ids/ids.ts'
import type { Logger } from '../base/log.ts'
import { backoffMs } from '../base/time/backoff.ts'
import { backgroundClock, systemClock } from '../base/time/clock.ts'
import type { PeerHandlerRegistry } from '../cluster/link/handlers.ts'
import type { Config } from '../config/config.ts'
import { variableOf } from '../exec/specs/secrets.ts'
import { originOf, siteOf } from '../exec/specs/site.ts'
import { DiskSpace } from '../health/disk.ts'
import type { QueueStrain } from '../lb/autoscale/usage.ts'
import type { Balancer } from '../lb/balancer.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { QueueMetrics } from '../metrics/queue-metrics.ts'
import type { Warning } from '../model/warnings/health.ts'
import type { QueueHold } from '../offsite/hold.ts'
import { BulkChanges } from '../queue/bulk-changes.ts'
import { QueuedCalls } from '../queue/calls.ts'
import { QueueConsumer } from '../queue/consumer.ts'
import { Contents } from '../queue/contents.ts'
import type { Placement } from '../queue/dispatch.ts'
import { QueueFunctions } from '../queue/functions.ts'
import type { Intake } from '../queue/intake.ts'
import { Leadership } from '../queue/leadership.ts'
import { ObservedIntake } from '../queue/observed-intake.ts'
import { Pressure } from '../queue/pacing/pressure.ts'
import type { ConsumerPort, LeaderPort } from '../queue/ports.ts'
import { Refusals } from '../queue/refusals.ts'
import { queueHandlers, remoteConsumer, remoteLeader } from '../queue/remote.ts'
import type { RunCommand } from '../queue/schedules/command-run.ts'
import { scheduleWarnings } from '../queue/schedules/failures.ts'
import { ScheduledStarts } from '../queue/schedules/scheduled-starts.ts'
import { Scheduler } from '../queue/schedules/scheduler.ts'
import { Ticker } from '../queue/ticker.ts'
import { Upkeep } from '../queue/upkeep.ts'
import type { QueueCommand } from '../store/queue/commands.ts'
import type { Store } from '../store/replica.ts'
import { localExecutorOf } from './balancer.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { ExecNode } from './exec.ts'
import type { Monitoring } from './monitoring/monitoring.ts'

export interface QueueNodeDeps {
  readonly config: Config
  readonly log: Logger
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlerRegistry
  readonly balancer: Balancer
  readonly exec: ExecNode
  readonly ids: IdSource
  readonly metrics: Metrics
  readonly monitoring: Monitoring
  readonly hold: Pick<QueueHold, 'isOn' | 'onChange'>
  readonly runCommand: RunCommand
  readonly isStopping: () => boolean
}

export interface QueueNode extends AsyncDisposable {
  readonly intake: Intake
  readonly leader: LeaderPort
  readonly calls: QueuedCalls
  readonly bulk: BulkChanges
  readonly functions: QueueFunctions
  readonly starts: ScheduledStarts
  readonly contents: Contents
  readonly nodeName: (id: number) => string
  readonly warnings: () => Promise<readonly Warning[]>
  readonly strain: () => QueueStrain
}

const paused: Warning = {
  code: 'queue-paused',
  message: 'Queued calls and schedules are paused, because this cluster was restored with --paused',
  hint: 'to resume them, run: fnd calls resume',
}

export function openQueue(deps: QueueNodeDeps): QueueNode {
  const { config, log, cluster, handlers, balancer, exec, ids, metrics, isStopping } = deps
  const { store, peers, readBarrier } = cluster
  const { queue, member, routes } = store
  const { nodeId } = store.identity
  const opened = new AsyncDisposableStack()
  const callers = opened.use(
    new Pressure({
      callCount: () => balancer.arrived,
      hasQueuedCalls: () => queue.totals.waiting > 0,
    }),
  )
  const queueMetrics = new QueueMetrics(deps.monitoring.history.onQueueFailure)
  const disk = new DiskSpace(config.dataDir, systemClock)
  const contents = new Contents(cluster.bodies, config.queue.bodyBytesMax, () => disk.freeBytes())
  const { nodes, nodeName } = trackNodeNames(store)
  const newId = () => ids.next()
  const linearize = () => readBarrier.linearize()
  const clusterVersion = () => store.state.clusterVersion()
  const pressure = () => callers.value
  const routeOf = (id: string) => store.versions.chooseById(id)
  const functions = new QueueFunctions(store)
  const policyOf = (lane: string) => functions.policyOf(lane)
  const consumerOn = (node: number): ConsumerPort =>
    node === nodeId ? consumer : remoteConsumer(peers, node)

  const onWork = (): void => ticker.wake()
  const isPaused = trackPause(store, onWork)
  store.onTable('cluster-versions', onWork)
  const leadership = opened.use(
    new Leadership({
      queue,
      member,
      nodes,
      nodeName,
      consumer: consumerOn,
      placement: makePlacement(store, functions, balancer),
      propose: command => proposeIfAllowed(cluster, command),
      limits: config.queue,
      isPaused: () =>
        isPaused() || cluster.safeMode.isOn || deps.hold.isOn || cluster.gate.isBelowFloor,
      pressure,
      metrics: queueMetrics,
      onWork,
      log,
    }),
  )
  const leader = routeToLeader(cluster, leadership)
  const consumer = opened.use(
    new QueueConsumer({
      nodeId,
      queue,
      contents,
      leader,
      consistency: readBarrier,
      local: localExecutorOf(exec),
      specOf: route => exec.invocations.specOf(route),
      currentRoute: id => store.versions.byId(id),
      nextInstanceOf: spec => exec.runner.pool.nextInstanceOf(spec.key),
      isolatedLoadOf: route => exec.invocations.isolatedLoadOf(route),
      endOf: call => exec.runner.endOf(call),
      exceptionOf: call => deps.monitoring.exceptions.ofCall(call),
      memoryMb: exec.runner.pool.load().memoryMbMax,
      newId,
      routeOf,
      variableOf: (route, name) => variableOf(store.state, cluster.secrets, route, name),
      runCommand: deps.runCommand,
      policyOf,
      mayStart: lane => functions.mayStart(lane, performance.now()),
      resolve: (fnId, name) => functions.resolve(fnId, name),
      pressure,
      isStopping,
      onWork,
      log,
    }),
  )
  handlers.register({ calls: queueHandlers(consumer, leadership) })
  const intake = new ObservedIntake(
    {
      leader,
      contents,
      newId,
      stored: queue,
      clusterVersion,
      refusals: watchRefusals(deps, functions),
      preview: call => queue.preview(call, config.queue),
      metrics: queueMetrics,
    },
    deps.monitoring.aroundIntake,
  )
  const calls = new QueuedCalls({
    queue,
    contents,
    leader,
    linearize,
    consumer: consumerOn,
    policyOf,
    reachable: () => [
      nodeId,
      ...peers.states().flatMap(({ id, isConnected }) => (isConnected ? [id] : [])),
    ],
  })
  const fnOf = (id: string) => routes.fnById(id)?.fn
  const starts = new ScheduledStarts({
    queue,
    intake,
    calls,
    linearize,
    fnOf,
    originOf: id => serviceOriginOf(deps, id),
    log,
  })
  const scheduler = followSchedules(store, starts, log, onWork)
  routes.onChange(({ fnId, after }) => {
    leadership.wake(fnId)
    if (after !== undefined) return
    queueMetrics.forget(fnId)
    functions.forget(fnId)
  })
  const upkeep = opened.use(new Upkeep({ queue, linearize, routeOf, routes, log }))
  for (const series of queueMetrics.series(max => upkeep.backlogs(max))) metrics.add(series)
  const ticker = opened.use(makeTicker(callers, consumer, leadership, scheduler))
  queue.onChange(onWork)
  cluster.safeMode.onEnd(onWork)
  deps.hold.onChange = onWork
  // A bug may have interrupted the code that would have woken it.
  opened.use(onFault(() => systemClock.soon(onWork)))
  onWork()
  return {
    intake,
    contents,
    nodeName,
    leader,
    calls,
    bulk: new BulkChanges({ queue, calls, functions, linearize }),
    functions,
    starts,
    strain: () => consumer.strain(),
    warnings: async () => [
      ...upkeep.warnings(),
      ...(store.state.isQueuePaused() ? [paused] : []),
      ...(queue.isReadable ? await scheduleWarnings({ queue, starts, routes }, Date.now()) : []),
    ],
    [Symbol.asyncDispose]: () => opened.disposeAsync(),
  }
}

function watchRefusals({ cluster }: QueueNodeDeps, functions: QueueFunctions): Refusals {
  const refusals = new Refusals({
    clock: systemClock,
    nameOf: fnId => functions.nameOf(fnId),
  })
  cluster.problems.add(() => refusals.warnings())
  return refusals
}

function serviceOriginOf({ cluster, exec, config }: QueueNodeDeps, fnId: string) {
  const route = cluster.store.routes.fnById(fnId)
  if (route === undefined || !exec.specs.isService(route)) return undefined
  return originOf(siteOf(exec.specs.of(route), cluster.store, config))
}

function makeTicker(
  callers: Pressure,
  consumer: QueueConsumer,
  leadership: Leadership,
  scheduler: Scheduler,
): Ticker {
  return new Ticker({
    clock: systemClock,
    tasks: {
      'measuring callers': () => callers.tick(),
      'admitting queued calls': () => consumer.tick(),
      'dispatching queued calls': () => leadership.tick(),
      schedule: () => leadership.isLeading && scheduler.tick(Date.now()),
    },
    idleMs() {
      if (consumer.needsTicks) return 0
      if (!leadership.isLeading) return leadership.idleMs
      return Math.min(leadership.idleMs, scheduler.nextMs - Date.now())
    },
    onSleep: () => callers.pause(),
  })
}

/** Applying a queue command cannot read the tokens, so the leader checks for a revocation. */
function proposeIfAllowed({ store, files }: ClusterNode, command: QueueCommand) {
  const tokenId = command.audit?.tokenId
  const isAllowed = tokenId === undefined || store.state.isTokenValid(tokenId, command.atMs)
  return isAllowed ? files.proposeQueued(command) : Promise.reject(new FndError('token-invalid'))
}

function followSchedules(
  { routes, member }: Store,
  starts: ScheduledStarts,
  log: Logger,
  onLateLoad: () => void,
) {
  const scheduler = new Scheduler(
    (fn, schedule, atMs) => starts.start(fn, schedule, atMs),
    log,
    fn => routes.appById(fn.appId)?.name,
  )
  // Without another attempt, the function's schedules would not run until its next change.
  const load = (fnId: string, attempt = 1): void => {
    try {
      const route = routes.fnById(fnId)
      scheduler.set(fnId, route?.fn, route?.rollout)
      if (attempt > 1) onLateLoad()
    } catch (cause) {
      reportFault(cause, unitOfRoute('schedule', routes.fnById(fnId)))
      backgroundClock.after(backoffMs(attempt, 1000, 300_000), () => load(fnId, attempt + 1))
    }
  }
  routes.follow(({ fnId, before, after }) => {
    load(fnId)
    if (before && after && member.role === 'leader') starts.cancelRemoved(before.fn, after.fn)
  })
  return scheduler
}

/** Cached, because every tick reads it. */
function trackPause(store: Store, onChange: () => void): () => boolean {
  let isPaused = store.state.isQueuePaused()
  store.onTable('queue_pause', () => {
    isPaused = store.state.isQueuePaused()
    onChange()
  })
  return () => isPaused
}

/** Cached, because every 202 response names nodes. */
function trackNodeNames(store: Store) {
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

function routeToLeader({ store, peers, members }: ClusterNode, own: LeaderPort): LeaderPort {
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

/** Deliveries and calls of deleted functions need no instance: the leader runs them itself. */
function makePlacement(store: Store, functions: QueueFunctions, balancer: Balancer): Placement {
  return {
    limitsOf: lane => functions.limitsOf(lane),
    place(lane, avoid, waitedMs) {
      const route = store.routes.fnById(lane)
      if (route === undefined) return avoid.includes(balancer.selfId) ? undefined : balancer.selfId
      try {
        return balancer.placeQueued(route, avoid, waitedMs)
      } catch (cause) {
        return void reportFault(cause, unitOfRoute('queued call', route))
      }
    },
    leased: ({ node, fnId }) => balancer.countQueued(node, fnId, 1),
    released: ({ node, fnId }) => balancer.countQueued(node, fnId, -1),
  }
}
