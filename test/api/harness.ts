/** A whole API over a real store in a fresh directory, called without a socket. */

import { afterAll } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type AnyElysia, Elysia } from 'elysia'
import pino from 'pino'
import { auditApi } from '../../src/api/access/audit-routes.ts'
import { Guard } from '../../src/api/access/guard.ts'
import { joinTokensApi } from '../../src/api/access/join-token-routes.ts'
import { type AccessTable, accessTable } from '../../src/api/access/table.ts'
import { tokensApi } from '../../src/api/access/token-routes.ts'
import { Tokens } from '../../src/api/access/tokens.ts'
import { Authorizer } from '../../src/api/auth.ts'
import { backupApi } from '../../src/api/cluster/backup.ts'
import { leaveApi } from '../../src/api/cluster/leave.ts'
import { fnReportApi, type NodeReports, nodeApi } from '../../src/api/cluster/node.ts'
import { nodeActionsApi, nodesApi } from '../../src/api/cluster/nodes.ts'
import { bundlesApi } from '../../src/api/deploy/bundles.ts'
import { type Images, imagesApi } from '../../src/api/deploy/images.ts'
import { deployLocksApi } from '../../src/api/deploy/locks.ts'
import { noteApi } from '../../src/api/deploy/note.ts'
import { registriesApi } from '../../src/api/deploy/registries.ts'
import { releasesApi } from '../../src/api/deploy/releases.ts'
import { type RecentTrial, singleDeploysApi } from '../../src/api/deploy/single-routes.ts'
import { treesApi } from '../../src/api/deploy/trees.ts'
import { WantedFilesControl } from '../../src/api/deploy/wanted-files.ts'
import { redisApi } from '../../src/api/functions/redis.ts'
import { rolloutsApi } from '../../src/api/functions/rollouts.ts'
import { secretsApi } from '../../src/api/functions/secrets.ts'
import { versionsApi } from '../../src/api/functions/versions.ts'
import type { RouteHandlers } from '../../src/api/handlers.ts'
import { projectsApi } from '../../src/api/projects/routes.ts'
import { releaseHistoryApi } from '../../src/api/releases/routes.ts'
import { rulesWith } from '../../src/api/rules/list.ts'
import { makeApi } from '../../src/api/server.ts'
import { appsApi } from '../../src/api/v2/apps.ts'
import { fnsApi } from '../../src/api/v2/fns.ts'
import { triggersApi } from '../../src/api/v2/triggers.ts'
import type { Backups } from '../../src/backup/backup.ts'
import { FndError } from '../../src/base/errors.ts'
import { IdSource } from '../../src/base/ids/ids.ts'
import { systemClock } from '../../src/base/time/clock.ts'
import { commandVersionGiven } from '../../src/base/version.ts'
import type { ClusterControl } from '../../src/cluster/members/control.ts'
import type { ReadBarrier } from '../../src/cluster/read-consistency.ts'
import { v1AppsApi } from '../../src/compat/v1/apps.ts'
import { v1NotFound } from '../../src/compat/v1/not-found.ts'
import { v1RoutesApi } from '../../src/compat/v1/routes.ts'
import { type Config, readConfig } from '../../src/config/config.ts'
import type { TryStart } from '../../src/exec/instances/trial.ts'
import { Metrics } from '../../src/metrics/metrics.ts'
import { clusterVersionHeader } from '../../src/model/access.ts'
import { RecentTrials } from '../../src/model/deploys/recent-trials.ts'
import { floor } from '../../src/model/floor.ts'
import { DeployLocks } from '../../src/processes/deploy-lock/locks.ts'
import { SecretBox } from '../../src/store/secrets.ts'
import { type LoneStore, openAlone } from '../store/sample.ts'
import { loneCluster } from './lone.ts'
import { checkResponse } from './responses.ts'

/** Without instances, no change needs a rollout. */
const noRollouts = {
  plan: <C>(command: C) => ({ command, fns: [], resultIds: [] }),
  waitFor: async () => 'done' as const,
  hasState: () => false,
  list: async () => [],
  rootErrors: async () => [],
}

const noReleases = async () => ({ responses: [], missing: [] })

export const token = 'a-token-for-tests-0123456789'

export interface ApiResponse {
  readonly status: number
  readonly headers: Headers
  readonly text: string
  /** The parsed body, which each test checks itself. */
  // biome-ignore lint/suspicious/noExplicitAny: bodies of many shapes, checked by each test
  readonly body: any
}

export interface CallOptions {
  readonly headers?: Record<string, string>
  readonly isAnonymous?: boolean
}

