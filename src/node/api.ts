/** Wires everything that a node serves over HTTP. A new feature is listed here. */

import { auditApi } from '../api/access/audit-routes.ts'
import { joinTokensApi } from '../api/access/join-token-routes.ts'
import { mayReadLogs } from '../api/access/log-readers.ts'
import { rotationApi } from '../api/access/rotation-routes.ts'
import { tokensApi } from '../api/access/token-routes.ts'
import { publicBase } from '../api/admin.ts'
import { backupApi } from '../api/cluster/backup.ts'
import { type Certificates, certificatesApi } from '../api/cluster/certificates.ts'
import { leaveApi } from '../api/cluster/leave.ts'
import { fnReportApi, type NodeReports, nodeApi } from '../api/cluster/node.ts'
import { nodeActionsApi, nodesApi } from '../api/cluster/nodes.ts'
import { offsiteApi } from '../api/cluster/offsite.ts'
import { routeApi } from '../api/cluster/route.ts'
import { scaleApi } from '../api/cluster/scale.ts'
import { webhookApi } from '../api/cluster/webhook.ts'
import { sessionsApi } from '../api/console/session-routes.ts'
import { bundlesApi } from '../api/deploy/bundles.ts'
import { imagesApi } from '../api/deploy/images.ts'
import { deployLocksApi } from '../api/deploy/locks.ts'
import { noteApi } from '../api/deploy/note.ts'
import { platformsApi, sharePlatform } from '../api/deploy/platforms.ts'
import { registriesApi } from '../api/deploy/registries.ts'
import { addVolumeBeforeRelease } from '../api/deploy/release-volumes.ts'
import { releasesApi } from '../api/deploy/releases.ts'
import { type RecentTrial, singleDeploysApi } from '../api/deploy/single-routes.ts'
import { makeSnapshotBeforeJobs } from '../api/deploy/snapshots.ts'
import { treesApi } from '../api/deploy/trees.ts'
import { WantedFilesControl } from '../api/deploy/wanted-files.ts'
import { makeUnexpectedErrorHandler } from '../api/errors.ts'
import { execApi } from '../api/functions/exec.ts'
import { logsApi } from '../api/functions/logs.ts'
import { redisApi } from '../api/functions/redis.ts'
import { redisCommandsApi } from '../api/functions/redis-commands.ts'
import { rolloutsApi } from '../api/functions/rollouts.ts'
import { secretsApi } from '../api/functions/secrets.ts'
import { servicesApi } from '../api/functions/services.ts'
import { versionsApi } from '../api/functions/versions.ts'
import { volumesApi } from '../api/functions/volumes.ts'
import { healthApi } from '../api/health.ts'
import { historyApi } from '../api/history/routes.ts'
import { networkApi } from '../api/inspection/network.ts'
import { searchApi } from '../api/inspection/search.ts'
import { testRequestApi } from '../api/inspection/test-request.ts'
import { type UsageApiDeps, usageApi } from '../api/inspection/usage.ts'
import { endpointsApi } from '../api/limits/endpoints.ts'
import { hidingPrivateIds } from '../api/limits/private-ids.ts'
import { quotaUseApi } from '../api/limits/quota-use.ts'
import type { AdminPorts } from '../api/listeners/ports.ts'
import { metricsApi } from '../api/metrics.ts'
import { projectsApi } from '../api/projects/routes.ts'
import { releaseHistoryApi } from '../api/releases/routes.ts'
import { makeApi } from '../api/server.ts'
import { appsApi } from '../api/v2/apps.ts'
import { fnsApi } from '../api/v2/fns.ts'
import { triggersApi } from '../api/v2/triggers.ts'
import type { FndError } from '../base/errors.ts'
import type { IdSource } from '../base/ids/ids.ts'
import type { Logger } from '../base/log.ts'
import { systemClock } from '../base/time/clock.ts'
import { commandVersionGiven, commit, version } from '../base/version.ts'
import { withRuntime } from '../cluster/trials.ts'
import { v1AppsApi } from '../compat/v1/apps.ts'
import { v1NotFound } from '../compat/v1/not-found.ts'
import { v1RoutesApi } from '../compat/v1/routes.ts'
import type { Config } from '../config/config.ts'
import type { CatchUp } from '../gateway/catch-up.ts'
import { openCompression } from '../gateway/compression/open.ts'
import type { Callers } from '../gateway/forwarded.ts'
import { invokeApi } from '../gateway/invoke.ts'
import type { RateLimits } from '../gateway/rate-limits.ts'
import { triggerCallsApi } from '../gateway/triggers.ts'
import { makeVersionAt } from '../gateway/version-url.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { RecentTrials } from '../model/deploys/recent-trials.ts'
import type { App, Fn } from '../model/objects.ts'
import type { ReadyCheck } from '../model/warnings/health.ts'
import type { OffsiteService } from '../offsite/service.ts'
import type { OneOffs } from '../processes/one-off/open.ts'
import type { Processes } from '../processes/open.ts'
import type { RunReleases } from '../processes/types.ts'
import type { ReplicaGroups } from '../rollout/groups/replica-groups.ts'
import type { RolloutService } from '../rollout/service.ts'
import { memoryUseOf } from '../status/memory-use.ts'
import { reportQuotaUse } from '../status/quotas.ts'
import type { Scale } from '../status/scale.ts'
import type { FailureQuery } from '../uptime/first-failures.ts'
import type { ServiceStates } from '../uptime/services.ts'
import type { StartQuery } from '../uptime/start-results.ts'
import type { WebhookService } from '../webhook/open.ts'
import type { BalancerNode } from './balancer.ts'
import type { AccessNode } from './cluster/access.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { ClusterQueries } from './cluster/queries.ts'
import { legacyApis } from './compat.ts'
import { type DispatchDeps, type Handlers, makeDispatcher } from './dispatch.ts'
import type { ExecNode } from './exec.ts'
import type { Monitoring } from './monitoring/monitoring.ts'
import type { QueueNode } from './queue.ts'
import { queueApi } from './queue-api.ts'
import type { RedisNode } from './redis.ts'

