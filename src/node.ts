/** The composition root: the one place that sees every part, and puts them together. */

import { randomBytes } from 'node:crypto'
import { ensureAdminToken, makeIsAdmin } from './api/auth.ts'
import { pastRouter } from './api/direct.ts'
import { makeUnexpected } from './api/errors.ts'
import { certificatesApi } from './api/fnd/certificates.ts'
import { routeApi } from './api/fnd/route.ts'
import { scaleApi } from './api/fnd/scale.ts'
import { Callers } from './api/forwarded.ts'
import { directGateway, gatewayApi } from './api/gateway.ts'
import { healthApi, type ReadyCheck } from './api/health.ts'
import { directHost } from './api/host-gateway.ts'
import { directInvoke, invokeApi } from './api/invoke.ts'
import { logsApi } from './api/logs.ts'
import { metricsApi } from './api/metrics.ts'
import { makeApi } from './api/server.ts'
import { systemClock } from './clock.ts'
import type { Config } from './config.ts'
import type { AssertionError } from './errors.ts'
import { type DockerParts, openDocker } from './exec/docker/open.ts'
import type { Driver, FnSpec } from './exec/driver.ts'
import { Cores, coresFor, memoryMbFor } from './exec/host.ts'
import { InstanceWatch } from './exec/instance-watch.ts'
import { CallCounter, type CodeSource, Invocations } from './exec/invocations.ts'
import { CallOutput } from './exec/output/output.ts'
import { SyslogSender } from './exec/output/syslog.ts'
import { ProcessDriver } from './exec/process/driver.ts'
import { Slices } from './exec/process/slices.ts'
import { Runner } from './exec/runner.ts'
import { specOf } from './exec/spec.ts'
import { tryStart } from './exec/trial.ts'
import { clientAddress } from './http/server/request.ts'
import type { Handler } from './http/server/response.ts'
import { IdSource } from './ids.ts'
import type { Logger } from './log.ts'
import { makeReports } from './reports.ts'
import { announceServer } from './servers.ts'
import type { Store } from './store/replica.ts'
import type { SecretBox } from './store/secrets.ts'
import type { App, Fn } from './store/state/objects.ts'
import { fnSettings } from './store/state/settings.ts'
import type { FnRoute } from './store/state/state.ts'
import { commit, version } from './version.ts'
import { DiskSpace } from './watch/disk.ts'
import { Metrics } from './watch/metrics.ts'
import { type AnswersForAll, answerForAll } from './wiring/answers.ts'
import { type BalancerNode, openBalancer, PeerCalls } from './wiring/balancer.ts'
import { type ClusterNode, openCluster } from './wiring/cluster.ts'
import { Ending, untilStopped } from './wiring/ending.ts'
import { legacyApis, legacyCounts } from './wiring/legacy.ts'
import { openListener } from './wiring/listener.ts'
import { openQueue, type QueueNode } from './wiring/queue.ts'
import { queueApi } from './wiring/queue-api.ts'
import { readiness } from './wiring/readiness.ts'
import { openScale, type Scale } from './wiring/scale.ts'
import { credentialsOf, withSecrets } from './wiring/secrets.ts'
import { callWaysOf, fetchVersions } from './wiring/versions.ts'

export interface FndNode extends AsyncDisposable {
  /** The node's URL for clients on this machine. */
  readonly url: string
  /** Finishes running calls, stops everything. Idempotent. */
  stop(): Promise<void>
  /** Settles when it has stopped, by `stop` or because it had to. */
  readonly closed: Promise<void>
}

const bundleGraceMs = 3_600_000
/** Memory of a spare worker, with slack; it is not available to functions. */
const spareMb = 24
const collectEveryMs = 3_600_000
const bundlePrefix = 'bundle:'