export interface Harness extends AsyncDisposable {
  readonly app: AnyElysia
  readonly guard: Guard
  readonly metrics: Metrics
  readonly store: LoneStore
  readonly config: Config
  readonly logLines: string[]
  call(method: string, path: string, body?: unknown, options?: CallOptions): Promise<ApiResponse>
}

const origin = 'http://fnd.test:8080'

function jsonOf(text: string): unknown {
  return text.startsWith('{') ? JSON.parse(text) : undefined
}

/** Stands in for the call routes, which are public and set their own headers. */
export function openRoutes() {
  return new Elysia()
    .post('/invoke/:fn_id', () => new Response('called'), {
      parse: 'none',
      detail: { tags: ['Invocation'], description: 'Call a function by id.' },
    })
    .all('/t/:app/*', () => new Response('called', { headers: { vary: 'Accept' } }), {
      parse: 'none',
      detail: { tags: ['Invocation'], description: 'Call a function by URL.' },
    })
}

/** A node without a Docker daemon. */
const noImages: Images = {
  save: () => Promise.reject(new FndError('docker-unavailable')),
  prepare: () => Promise.reject(new FndError('docker-unavailable')),
  pulls: [],
  stats: { images: 0, bytes: 0, removed: 0 },
}

/** The features that work without the rest of a node. */
const storeFeatures = [
  v1AppsApi,
  v1RoutesApi,
  appsApi,
  fnsApi,
  triggersApi,
  singleDeploysApi,
  projectsApi,
  releaseHistoryApi,
  versionsApi,
  rolloutsApi,
  secretsApi,
  redisApi,
  registriesApi,
  fnReportApi,
  auditApi,
  bundlesApi,
  treesApi,
  imagesApi,
  nodeApi,
  releasesApi,
  deployLocksApi,
  nodesApi,
  nodeActionsApi,
  joinTokensApi,
  leaveApi,
  tokensApi,
  backupApi,
]

/** The reports of a node on which nothing runs. */
const reports: NodeReports = {
  describeFn: async fnId => ({
    report: {
      concurrency: 1,
      min_instances: 0,
      network: 'host',
      isolation: { level: 'process', measures: [] },
      waiting: 0,
      starting: 0,
      idle: 0,
      busy: 0,
      paused: 0,
      instances: [],
      data_file: `${fnId}.db`,
      is_service: false,
      is_static: false,
      holds_state: false,
    },
    nodes: [1],
    missing: [],
  }),
  status: () => ({
    version: '0.0.0-test',
    commit: 'none',
    data: '/data',
    bundle_bytes_max: 2 ** 31,
    role: 'leader',
    node_id: 1,
    cluster_id: 'test',
    term: 1,
    applied_index: 0,
    last_index: 0,
    last_backup_at: null,
    last_offsite_at: null,
    state_hash: '',
    isolation: 'namespaces',
    memory_mb_used: 0,
    memory_mb_available: 1024,
    calls_waiting: 0,
    calls_running: 0,
    instances_starting: 0,
    instances: 0,
  }),
  doctor: async () => ({ checks: [] }),
}

export interface HarnessOptions {
  readonly env?: Record<string, string>
  readonly extra?: readonly AnyElysia[]
  readonly tryStart?: TryStart
  readonly images?: Images
  readonly cluster?: ClusterControl
  readonly readBarrier?: ReadBarrier
  readonly backups?: Backups
  /** Rows for routes that only a test has. */
  readonly rules?: AccessTable
  readonly features?: readonly RouteHandlers[]
}

/** Serves the API on a port, with the header by which the command line recognizes fnd. */
export function serveApi({ app, store }: Harness): Bun.Server<undefined> {
  return Bun.serve({
    port: 0,
    hostname: '127.0.0.1',
    async fetch(request) {
      const response = await app.fetch(request)
      response.headers.set(clusterVersionHeader, String(store.state.clusterVersion()))
      return response
    },
  })
}

