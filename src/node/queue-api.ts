/** Wires the HTTP routes of the durable queue. */
import type { Guard } from '../api/access/guard.ts'
import type { Authorizer } from '../api/auth.ts'
import { backlogsApi } from '../api/queue/backlogs.ts'
import { queuedCallerOf } from '../api/queue/caller.ts'
import { inputApi } from '../api/queue/input.ts'
import { resumeApi } from '../api/queue/resume.ts'
import { batchApi, callApi, callsAdminApi } from '../api/queue/routes.ts'
import { schedulesApi } from '../api/queue/schedules.ts'
import { callRecordsApi } from '../api/v2/calls.ts'
import type { Config } from '../config/config.ts'
import type { CatchUp } from '../gateway/catch-up.ts'
import type { Callers } from '../gateway/forwarded.ts'
import { Acceptor } from '../gateway/queued/accept.ts'
import type { RateLimits } from '../gateway/rate-limits.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { ClusterQueries } from './cluster/queries.ts'
import type { ExecNode } from './exec.ts'
import type { QueueNode } from './queue.ts'

export interface QueueApiDeps {
  readonly config: Config
  readonly guard: Guard
  readonly authorizer: Authorizer
  readonly specs: ExecNode['specs']
  readonly cluster: ClusterNode
  readonly queue: QueueNode
  readonly queries: ClusterQueries
  readonly catchUp: CatchUp
  readonly callers: Callers
  readonly rateLimits: RateLimits
}

export function queueApi(deps: QueueApiDeps) {
  const { config, guard, cluster, queue, queries, catchUp, callers } = deps
  const { intake, contents, calls, bulk, functions, starts, nodeName } = queue
  const { routes } = cluster.store
  const acceptor = new Acceptor({
    intake,
    contents,
    callers,
    tokens: guard,
    callerOf: (request, route) =>
      config.isAuthOff ? 'fnd:local' : queuedCallerOf(deps.authorizer, request, route),
    isStatic: route => deps.specs.isStaticOnceFetched(route),
    sign: (text, createdMs) => cluster.secrets.fingerprint(text, createdMs),
    publicUrl: config.publicUrl,
    callbackHosts: config.queue.callbackHosts,
    requestBytesMax: config.limits.requestBytesMax,
  })
  const apiDeps = {
    calls,
    bulk,
    functions,
    starts,
    nodeName,
    acceptor,
    guard,
    rateLimits: deps.rateLimits,
    routes,
    allRoutes: () => routes.all(),
    linearize: () => cluster.readBarrier.linearize(),
  }
  return {
    enqueue: acceptor.enqueue.bind(acceptor),
    features: [
      callApi(apiDeps),
      batchApi({ ...apiDeps, routes, callers, tokens: guard }, catchUp),
      callsAdminApi(apiDeps),
      inputApi({ ...apiDeps, intake, limits: config.limits }),
      backlogsApi(apiDeps),
      schedulesApi(apiDeps),
      resumeApi(apiDeps, cluster.state),
      callRecordsApi(apiDeps, queries.logs),
    ],
  }
}