export async function startNode(config: Config, log: Logger): Promise<FndNode> {
  await using opening = new AsyncDisposableStack()
  const metrics = new Metrics({ clock: systemClock, version, commit })
  const ending = new Ending()
  const peerCalls = new PeerCalls()
  const slices = opening.use(new Slices())
  const cluster = opening.use(
    await openCluster({
      ...{ config, log, onFatal: makeOnFatal(log), recorder: metrics.raft, slices },
      handlers: peerCalls.handlers,
      onTakesCalls: (nodeId, isReady) => peerCalls.takesCalls(nodeId, isReady),
      drainCalls: () => ending.drainCalls(),
      onOut: () => ending.ask(),
      onExpelled: reason => ending.ask(reason),
    }),
  )
  const { store, secrets, replicator } = cluster
  const token = config.isAuthOff ? '' : ensureAdminToken(config.dataDir)
  const ids = newIdSource()
  const output = new CallOutput({ limits: config.limits, clock: systemClock, logger: log })
  // Before the driver, so that it ends after the last instance has.
  const syslog = opening.use(new SyslogSender({ logger: log }))
  const driver = opening.use(
    await ProcessDriver.open({
      dataDir: config.dataDir,
      config: config.exec,
      version,
      bundles: replicator,
      output,
      onSparesGivenUp: detail => log.warn({ detail }, 'no spare workers: starts take longer'),
    }),
  )
  const docker = opening.use(dockerFor(config, store, { ids, output, syslog, secrets, log }))
  const drivers = [driver, docker.driver].map(one => withSecrets(one, secrets))
  const parts = makeExec(config, cluster, { ids, output, syslog, drivers, metrics, log })
  const balancing = opening.use(openBalancer(cluster, peerCalls, { ...parts, ids }))
  const scale = opening.use(openScale(cluster, peerCalls.handlers, parts.runner))
  const state = readiness(cluster, balancing)
  const common = { ...parts, ids, metrics, state, cluster, balancing }
  const queue = opening.use(openQueue({ ...common, config, log, handlers: peerCalls.handlers }))
  const shared = { ...common, output, syslog, driver, docker, secrets, token, scale, queue }
  const forAll = answerForAll(cluster, peerCalls.handlers, { ...parts, output })
  const server = await listen(config, log, store, { ...shared, forAll })
  const { url } = server
  cluster.announce(publicUrlOf(config, cluster.address, server.port))
  const { stateDir, dataDir } = config
  opening.defer(announceServer(stateDir, { url, dataDir, pid: process.pid }))
  opening.use(fetchVersions(cluster))
  beginWith(cluster, parts.invocations)
  const collecting = setInterval(() => void collectBundles(store, log), collectEveryMs)
  tellStart(log, config, cluster, { url, isolation: driver.isolation().level })
  const running = { ...parts, state, server, cluster, balancing, ending, collecting }
  const { stop, closed } = untilStopped(config, opening.move(), running)
  return { url, stop, closed, [Symbol.asyncDispose]: stop }
}

function tellStart(
  log: Logger,
  config: Config,
  { store, address }: ClusterNode,
  { url, isolation }: { readonly url: string; readonly isolation: string },
): void {
  log.info(
    {
      ...{ version, commit, url, data: config.dataDir, isolation },
      ...{ node: store.identity.nodeId, cluster: store.identity.clusterId, peers: address },
    },
    `fnd listens on ${url}`,
  )
  for (const warning of config.legacy.warnings) log.warn(warning)
  if (config.isAuthOff) {
    log.warn('no admin token is asked for: anything on this machine may administer, functions too')
  }
}

function makeOnFatal(log: Logger): (error: Error) => void {
  return error => {
    log.fatal({ err: error }, 'fnd cannot go on')
    process.exit(1)
  }
}

function dockerFor(
  config: Config,
  store: Store,
  parts: Pick<ExecParts, 'ids' | 'output' | 'syslog' | 'log'> & { readonly secrets: SecretBox },
): DockerParts {
  const { clusterId, uuid } = store.identity
  return openDocker({
    dataDir: config.dataDir,
    nodeId: `${clusterId}-${uuid}`,
    config: config.docker,
    limits: config.exec,
    answerLimits: {
      headBytesMax: config.limits.responseHeaderBytesMax,
      bodyBytesMax: config.limits.responseBytesMax,
    },
    output: parts.output,
    checkSyslog: url => parts.syslog.check(url),
    newId: () => parts.ids.next(),
    clock: systemClock,
    credentials: appId => credentialsOf(appId, store, parts.secrets),
    log: parts.log,
  })
}

function newIdSource(): IdSource {
  const random = randomBytes(10)
  return new IdSource(systemClock, {
    machine: random.readBigUInt64BE(0) >> 16n,
    counter: random.readUInt32BE(6),
  })
}

interface ExecParts {
  readonly ids: IdSource
  readonly output: CallOutput
  readonly syslog: SyslogSender
  readonly drivers: readonly Driver[]
  readonly metrics: Metrics
  readonly log: Logger
}

