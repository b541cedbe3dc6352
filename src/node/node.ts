/**
 * The composition root: builds the parts of a node, in the order in which they start.
 *
 * The store, Raft and the peer port come first (`cluster/`). Then follow the parts that run and
 * place calls, those that build on them, such as rollouts, the queue and workers, and the API. The
 * port for clients opens last. Each part gets its dependencies as arguments, and is put on one
 * stack, which is closed in reverse order when the node stops or fails to start. Before a planned
 * stop closes it, `Lifecycle` lets running work finish.
 */

import { randomBytes } from 'node:crypto'
import { openAccessLog } from '../access-log/open.ts'
import { AdminPorts } from '../api/listeners/ports.ts'
import { every, onFatalFault, onFault } from '../base/faults.ts'
import { IdSource } from '../base/ids.ts'
import type { Logger } from '../base/log.ts'
import { isEveryAddress } from '../base/parse/address.ts'
import { systemClock } from '../base/time/clock.ts'
import { commit, version } from '../base/version.ts'
import { BundleCollector } from '../cluster/files/collect.ts'
import type { FnFigures } from '../cluster/instances.ts'
import { PeerCalls } from '../cluster/link/handlers.ts'
import type { Config } from '../config/config.ts'
import { announceServer } from '../config/local-servers.ts'
import { extraStopMsOf } from '../exec/instances/stops.ts'
import { Slices } from '../exec/process/slices.ts'
import { Callers } from '../gateway/forwarded.ts'
import { NodeCatchUp } from '../gateway/node-catch-up.ts'
import { OpenAddresses } from '../health/addresses.ts'
import { CrashReport } from '../health/crash-report.ts'
import { FaultLog } from '../health/fault-log.ts'
import { clientAddress } from '../http/server/request.ts'
import { Metrics } from '../metrics/metrics.ts'
import type { ReadyCheck } from '../model/health.ts'
import { QueueHold } from '../offsite/hold.ts'
import { openOffsite } from '../offsite/open.ts'
import { LazyPorts } from '../ports/lazy-ports.ts'
import { openOneOffs } from '../processes/one-off/open.ts'
import { openProcesses, type Processes } from '../processes/open.ts'
import { diskCheck, dockerCheck, membershipCheck } from '../status/ready-checks.ts'
import { openScale } from '../status/scale.ts'
import { openUsage } from '../status/usage.ts'
import { usePrivateUmask } from '../store/disk/modes.ts'
import { ServiceStates } from '../uptime/services.ts'
import { LazyVolumes } from '../volumes/lazy-volumes.ts'
import { openWebhook } from '../webhook/open.ts'
import { makeHandlers } from './api.ts'
import { openBalancer } from './balancer.ts'
import { openAccess } from './cluster/access.ts'
import { openCluster } from './cluster/cluster.ts'
import { openClusterQueries } from './cluster/queries.ts'
import { VirtualIp } from './cluster/virtual-ip.ts'
import type { Handlers } from './dispatch.ts'
import { type ExecNode, openExec } from './exec.ts'
import { exitAfterFatalError } from './fatal.ts'
import { writeUnlessFull } from './full-disk.ts'
import { Lifecycle, type StopOptions } from './lifecycle.ts'
import { type Listen, openListener } from './listener.ts'
import { openMonitoring } from './monitoring/monitoring.ts'
import { openNetworks } from './networks.ts'
import { type OwnUrls, ownUrlsOf } from './own-url.ts'
import { openQueue } from './queue.ts'
import { openRateLimits } from './rate-limits.ts'
import { RedisNode } from './redis.ts'
import { openRollouts } from './rollouts.ts'
import { makeReports, metricSources } from './status/reports.ts'
import { openStatus } from './status/status.ts'
import { SurvivorAdoption } from './survivors.ts'

export interface FndNode extends AsyncDisposable {
  /** The node's URL for clients on this machine. */
  readonly url: string
  /** Finishes running work, then stops everything. Idempotent. */
  stop(options?: StopOptions): Promise<void>
  /** Settles when the node has stopped, by `stop` or on its own. */
  readonly closed: Promise<void>
  /** The checks behind `/readyz`. */
  readyChecks(): readonly ReadyCheck[]
  /** Whether the cluster has no other member. */
  isOnlyNode(): boolean
  /** How long its services with state may take to stop, beyond the drain timeout. */
  extraStopMs(): number
  reloadCertificates(): Promise<void>
}

/** Short enough that deleting functions relieves a full disk. */
const collectEveryMs = 60_000