export interface HandlerDeps {
  readonly config: Config
  readonly log: Logger
  readonly ids: IdSource
  readonly metrics: Metrics
  readonly access: AccessNode
  readonly adminPorts: AdminPorts
  readonly cluster: ClusterNode
  readonly exec: ExecNode
  readonly balancing: BalancerNode
  readonly catchUp: CatchUp
  readonly callers: Callers
  readonly rateLimits: RateLimits
  readonly queue: QueueNode
  readonly queries: ClusterQueries
  readonly monitoring: Monitoring
  readonly redis: RedisNode
  readonly scale: Scale
  readonly usage: UsageApiDeps['usage']
  readonly processes: Processes
  readonly services: ServiceStates
  readonly webhook: WebhookService
  readonly loadOffsite: () => Promise<OffsiteService>
  readonly oneOffs: OneOffs
  readonly rollouts: RolloutService
  readonly groups: ReplicaGroups
  readonly reports: NodeReports
  readonly readyChecks: () => readonly ReadyCheck[]
  /** Undefined without TLS. */
  readonly certificates: Certificates | undefined
}

export function makeHandlers(deps: HandlerDeps): Handlers {
  const { config, log, ids, metrics, cluster, exec, balancing, catchUp, callers, rateLimits } = deps
  const { queue, queries, scale, reports, readyChecks, certificates } = deps
  const { authorizer, guard, tokens, links } = deps.access
  const { adminPorts } = deps
  const { store, secrets } = cluster
  const { routes, versions } = store
  const { history, tracing } = deps.monitoring
  const counterOf = (method: string, path: string) => metrics.route(method, path)
  const queued = queueApi({ ...deps, guard, authorizer, specs: exec.specs })
  const gateway: DispatchDeps['gateway'] = {
    routes,
    tokens: guard,
    rateLimits,
    versionAt: makeVersionAt(secrets, versions, exec.specs),
    // Only the node that receives a call chooses its version, so traffic is not split twice.
    invoker: tracing?.around(balancing.invoker, balancing.placementOf) ?? balancing.invoker,
    onFailure: (route, call, error) => history.recorder.failed(route, call, error.code),
    mayReadLogs: (request, { app }) => mayReadLogs({ config, authorizer }, request, app.name),
    enqueue: queued.enqueue,
    catchUp,
    explain: {
      isAllowed: request => authorizer.identify(request) !== undefined,
      routeOf: balancing.routeHeaderOf,
    },
    compression: openCompression(route => exec.specs.isStatic(route)),
    limits: config.limits,
    callers,
    newCallId: () => ids.next(),
    counterOf,
    unexpected: makeUnexpectedErrorHandler({ ids }),
  }
  const admin = {
    config,
    state: cluster.state,
    clock: systemClock,
    ids,
    bundles: cluster.replicator,
    images: exec.docker.images,
    secrets,
    reports,
    redis: deps.redis,
    tryStart: queries.tryStart,
    nodeVersions: queries.nodeVersions,
    waitForStart: (query: StartQuery) => withRuntime(query.fn, deps.services.starts.waitFor(query)),
    takeFirstFailures: (query: FailureQuery) => deps.services.firstFailures.take(query),
    recordFailedTrial: (app: App, fn: Fn, error: FndError) =>
      deps.services.local.recordFailedTrial(app, fn, error),
    recentTrials: new RecentTrials<RecentTrial>(),
    rollouts: deps.rollouts,
    groups: deps.groups,
    drainMembers: (node: number) => exec.volumes.drainMembers(node),
    addSubfolders: (fnId: string) => exec.volumes.addSubfolders(fnId),
    wantedFiles: new WantedFilesControl(cluster, exec.volumes),
    runReleases: async (...[plan, writer]: Parameters<RunReleases>) => {
      const fns = await deps.groups.orderReleases(plan.app.id, plan.fns)
      return deps.processes.runReleases({ ...plan, fns }, writer)
    },
    releases: deps.processes.releases,
    commandGate: deps.processes.commandGate,
    deployLocks: deps.processes.deployLocks,
    cluster: cluster.members,
    readBarrier: cluster.readBarrier,
    backups: cluster.backups,
    guard,
    tokens,
  }
  const legacy = legacyApis({
    config,
    guard,
    gateway,
    cluster,
    queries,
    queue,
    counts: exec.legacyCounts,
  })
  const snapshotBeforeJobs = makeSnapshotBeforeJobs(exec.volumes)
  const api = makeApi({
    ...admin,
    version,
    counterOf,
    notFound: request => v1NotFound(request, config.legacy.dialect),
    gateways: [invokeApi(gateway), triggerCallsApi(gateway), legacy.gateway],
    features: [
      v1AppsApi(admin),
      v1RoutesApi(admin),
      appsApi(admin),
      fnsApi(admin),
      triggersApi(admin),
      singleDeploysApi(admin),
      projectsApi({
        ...admin,
        announceNames: deps.access.announceNames,
        claimUploads: deps.access.claimUploads,
        snapshotBeforeJobs,
      }),
      versionsApi(admin),
      releaseHistoryApi(admin),
      rolloutsApi(admin),
      networkApi(admin, deps.access.survey),
      servicesApi(admin, cluster.nodeId, deps.services, exec.listStarts),
      secretsApi(admin),
      redisApi(admin),
      redisCommandsApi(admin),
      volumesApi(exec.volumes, admin),
      registriesApi(admin),
      fnReportApi(admin),
      auditApi(admin),
      bundlesApi(admin),
      treesApi(admin),
      imagesApi(admin),
      nodeApi(admin),
      releasesApi({ ...admin, snapshotBeforeJobs }, (adminRequest, fn) =>
        addVolumeBeforeRelease({ cluster, exec }, adminRequest, fn),
      ),
      deployLocksApi(admin),
      nodesApi(admin),
      nodeActionsApi(admin),
      joinTokensApi(admin),
      leaveApi(admin),
      tokensApi(admin),
      backupApi(admin),
      offsiteApi(deps.loadOffsite, admin),
      noteApi(admin, commandVersionGiven),
      ...legacy.features,
      ...queued.features,
      sessionsApi({
        guard,
        authorizer,
        links,
        clock: systemClock,
        locate: request => adminPorts.locate(request, true),
      }),
      healthApi({ version, commit, readyChecks }),
      metricsApi(metrics, hidingPrivateIds({ routes, authorizer, signer: secrets })),
      endpointsApi({ config, state: cluster.state, catchUp }),
      logsApi({
        logs: queries.logs,
        hasFn: id => routes.fnById(id) !== undefined,
        readableApps(request) {
          const { appId } = guard.adminRequestOf(request)
          return appId === undefined ? undefined : [appId]
        },
      }),
      historyApi({
        history: history.queries,
        state: cluster.state,
        routes,
        clock: systemClock,
        onlyAppOf: request => guard.adminRequestOf(request).appId,
      }),
      quotaUseApi(guard, reportQuotaUse({ cluster, pool: exec.runner.pool, metrics })),
      certificatesApi(certificates, guard),
      rotationApi(deps.access.rotation, guard),
      webhookApi(deps.webhook, admin),
      scaleApi(scale.report),
      routeApi(balancing.route),
      searchApi({ routes, guard, state: cluster.state }),
      usageApi({ routes, guard, usage: deps.usage, memoryUse: memoryUse(deps), redis: deps.redis }),
      testRequestApi({ gateway, baseOf: request => publicBase(config, request) }),
      execApi(deps.oneOffs, guard),
      platformsApi(sharePlatform(cluster)),
    ],
  })
  return makeDispatcher({ config, api, gateway, store, log, adminPorts })
}

function memoryUse({ usage, queries, processes }: HandlerDeps): UsageApiDeps['memoryUse'] {
  const hasWorkers = (fnId: string) => processes.countsOf(fnId).size > 0
  return fnIds => memoryUseOf({ usage, allInstances: queries.allInstances, hasWorkers }, fnIds)
}