function makeExec(config: Config, { store, replicator }: ClusterNode, parts: ExecParts) {
  const { ids, output, syslog, drivers, metrics, log } = parts
  const cpus = coresFor()
  const counter = new CallCounter(spec => metrics.fn(spec))
  const counts = legacyCounts(config, counter)
  const watch = new InstanceWatch(output, syslog, log)
  const cores = new Cores()
  const runner = new Runner({
    clock: systemClock,
    ids,
    drivers,
    pool: {
      memoryMbMax: memoryMbFor(config.exec.memoryBytesMax, config.exec.spareWorkers * spareMb),
      startsMax: config.exec.startsMax === 0 ? 2 * cpus : config.exec.startsMax,
      cpus,
      waitingPerFnMax: config.limits.waitingPerFnMax,
      waitingMax: config.limits.waitingMax,
      waitMs: config.limits.waitMs,
    },
    headBytesMax: config.limits.responseHeaderBytesMax,
    bodyBytesMax: config.limits.responseBytesMax,
    isSaturated: () => cores.areFull(),
    calls: counts,
    instances: watch,
  })
  const { pauseAfterMs } = config.docker
  const specOf = (route: FnRoute) => specOfRoute(route, store, pauseAfterMs)
  const code: CodeSource = {
    isHere: route => isBundleHere(route, store),
    bring: route => replicator.ensure(bundleOf(route) ?? ''),
    heldMax: config.limits.waitingMax,
    waitMs: config.limits.waitMs,
  }
  const invocations = new Invocations({ runner, specOf, code })
  store.bundles.onStored(() => invocations.codeArrived())
  store.routes.onChange(({ fnId, before, after }) => {
    const hash = after === undefined ? undefined : bundleOf(after)
    if (hash !== undefined) replicator.want(hash)
    invocations.routeChanged(fnId, after)
    if (after === undefined && before !== undefined) {
      metrics.forgetFn(fnId)
      counter.forget(fnId)
      output.forgetFn(fnId)
    }
  })
  store.versions.onChange((id, after) => invocations.routeChanged(id, after))
  const tryStartOf = (app: App, fn: Fn) =>
    tryStart(specOf({ app, fn }), { drivers, newId: () => ids.next() })
  return { runner, invocations, watch, cores, counts, tryStart: tryStartOf }
}

/** Registers the functions that exist at the start. */
function beginWith({ store, replicator }: ClusterNode, invocations: Invocations): void {
  for (const route of store.routes.all()) {
    const hash = bundleOf(route)
    if (hash !== undefined) replicator.want(hash)
    invocations.routeChanged(route.fn.id, route)
  }
}

/** The hash of its bundle; undefined for an image. */
function bundleOf({ fn }: FnRoute): string | undefined {
  return fn.image.startsWith(bundlePrefix) ? fn.image.slice(bundlePrefix.length) : undefined
}

function isBundleHere(route: FnRoute, store: Store): boolean {
  const hash = bundleOf(route)
  return hash === undefined || store.bundles.get(hash) !== undefined
}

function specOfRoute({ app, fn, id }: FnRoute, store: Store, pauseAfterMs: number): FnSpec {
  const bundle = fn.image.startsWith(bundlePrefix)
    ? store.bundles.get(fn.image.slice(bundlePrefix.length))
    : undefined
  const secrets = store.state.secretsFor(app.id, fn.id)
  const settings = { ...fnSettings(fn.annotations), routeId: id, secrets }
  return specOf(app, fn, settings, {
    concurrency: bundle?.manifest.concurrency ?? 1,
    pauseAfterMs,
  })
}

type ListenParts = ReturnType<typeof makeExec> & {
  readonly ids: IdSource
  readonly output: CallOutput
  readonly syslog: SyslogSender
  readonly driver: ProcessDriver
  readonly docker: DockerParts
  readonly secrets: SecretBox
  readonly metrics: Metrics
  readonly token: string
  readonly state: { readonly isDraining: boolean; readonly isCurrent: boolean }
  readonly cluster: ClusterNode
  readonly balancing: BalancerNode
  readonly forAll: AnswersForAll
  readonly scale: Scale
  readonly queue: QueueNode
}