export async function openApi(options: HarnessOptions = {}): Promise<Harness> {
  const dataDir = mkdtempSync(join(tmpdir(), 'fnd-api-'))
  const env = { FND_DATA: dataDir, FND_LISTEN: '127.0.0.1:0', ...options.env }
  const read = readConfig({}, env)
  if (!read.ok) throw new Error(read.errors.join('; '))
  const store = await openAlone({
    dataDir,
    onFatal: error => {
      throw error
    },
  })
  await store.state.propose({ type: 'cluster.version', version: floor.commandVersion })
  const metrics = new Metrics({ clock: systemClock, version: '0.0.0-test', commit: 'none' })
  const logLines: string[] = []
  const status = () => store.status()
  const lone = loneCluster({ config: read.config, version: '0.0.0-test', status })
  const log = pino({ base: null }, { write: line => void logLines.push(line) })
  const common = { state: store.state, clock: systemClock, log }
  const { linearize } = lone.readBarrier
  const tokens = new Tokens({
    ...common,
    linearize,
    confirmedMs: () => 0,
    isAlone: () => true,
    waitForPeers: async () => true,
  })
  const secrets = new SecretBox(dataDir)
  const guard = new Guard({
    ...common,
    config: read.config,
    nodeId: 1,
    tokens,
    authorizer: new Authorizer({
      adminToken: read.config.isAuthOff ? undefined : token,
      tokens,
      jwtKey: read.config.legacy.jwtKey,
      publicUrl: read.config.publicUrl,
      corsOrigins: read.config.cors.origins,
    }),
    catchUp: linearize,
    fnOfCall: () => undefined,
    routes: store.routes,
    rules: rulesWith(
      {
        ...common,
        bundles: store.bundles,
        secrets,
        isSandboxed: () => false,
        nodeVersions: async () => [],
      },
      store,
    ),
    rollouts: noRollouts,
    table: { ...accessTable, ...options.rules },
  })
  const deps = {
    ...common,
    config: read.config,
    rollouts: noRollouts,
    cluster: options.cluster ?? lone.cluster,
    readBarrier: options.readBarrier ?? lone.readBarrier,
    backups: options.backups ?? lone.backups,
    ids: new IdSource(systemClock, { machine: 1n, counter: 0 }),
    bundles: store.bundles,
    images: options.images ?? noImages,
    secrets,
    redis: { report: noRedis, countKeys: noRedis, urls: noRedis, waitForPeers: noRedis },
    reports,
    tryStart: options.tryStart ?? (() => Promise.resolve({ servesHttp: false })),
    announceNames: () => Promise.resolve(),
    claimUploads: () => Promise.resolve(),
    takeFirstFailures: () => Promise.resolve([]),
    nodeVersions: async () => [],
    waitForStart: () => Promise.resolve(undefined),
    recordFailedTrial: () => undefined,
    recentTrials: new RecentTrials<RecentTrial>(),
    snapshotBeforeJobs: async () => undefined,
    addSubfolders: async () => undefined,
    wantedFiles: new WantedFilesControl(
      { ...common, store, readBarrier: lone.readBarrier },
      { waitForFiles: async () => ({ restarted: [], unavailable: [] }) },
    ),
    runReleases: () => Promise.resolve({ event: 'done' as const }),
    groups: { awaitedByDrainOf: async () => [], findDown: async () => new Map() },
    drainMembers: async () => undefined,
    commandGate: { waitForCommands: () => Promise.resolve([]) },
    deployLocks: new DeployLocks(
      {
        ...common,
        nodeId: 1,
        readBarrier: lone.readBarrier,
        peers: { states: () => [], call: () => Promise.reject(new Error('there is no peer')) },
        handlers: { register: () => undefined },
      },
      { list: noReleases },
    ),
    releases: { list: noReleases, abort: noReleases },
    guard,
    tokens,
  }
  const app = makeApi({
    ...deps,
    version: '0.0.0-test',
    notFound: request => v1NotFound(request, read.config.legacy.dialect),
    counterOf: (method, path) => metrics.route(method, path),
    gateways: options.extra ?? [openRoutes()],
    features: [
      ...storeFeatures.map(feature => feature(deps)),
      noteApi(deps, commandVersionGiven),
      ...(options.features ?? []),
    ],
  })
  return {
    app,
    guard,
    metrics,
    store,
    config: read.config,
    logLines,
    call: async (method, path, body, callOptions = {}) => {
      const headers: Record<string, string> = { host: 'fnd.test:8080', ...callOptions.headers }
      if (!callOptions.isAnonymous) headers.authorization ??= `Bearer ${token}`
      const init = { method, headers, redirect: 'manual' as const }
      const payload = typeof body === 'object' ? JSON.stringify(body) : (body as string | undefined)
      const request = new Request(
        origin + path,
        payload === undefined ? init : { ...init, body: payload },
      )
      const response = await app.handle(request)
      const text = await response.text()
      checkResponse(method, path, response, text)
      return { status: response.status, headers: response.headers, text, body: jsonOf(text) }
    },
    [Symbol.asyncDispose]: async () => {
      await store[Symbol.asyncDispose]()
      rmSync(dataDir, { recursive: true, force: true })
    },
  }
}

/** Opens an API until the file's last test has run. */
export async function apiOfFile(options: HarnessOptions = {}): Promise<Harness> {
  const api = await openApi(options)
  afterAll(() => api[Symbol.asyncDispose]())
  return api
}

function noRedis(): never {
  throw new Error('Redis is tested with a whole node, in test/redis')
}
