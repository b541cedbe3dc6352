/** Composition of what a node serves to clients of Fn 0.3, IronFunctions and fnlb. */
import type { AnyElysia } from 'elysia'
import { makeAuthorize } from '../api/auth.ts'
import { fnlbApi } from '../api/fnlb/api.ts'
import { hostOf, membersAsNodes } from '../api/fnlb/members.ts'
import { freshly } from '../api/freshness.ts'
import type { InvokeParts } from '../api/invoke.ts'
import { CallHistory, type CallQuery, newestMatches } from '../api/v1/call-history.ts'
import { v1CallsApi } from '../api/v1/calls.ts'
import { v1GatewayApi } from '../api/v1/gateway.ts'
import { queuedOutput, queuedRecords } from '../api/v1/queued-calls.ts'
import { statsApi, tasksApi } from '../api/v1/tasks.ts'
import { systemClock } from '../clock.ts'
import type { Config } from '../config.ts'
import type { CallObserver } from '../exec/observers.ts'
import { type Sample, Throughput } from '../lb/throughput.ts'
import { policyOf } from '../queue/policy.ts'
import { routeSettings } from '../store/state/settings.ts'
import { LegacyCounts } from '../watch/legacy-counts.ts'
import { MetricLines } from '../watch/metric-lines.ts'
import type { AnswersForAll } from './answers.ts'
import type { ClusterNode } from './cluster.ts'
import { ironTasks } from './iron-tasks.ts'
import type { QueueNode } from './queue.ts'

export function legacyCounts(config: Config, next: CallObserver): LegacyCounts {
  const format = config.log.format === 'json' ? 'json' : 'logfmt'
  const lines = config.legacy.hasMetricLines
    ? new MetricLines(format, text => void process.stderr.write(text))
    : undefined
  return new LegacyCounts(next, new Throughput(), lines)
}

interface Parts {
  readonly cluster: ClusterNode
  readonly forAll: AnswersForAll
  readonly counts: LegacyCounts
  readonly queue: QueueNode
  readonly token: string
}

export function legacyApis(config: Config, invoke: InvokeParts, parts: Parts): AnyElysia[] {
  const { cluster, forAll, counts, queue, token } = parts
  const { state, store, fresh } = cluster
  const history = new CallHistory()
  const recorded = forAll.gather('v1.calls', (query: CallQuery) => history.find(query))
  const findCalls = async (query: CallQuery) => {
    const queued = queuedRecords({ state, queue: store.queue, calls: queue.calls }, query)
    return newestMatches((await Promise.all([recorded(query), queued])).flat(), query)
  }
  const outputOf = (id: string) => queuedOutput(queue.calls, id)
  const samples = forAll.gather('lb.stats', () => samplesHere(parts))
  const nodes = { ...membersAsNodes(cluster.members), samples: () => samples({}) }
  return [
    v1GatewayApi(invoke, { dialect: config.legacy.dialect, history, clock: systemClock }),
    freshly(
      fresh,
      state,
      v1CallsApi({ config, token, state, findCalls, outputOf, logs: forAll.logs }),
    ),
    tasksApi({ config, token }, ironTasks(cluster, queue.leader)),
    statsApi(() => ({ ...counts.stats, Queue: counts.stats.Queue + backlogOf(cluster) })),
    fnlbApi(nodes, makeAuthorize(config, token)),
  ]
}

/** Queued calls beyond those that are given to nodes, whose pools count them. */
function backlogOf({ store }: ClusterNode): number {
  return store.queue.functions().reduce((sum, { fnId, waiting }) => {
    const { runningMax } = policyOf(store.routes.fnById(fnId)?.fn.annotations ?? {})
    return sum + Math.max(0, waiting - runningMax)
  }, 0)
}

/** fnlb names a function by the path that calls it. */
function samplesHere({ cluster: { store }, counts }: Parts): Sample[] {
  const own = store.state.node(store.identity.nodeId)
  return counts.throughput.samples(own ? hostOf(own) : '', performance.now()).map(sample => {
    const route = store.routes.fnById(sample.func)
    if (route === undefined) return sample
    const { path } = routeSettings(route.fn.annotations)
    return { ...sample, func: path ? `/r/${route.app.name}${path}` : `/invoke/${route.fn.id}` }
  })
}