async function listen(config: Config, log: Logger, store: Store, parts: ListenParts) {
  const { balancing, forAll, docker, secrets, metrics, token, state, ids, cluster, scale } = parts
  const disk = new DiskSpace(config.dataDir, systemClock)
  const { replicator, peers } = cluster
  const reports = makeReports({ ...parts, ...forAll, config, store, disk, replicator, peers })
  const balancer = () => balancing.balancer.stats
  metrics.watch({ ...reports.sources, scale: scale.stats, balancer })
  const onBug = makeOnBug(log)
  const callers = new Callers(callerRules(config), clientAddress)
  const queued = queueApi(config, parts, callers)
  const invoke = {
    unexpected: makeUnexpected({ log, ids, onBug }),
    ...callWaysOf(cluster, balancing.webSockets),
    enqueue: queued.enqueue,
    explain: { isAllowed: makeIsAdmin(config, token), routeOf: balancing.routeText },
    limits: config.limits,
    callers,
    newCallId: () => ids.next(),
    counterOf: (method: string, path: string) => metrics.route(method, path),
  }
  const api = makeApi({
    config,
    state: cluster.state,
    clock: systemClock,
    ids,
    log,
    bundles: replicator,
    images: docker.images,
    secrets,
    reports: { ...reports, warnings: parts.queue.warnings },
    tryStart: parts.tryStart,
    ...{ cluster: cluster.members, fresh: cluster.fresh, backups: cluster.backups },
    token,
    version,
    counterOf: invoke.counterOf,
    onBug,
    extra: [
      invokeApi(invoke),
      gatewayApi(invoke),
      ...legacyApis(config, invoke, parts),
      ...queued.resources,
      healthApi({ version, commit, readyChecks: () => readyChecks(state, reports) }),
      metricsApi(metrics),
    ],
    extraAdmin: [
      logsApi({ logs: forAll.logs, hasFn: id => store.routes.fnById(id) !== undefined }),
      certificatesApi(() => server.certificates),
      scaleApi(scale.report),
      routeApi(balancing.route),
    ],
  })
  const host = directHost(invoke)
  // Cross-origin rules wrap the router, so that all requests to fnd's own paths must go through it.
  const handle: Handler =
    config.cors.origins.length > 0
      ? request => host(request) ?? api.fetch(request.toWeb())
      : pastRouter(host, directInvoke(invoke), directGateway(invoke), api.fetch)
  const server = await openListener(config, balancing.webSockets.around(handle), {
    cluster,
    metrics,
    log,
  })
  return server
}

function callerRules({ proxies, publicUrl, tls }: Config) {
  return { isProxy: proxies.isNamed, publicUrl, isTls: tls !== undefined }
}

function makeOnBug(log: Logger): (error: AssertionError) => void {
  return error => {
    log.fatal({ err: error }, 'a bug in fnd; it ends rather than go on wrongly')
    process.exit(1)
  }
}

function readyChecks(
  { isDraining, isCurrent }: ListenParts['state'],
  reports: Pick<ReturnType<typeof makeReports>, 'diskCheck' | 'dockerCheck' | 'membershipCheck'>,
): ReadyCheck[] {
  const draining: ReadyCheck = isDraining
    ? { name: 'accepting', ok: false, reason: 'the node is shutting down', retryAfterS: 5 }
    : { name: 'accepting', ok: true }
  const current: ReadyCheck = isCurrent
    ? { name: 'current', ok: true }
    : { name: 'current', ok: false, reason: 'the node catches up', retryAfterS: 1 }
  return [draining, current, reports.membershipCheck(), reports.diskCheck(), reports.dockerCheck()]
}

/** Removes bundles that no function or kept version refers to any more. */
async function collectBundles(store: Store, log: Logger): Promise<void> {
  // Without a leader this node may not know the newest functions, whose bundles must stay.
  if (store.member.lead === 0) return
  const removed = await store.bundles.collect(store.referencedBundles(), bundleGraceMs)
  if (removed.length > 0) log.info({ bundles: removed }, 'removed bundles that nothing refers to')
}

/** Where clients reach the HTTP API from elsewhere. */
function publicUrlOf(config: Config, peerAddress: string, port: number): string {
  if (config.publicUrl !== '') return config.publicUrl
  const isAny = config.host === '0.0.0.0' || config.host === '::' || config.host === ''
  const host = isAny ? peerAddress.replace(/:\d+$/, '') : config.host
  const scheme = config.tls === undefined ? 'http' : 'https'
  return `${scheme}://${host.includes(':') && !host.startsWith('[') ? `[${host}]` : host}:${port}`
}
