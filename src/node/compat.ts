/** Wires what a node serves to clients of Fn 0.3, IronFunctions and fnlb. */
import type { AnyElysia } from 'elysia'
import type { Guard } from '../api/access/guard.ts'
import type { RouteHandlers } from '../api/handlers.ts'
import { systemClock } from '../base/time/clock.ts'
import { joinLists } from '../cluster/link/peer-method.ts'
import type { LegacyCounts } from '../compat/counts.ts'
import { fnlbApi } from '../compat/fnlb/api.ts'
import { hostOf, membersAsNodes } from '../compat/fnlb/members.ts'
import type { Sample } from '../compat/fnlb/throughput.ts'
import { lbStatsMethod, v1CallsMethod } from '../compat/peer-methods.ts'
import { CallHistory, type CallQuery, newestMatches } from '../compat/v1/call-history.ts'
import { v1CallsApi } from '../compat/v1/calls.ts'
import { v1GatewayApi } from '../compat/v1/gateway.ts'
import { ironTasks } from '../compat/v1/iron-tasks.ts'
import { queuedOutput, queuedRecords } from '../compat/v1/queued-calls.ts'
import { statsApi, tasksApi } from '../compat/v1/tasks.ts'
import type { Config } from '../config/config.ts'
import type { GatewayDeps } from '../gateway/deps.ts'
import { policyOf } from '../model/queue/retry-policy.ts'
import { routeSettings } from '../model/settings/settings.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { ClusterQueries } from './cluster/queries.ts'
import type { QueueNode } from './queue.ts'

interface LegacyApiDeps {
  readonly config: Config
  readonly guard: Guard
  readonly gateway: GatewayDeps
  readonly cluster: ClusterNode
  readonly queries: ClusterQueries
  readonly queue: QueueNode
  readonly counts: LegacyCounts
}

export function legacyApis(deps: LegacyApiDeps): { gateway: AnyElysia; features: RouteHandlers[] } {
  const { config, guard, gateway, cluster, queries, queue, counts } = deps
  const { state, store, readBarrier } = cluster
  const history = new CallHistory()
  const recorded = v1CallsMethod.share(cluster, query => history.find(query))
  const findCalls = async (query: CallQuery) => {
    const queued = queuedRecords({ state, queue: store.queue, calls: queue.calls }, query)
    const found = await Promise.all([recorded(query).then(joinLists), queued])
    return newestMatches(found.flat(), query)
  }
  const outputOf = (id: string) => queuedOutput(queue.calls, id)
  const samples = lbStatsMethod.share(cluster, () => localSamples(deps))
  const nodes = {
    ...membersAsNodes(cluster.members, guard),
    samples: () => samples().then(joinLists),
  }

  return {
    gateway: v1GatewayApi(gateway, { dialect: config.legacy.dialect, history, clock: systemClock }),
    features: [
      v1CallsApi({ guard, state, findCalls, outputOf, logs: queries.logs }),
      tasksApi({ config }, ironTasks({ store, readBarrier, leader: queue.leader })),
      statsApi(() => ({ ...counts.stats, Queue: counts.stats.Queue + backlogOf(cluster) })),
      fnlbApi(nodes),
    ],
  }
}

/** Counts queued calls, except those leased to nodes, which the nodes' pools count. */
function backlogOf({ store }: ClusterNode): number {
  return store.queue.functions().reduce((sum, { fnId, waiting }) => {
    const { runningMax } = policyOf(store.routes.fnById(fnId)?.fn.annotations ?? {})
    return sum + Math.max(0, waiting - runningMax)
  }, 0)
}

/** fnlb names a function by the path that calls it. */
function localSamples({ cluster: { store }, counts }: LegacyApiDeps): Sample[] {
  const own = store.state.node(store.identity.nodeId)
  return counts.throughput.samples(own ? hostOf(own) : '', performance.now()).map(sample => {
    const route = store.routes.fnById(sample.func)
    if (route === undefined) return sample
    const { path } = routeSettings(route.fn.annotations)
    return { ...sample, func: path ? `/r/${route.app.name}${path}` : `/invoke/${route.fn.id}` }
  })
}