export async function startNode(config: Config, log: Logger, listen?: Listen): Promise<FndNode> {
  usePrivateUmask()
  // Parts are disposed of in reverse order: at shutdown, or as soon as a later one fails to open.
  await using opening = new AsyncDisposableStack()
  const metrics = new Metrics({ clock: systemClock, version, commit })
  const faults = new FaultLog(log, systemClock)
  opening.use(onFault((cause, unit) => faults.record(cause, unit)))
  let crashReport: CrashReport | undefined
  const onFatal = (cause: unknown) => {
    crashReport?.recordFatal(cause)
    return exitAfterFatalError(log, cause)
  }
  opening.use(onFatalFault(onFatal))
  metrics.add(faults.series)
  const peerCalls = new PeerCalls()
  const { handlers } = peerCalls
  handlers.isStarting = true
  const slices = opening.use(new Slices())
  const virtualIp = opening.use(await VirtualIp.open(config, handlers))
  const cluster = opening.use(
    await openCluster({
      config,
      log,
      recorder: metrics.raft,
      slices,
      handlers,
      onFatal,
      onTakesCalls: (nodeId, isReady) => peerCalls.takesCalls(nodeId, isReady),
    }),
  )
  const { store } = cluster
  crashReport = opening.use(new CrashReport(config.dataDir, log))
  cluster.problems.add(() => [...faults.warnings(), ...crashReport.warnings()])
  const ids = newIdSource()
  const addresses = new OpenAddresses(log)
  addresses.set('peers', { host: config.cluster.peerListen.host, port: cluster.peers.port })

  const tls =
    config.tls &&
    (await (await import('./tls.ts')).openTls({ config, tls: config.tls, cluster, metrics, log }))
  const accessLog = opening.use(await openAccessLog(config, metrics, log))
  // Opened before the instances, which use it until they have exited.
  const redis = opening.use(
    new RedisNode({ config, log, cluster, peerCalls, metrics, addresses, tls: tls?.terminator }),
  )
  // Closed after the last call has ended, so that it is saved and exported.
  const monitoring = opening.use(await openMonitoring({ config, log, cluster, handlers, metrics }))
  const { callObservers, exceptions } = monitoring
  const listening = Promise.withResolvers<OwnUrls | undefined>()
  const volumes = new LazyVolumes(cluster)
  const ports = opening.use(new LazyPorts())
  // The firewall is built after the drivers, but must stay until their last process has exited.
  const afterInstances = opening.use(new DisposableStack())
  const exec: ExecNode = opening.use(
    await openExec({
      config,
      log,
      cluster,
      ids,
      metrics,
      callObservers,
      exceptions,
      redis,
      ports,
      volumes,
      networks: () => networks,
      balancer: () => balancing.balancer,
      lifecycle: () => lifecycle,
      ownUrls: listening.promise,
    }),
  )
  // A start that fails must not stop the containers that the next attempt can adopt.
  using ifFailed = new DisposableStack()
  ifFailed.defer(() => exec.docker.driver.leaveRunning())
  const { invocations, runner, cores } = exec
  const balancing = opening.use(
    openBalancer(cluster, peerCalls, {
      docker: exec.docker,
      invocations,
      runner,
      cores,
      ids,
      hostNode: exec.driver.hostNode,
      volumes,
    }),
  )
  const serviceHandler: Handlers['service'] = findService =>
    balancing.webSockets.around(served.service(findService))
  const networks = afterInstances.use(
    openNetworks({ config, log, cluster, exec, ports, accessLog, serviceHandler }),
  )
  ports.start({ config, cluster, exec, balancer: balancing.balancer, metrics })
  const catchUp = new NodeCatchUp(cluster, balancing)
  const { drainMs } = config.limits
  const lifecycle = new Lifecycle({
    cluster,
    balancing,
    catchUp,
    runner,
    virtualIp,
    drainMs,
    endContainers: isUpgrade => survivors.end(isUpgrade),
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
      workersOf: route => processes.workersOf(route),
      nodeToTry: fn => queries.nodeToTry(fn),
    }),
  )
  const access = opening.use(
    openAccess({ config, log, cluster, handlers, catchUp, rollouts, exec, networks }),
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
      isStopping: () => lifecycle.isDraining,
    }),
  )
  const scale = opening.use(openScale(cluster, handlers, runner, queue.strain))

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
    packs: cluster.files.packs,
    collectBundles: () => collector.run(),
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
      revision: balancing.revision,
    }),
  )
  const oneOffs = openOneOffs({ cluster, handlers, exec, queries, isDraining }, metrics)
  lifecycle.addDrain(() => oneOffs.stop())
  lifecycle.addDrain(() => processes.drain(drainMs))
  const { balancer } = balancing
  const survivors: SurvivorAdoption = opening.use(
    new SurvivorAdoption({ log, cluster, exec, balancer, processes, current: catchUp.current }),
  )
  // The queue and the processes may be starting instances, and wait for those when they close.
  opening.defer(() => listening.resolve(undefined))
  const services = new ServiceStates({
    cluster,
    exec,
    volumes,
    processes,
    isDraining,
    nextNodeOf: route => balancing.balancer.placeQueued(route, []),
  })
  exec.instanceWatch.onEvent = event => services.record(event)
  const status = opening.use(
    openStatus({ config, log, cluster, handlers, exec, queue, services, metrics }),
  )
  const reports = makeReports({
    config,
    store,
    exec,
    status,
    virtualIp,
    queries,
    redis,
    processes,
    addresses,
    firewall: networks.firewall,
  })
  metrics.watch(metricSources({ cluster, exec, disk: status.disk, scale, balancing }))
  lifecycle.addReadyCheck(() => cluster.wipe.readyChecks())
  lifecycle.addReadyCheck(() => cluster.safeMode.readyChecks())
  lifecycle.addReadyCheck(() => membershipCheck(store))
  lifecycle.addReadyCheck(() => diskCheck(status.disk))
  lifecycle.addReadyCheck(() => dockerCheck(exec))
  lifecycle.addReadyCheck(() => rollouts.readyCheck())
  const readyChecks = () => lifecycle.readyChecks()

  const callers = callersOf(config)
  const { recorder } = monitoring.history
  const rateLimits = opening.use(openRateLimits({ cluster, peerCalls, callers, recorder, metrics }))
  const adminPorts = new AdminPorts(config, log, addresses)
  const served = makeHandlers({
    config,
    log,
    ids,
    metrics,
    access,
    adminPorts,
    cluster,
    exec,
    balancing,
    catchUp,
    callers,
    rateLimits,
    queue,
    queries,
    monitoring,
    redis,
    scale,
    usage: openUsage({ cluster, runner, disk: status.disk, scale }),
    processes,
    services,
    loadOffsite: opening.use(openOffsite({ cluster, hold, log, metrics, lifecycle })).load,
    webhook: opening.use(openWebhook({ config, log, cluster, status, lifecycle })),
    oneOffs,
    rollouts,
    reports,
    readyChecks,
    certificates: tls?.certificates,
  })
  const server = await openListener({
    config,
    log,
    tls,
    handlers: { ...served, main: virtualIp.around(balancing.webSockets.around(served.main)) },
    adminPorts,
    addresses,
    accessLog,
    listen,
    isShedding: virtualIp.isHandingOver,
    responses: lifecycle.responses,
  })
  lifecycle.addListener(server)
  virtualIp.start({ cluster, metrics, log, readyChecks })

  const { url } = server
  listening.resolve(ownUrlsOf(config, url))
  cluster.announce(server.port)
  const { adminUrl } = adminPorts
  const record = { url, adminUrl, dataDir: config.dataDir, pid: process.pid }
  const forget = writeUnlessFull(log, "the server's address", () =>
    announceServer(config.stateDir, record),
  )
  if (forget !== undefined) opening.defer(forget)
  exec.loadFunctions()
  rollouts.start()
  survivors.start()
  void volumes.whenLoaded().then(() => {
    handlers.isStarting = false
  })
  opening.use(every(systemClock, 'removing unused bundles', collectEveryMs, () => collector.run()))

  log.info(
    {
      version,
      commit,
      url,
      admin: adminUrl,
      data: config.dataDir,
      isolation: exec.driver.isolation().level,
      node: store.identity.nodeId,
      cluster: store.identity.clusterId,
      peers: cluster.address,
    },
    `fnd listens on ${whereText(url, config.host)}` +
      (adminUrl
        ? `, and for admin requests on ${whereText(adminUrl, config.admin.listen?.host)}`
        : ''),
  )
  for (const warning of config.warnings) log.warn(warning)
  if (config.isAuthOff) {
    log.warn('authentication is off: any local process, functions included, can use the admin API')
  }

  // systemd's watchdog still asks while the node stops, after the store has closed.
  const countsOnlyItself = () => store.state.nodes().every(({ id }) => id === store.identity.nodeId)
  let isOnlyNode = countsOnlyItself()
  store.onNodes(() => {
    isOnlyNode = countsOnlyItself()
  })

  ifFailed.move()
  const { stop, closed } = lifecycle.run(opening.move())
  return {
    url,
    stop,
    closed,
    readyChecks,
    isOnlyNode: () => isOnlyNode,
    extraStopMs: () => extraStopMsOf(runner.runningSpecs()),
    reloadCertificates: async () => tls?.reload(),
    [Symbol.asyncDispose]: stop,
  }
}

function whereText(localUrl: string, host = ''): string {
  return isEveryAddress(host) ? `${localUrl} and all other addresses of this machine` : localUrl
}

function callersOf({ proxies, publicUrl, tls }: Config): Callers {
  const rules = { isProxy: proxies.isTrusted, proxyHeaders: proxies.headers, publicUrl }
  return new Callers({ ...rules, isTls: tls !== undefined }, clientAddress)
}

function newIdSource(): IdSource {
  const random = randomBytes(10)
  return new IdSource(systemClock, {
    machine: random.readBigUInt64BE(0) >> 16n,
    counter: random.readUInt32BE(6),
  })
}
