/** The phases of a start that build what starts instances and processes without a caller. */

import { BundleCollector } from '../../cluster/files/collect.ts'
import type { FnFigures } from '../../cluster/instances.ts'
import { startLogsOf } from '../../logs/start-logs.ts'
import { QueueHold } from '../../offsite/hold.ts'
import { CommandGate } from '../../processes/moves/command-gate.ts'
import { type OneOffs, openOneOffs } from '../../processes/one-off/open.ts'
import { openProcesses, type Processes } from '../../processes/open.ts'
import { ScheduledCommands } from '../../processes/scheduled-commands.ts'
import { ReplicaGroups } from '../../rollout/groups/replica-groups.ts'
import { openScale, type Scale } from '../../status/scale.ts'
import type { FnRoute } from '../../store/state/state.ts'
import { ServiceStates } from '../../uptime/services.ts'
import { type AccessNode, openAccess } from '../cluster/access.ts'
import { type ClusterQueries, openClusterQueries } from '../cluster/queries.ts'
import { openQueue, type QueueNode } from '../queue.ts'
import { openRollouts, type RolloutsNode } from '../rollouts.ts'
import { SurvivorAdoption } from '../survivors.ts'
import type { Placement } from './execution.ts'

export interface Dispatchers extends Placement {
  readonly commandGate: CommandGate
  readonly groups: ReplicaGroups
  readonly scheduled: ScheduledCommands
  readonly rollouts: RolloutsNode
  readonly access: AccessNode
  readonly hold: QueueHold
  readonly queue: QueueNode
  readonly scale: Scale
}

export interface Workloads extends Dispatchers {
  readonly queries: ClusterQueries
  readonly collector: BundleCollector
  readonly processes: Processes
  readonly oneOffs: OneOffs
  readonly survivors: SurvivorAdoption
  readonly services: ServiceStates
}

/** Opens rollouts and the queue, and the tokens that their instances get. */
export function openDispatchers(
  opening: AsyncDisposableStack,
  node: Placement,
  workloads: () => Workloads,
): Dispatchers {
  const { config, log, cluster, handlers, ids, metrics, monitoring } = node
  const { exec, balancing, catchUp, lifecycle, networks } = node
  const commandGate = new CommandGate(cluster, exec.runner.pool)
  const scheduled = new ScheduledCommands({
    cluster,
    exec,
    commandGate,
    logs: startLogsOf(exec.output, exec.syslog),
    isDraining: () => lifecycle.isDraining || balancing.balancer.isDraining,
  })
  lifecycle.addDrain(() => scheduled.drain(config.limits.drainMs))
  const groups = new ReplicaGroups({
    cluster,
    listServices: fnIds => workloads().services.list(fnIds),
    isStranded: route => node.volumes.isStranded(route),
  })
  const rollouts = opening.use(
    openRollouts({
      config,
      log,
      ids,
      cluster,
      handlers,
      exec,
      balancing,
      catchUp,
      lifecycle,
      groups,
      workersOf: route => workloads().processes.workersOf(route),
      commandCallOf: fnId => scheduled.callOf(fnId),
    }),
  )
  const access = opening.use(
    openAccess({
      config,
      log,
      cluster,
      handlers,
      catchUp,
      rollouts,
      exec,
      networks,
      addresses: node.addresses,
      nodeVersions: () => workloads().queries.nodeVersions(),
    }),
  )
  const hold = new QueueHold(cluster, config.dataDir)
  const queue = opening.use(
    openQueue({
      config,
      log,
      cluster,
      handlers,
      balancer: balancing.balancer,
      exec,
      ids,
      metrics,
      monitoring,
      hold,
      runCommand: run => scheduled.run(run),
      isStopping: () => lifecycle.isDraining,
    }),
  )
  const scale = opening.use(openScale(cluster, handlers, exec.runner.pool, queue.strain))
  return { ...node, commandGate, groups, scheduled, rollouts, access, hold, queue, scale }
}

/** Opens volumes, workers and one-off commands, and tracks the state of each service. */
export function openWorkloads(opening: AsyncDisposableStack, node: Dispatchers): Workloads {
  const { config, log, cluster, handlers, metrics } = node
  const { exec, volumes, ports, listening, balancing, catchUp, lifecycle } = node
  const figuresOf = (fnId: string): FnFigures => ({
    ...services.local.restartsOf(fnId),
    connections: ports.connectionsOf(fnId),
    workerBytes: processes.memoryBytesOf(fnId),
  })
  const queries = openClusterQueries({ cluster, handlers, exec, figuresOf })
  const isDraining = () => lifecycle.isDraining || balancing.balancer.isDraining
  const collector = new BundleCollector({
    cluster,
    log,
    dataDir: config.dataDir,
    isStopping: () => lifecycle.isStopping,
  })
  // Closed after the processes, so that the last snapshot has all that they wrote.
  opening.use(volumes).start({
    cluster,
    exec,
    queries,
    metrics,
    log,
    config,
    groups: node.groups,
    hasCommands: (home, app) => node.commandGate.wouldCutOff({ node: home, app }),
    packs: cluster.files.packs,
    collectBundles: () => collector.run(),
    onAdmission: fnId => services.local.forgetFailures(fnId),
    isStopping: () => lifecycle.isStopping,
  })
  cluster.useVolumes(volumes)
  const processes: Processes = opening.use(
    openProcesses({
      cluster,
      handlers,
      exec,
      queries,
      log,
      isDraining,
      scheduled: node.scheduled,
      commandGate: node.commandGate,
      revision: balancing.revision,
    }),
  )
  const nextNodeOf = (route: FnRoute) => balancing.balancer.placeQueued(route, [])
  const oneOffs = openOneOffs({ cluster, handlers, exec, queries, isDraining, nextNodeOf }, metrics)
  lifecycle.addDrain(() => oneOffs.stop())
  lifecycle.addDrain(() => processes.drain(config.limits.drainMs))
  const { balancer } = balancing
  const survivors: SurvivorAdoption = opening.use(
    new SurvivorAdoption({ log, cluster, exec, balancer, processes, current: catchUp.current }),
  )
  // The queue and the processes may be starting instances, and wait for those when they close.
  opening.defer(() => listening.resolve(undefined))
  const services: ServiceStates = new ServiceStates({
    cluster,
    exec,
    checks: exec.checkStatuses,
    volumes,
    ports,
    processes,
    isDraining,
    nextNodeOf,
    isUnfit: route =>
      balancer.explain(route).seen.some(one => one.isLocal && one.exclusion === 'unfit'),
  })
  exec.instanceWatch.onEvent = event => {
    services.record(event)
    node.networks.onInstanceEvent(event)
  }
  return { ...node, queries, collector, processes, oneOffs, survivors, services }
}
