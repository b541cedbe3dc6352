/** Wires the HTTP routes of the durable queue. */
import { makeAuthorize } from '../api/auth.ts'
import { Acceptor } from '../api/calls/accept.ts'
import { batchApi, callApi, callsAdminApi } from '../api/calls/routes.ts'
import { schedulesApi } from '../api/calls/schedules.ts'
import type { Callers } from '../api/forwarded.ts'
import { callRecordsApi } from '../api/v2/calls.ts'
import type { Config } from '../config.ts'
import type { AnswersForAll } from './answers.ts'
import type { ClusterNode } from './cluster.ts'
import type { QueueNode } from './queue.ts'

export interface QueueApiParts {
  readonly queue: QueueNode
  readonly cluster: ClusterNode
  readonly token: string
  readonly forAll: AnswersForAll
}

export function queueApi(
  config: Config,
  { queue, cluster, forAll, token }: QueueApiParts,
  callers: Callers,
) {
  const authorize = makeAuthorize(config, token)
  const { routes } = cluster.store
  const acceptor = new Acceptor({
    ...queue,
    callers,
    sign: text => cluster.secrets.fingerprint(text),
    publicUrl: config.publicUrl,
    callbackHosts: config.queue.callbackHosts,
    requestBytesMax: config.limits.requestBytesMax,
  })
  const parts = {
    ...queue,
    acceptor,
    authorize,
    routes,
    allRoutes: () => routes.all(),
    linear: () => cluster.fresh.linear(),
  }
  const own = [callApi(parts), batchApi(parts), callsAdminApi(parts), schedulesApi(parts)]
  return {
    enqueue: acceptor.one.bind(acceptor),
    resources: [...own, callRecordsApi(parts, forAll.logs)],
  }
}
