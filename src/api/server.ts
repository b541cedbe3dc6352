/**
 * The whole HTTP API as one Elysia instance. The hooks of admin resources are scoped to them. Calls
 * see only the error hook, which costs nothing unless a request fails. That hook uses few context
 * fields, because Elysia prepares every field that a hook mentions for every call; `route` is a
 * constant.
 */

import { type AnyElysia, Elysia } from 'elysia'
import type { Logger } from '../base/log.ts'
import { commandVersionGiven } from '../base/version.ts'
import type { Bundles } from '../cluster/files/bundle-port.ts'
import type { ClusterControl } from '../cluster/members/control.ts'
import type { TryStart } from '../exec/trial.ts'
import type { Signer } from '../gateway/version-url.ts'
import type { RolloutService } from '../rollout/service.ts'
import { auditApi } from './access/audit-routes.ts'
import type { Guard } from './access/guard.ts'
import { joinTokensApi } from './access/join-token-routes.ts'
import { tokensApi } from './access/token-routes.ts'
import type { Tokens } from './access/tokens.ts'
import type { AdminDeps } from './admin.ts'
import { type Backups, backupApi } from './cluster/backup.ts'
import { leaveApi } from './cluster/leave.ts'
import { fnReportApi, type NodeReports, nodeApi } from './cluster/node.ts'
import { nodeActionsApi, nodesApi } from './cluster/nodes.ts'
import { type ReadBarrier, withReadConsistency } from './consistency.ts'
import { bundlesApi } from './deploy/bundles.ts'
import { deploysApi } from './deploy/deploys.ts'
import { type Images, imagesApi } from './deploy/images.ts'
import { noteApi } from './deploy/note.ts'
import { type Encrypter, registriesApi } from './deploy/registries.ts'
import { type RunReleases, releasesApi } from './deploy/releases.ts'
import { treesApi } from './deploy/trees.ts'
import { trialsApi } from './deploy/trials.ts'
import { docsApi } from './docs.ts'
import { makeErrorMapper } from './errors.ts'
import { type RedisReports, redisApi } from './functions/redis.ts'
import { rolloutsApi } from './functions/rollouts.ts'
import { secretsApi } from './functions/secrets.ts'
import { versionsApi } from './functions/versions.ts'
import { makeNoRoute } from './not-found.ts'
import { openApiDocument } from './openapi.ts'
import { projectsApi } from './projects/routes.ts'
import { type CounterOf, RequestCount } from './request-metrics.ts'
import { appsApi } from './v2/apps.ts'
import { fnsApi } from './v2/fns.ts'
import { triggersApi } from './v2/triggers.ts'

export interface ApiDeps extends AdminDeps {
  readonly guard: Guard
  readonly tokens: Tokens
  readonly log: Logger
  readonly bundles: Bundles
  readonly images: Images
  readonly secrets: Encrypter & Signer
  readonly reports: NodeReports
  readonly cluster: ClusterControl
  readonly readBarrier: ReadBarrier
  readonly backups: Backups
  readonly tryStart: TryStart
  readonly runReleases: RunReleases
  /** fnd's version, for the OpenAPI document. */
  readonly version: string
  readonly counterOf: CounterOf
  /** API v1's views of apps and routes, and its responses to unknown paths. */
  readonly v1: {
    readonly resources: readonly ((deps: ApiDeps) => AnyElysia)[]
    readonly notFound: (request: Request) => Response
  }
  /** Further resources. Like all others, they need rows in the access table. */
  readonly extra: readonly AnyElysia[]
  readonly redis: RedisReports
  readonly rollouts: RolloutService
}

export function makeApi(deps: ApiDeps): AnyElysia {
  const mapError = makeErrorMapper({
    ids: deps.ids,
    noRoute: request => noRoute(request),
  })
  let document: object | undefined

  const app: AnyElysia = new Elysia({
    // `/x/` is not `/x`: Fn redirects it.
    strictPath: true,
    // Requests are checked, not copied: a copy would cost time on every call.
    normalize: false,
    // Bun's own router matches paths differently; tests and the server must use the same one.
    systemRouter: false,
    // Where Elysia looks for the path: after `http://` or, if true, after `https://abc`.
    handler: { standardHostname: deps.config.tls !== undefined },
  })
  const count = new RequestCount(deps.counterOf)
  app.onError(({ error, request, route }) =>
    count.countFailure(request, route, mapError(error, request)),
  )
  const { readBarrier, state, guard } = deps
  // Reads of these resources accept the consistency options.
  const replicated = [
    ...deps.v1.resources,
    appsApi,
    fnsApi,
    triggersApi,
    deploysApi,
    projectsApi,
    versionsApi,
    rolloutsApi,
    secretsApi,
    redisApi,
    registriesApi,
    fnReportApi,
    auditApi,
  ]
  for (const resource of replicated)
    app.use(count.wrap(guard.wrap(withReadConsistency(readBarrier, state, resource(deps)))))
  const others = [
    bundlesApi,
    treesApi,
    imagesApi,
    nodeApi,
    trialsApi,
    releasesApi,
    nodesApi,
    nodeActionsApi,
    joinTokensApi,
    leaveApi,
    tokensApi,
    backupApi,
    // This resource exists only in builds that simulate the next version of fnd.
    ...(commandVersionGiven === undefined ? [] : [noteApi]),
  ]
  for (const resource of others) app.use(count.wrap(guard.wrap(resource(deps))))
  const docs = docsApi(() => {
    document ??= openApiDocument(app, deps.version)
    return document
  })
  for (const instance of [...deps.extra, docs]) app.use(guard.wrap(instance))
  const noRoute = makeNoRoute(app, deps.v1.notFound)
  return app
}
