/** Wires the execution of functions on this node: drivers, the instance pool and call output. */
import { join } from 'node:path'
import type { TryStart } from '../api/fnd/trials.ts'
import { systemClock } from '../base/clock.ts'
import type { IdSource } from '../base/ids.ts'
import type { Logger } from '../base/log.ts'
import { version } from '../base/version.ts'
import { LegacyCounts } from '../compat/counts.ts'
import { Throughput } from '../compat/fnlb/throughput.ts'
import { MetricLines } from '../compat/metric-lines.ts'
import type { Config } from '../config/config.ts'
import { type DockerRuntime, openDocker } from '../exec/docker/open.ts'
import type { FnSpec } from '../exec/driver.ts'
import { availableCores, availableMemoryMb, Cores, openFilesHardMax } from '../exec/host.ts'
import { InstanceWatch } from '../exec/instance-watch.ts'
import { CallCounter, Invocations } from '../exec/invocations.ts'
import type { LogSource } from '../exec/logs/log-line.ts'
import { CallOutput } from '../exec/logs/output.ts'
import { bothObservers, type CallObserver } from '../exec/observers.ts'
import { extraCallsMaxFor } from '../exec/open-files.ts'
import { ProcessDriver } from '../exec/process/driver.ts'
import { Runner } from '../exec/runner.ts'
import type { ServiceProcess } from '../exec/service/service-process.ts'
import type { CommandOptions } from '../exec/service/services.ts'
import { specOf } from '../exec/spec.ts'
import { SyslogSender } from '../exec/syslog/sender.ts'
import { tryStart } from '../exec/trial.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { quotaMbOf } from '../model/memory-quota.ts'
import { serviceDefaults } from '../model/service-manifest.ts'
import { fnSettings } from '../model/settings.ts'
import type { Store } from '../store/replica.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { OwnUrls } from './own-url.ts'
import type { RedisNode } from './redis/redis.ts'
import { addSecrets, credentialsOf, sealedRedisPassword, withSecrets } from './secrets.ts'
import { siteOf } from './site.ts'
import { FunctionProbe } from './status/probe.ts'

export interface ExecNodeDeps {
  readonly config: Config
  readonly log: Logger
  readonly cluster: ClusterNode
  readonly ids: IdSource
  readonly metrics: Metrics
  readonly callObservers: readonly CallObserver[]
  readonly redis: Pick<RedisNode, 'connect'>
  /** Settles once the node listens; undefined if it failed to. */
  readonly ownUrls: Promise<OwnUrls | undefined>
}

export interface ExecNode extends AsyncDisposable {
  readonly driver: ProcessDriver
  readonly docker: DockerRuntime
  readonly runner: Runner
  readonly invocations: Invocations
  readonly output: CallOutput
  /** The ids and names that a function's output is stored under; undefined if it is deleted. */
  logSourceOf(fnId: string): LogSource | undefined
  readonly syslog: SyslogSender
  readonly instanceWatch: InstanceWatch
  readonly cores: Cores
  readonly legacyCounts: LegacyCounts
  readonly probe: FunctionProbe
  readonly tryStart: TryStart
  /**
   * Starts a process type of a web service, without a port, and logs its output as the function's,
   * unless it is a one-off command. Reserves no memory in the pool. Rejects with `FndError`.
   */
  startProcess(
    route: FnRoute,
    type: string,
    options?: Partial<CommandOptions>,
  ): Promise<ServiceProcess>
  /** Registers the functions that exist at the start. Later changes are followed automatically. */
  loadFunctions(): void
}

/** Memory of a spare worker, with a margin. It is not available to functions. */
const spareWorkerMb = 24
const bundlePrefix = 'bundle:'

export async function openExec(deps: ExecNodeDeps): Promise<ExecNode> {
  const { config, log, cluster, ids, metrics } = deps
  const { store, secrets, replicator } = cluster
  const { dataDir, limits } = config
  const newId = () => ids.next()
  await using opening = new AsyncDisposableStack()
  const disk = { ...config.logs.disk, dir: join(dataDir, 'logs'), logger: log }
  const output = new CallOutput({ limits, clock: systemClock, logger: log, disk })
  // Opened before the drivers, so that they close after the last instance has exited.
  opening.use(output.store)
  const syslog = opening.use(new SyslogSender({ logger: log }))
  const probe = new FunctionProbe(dataDir)
  const driver = opening.use(
    await ProcessDriver.open({
      dataDir,
      config: config.exec,
      requestHeadBytesMax: limits.requestHeaderBytesMax,
      version,
      bundles: probe.addTo(replicator),
      output,
      onOverlayRefused: detail =>
        log.info(
          { detail },
          'the host allows no overlay; web services run in copies of their files',
        ),
      onNotDelegated: detail =>
        log.warn(
          { detail },
          'memory limits are polled and apps have no CPU weights; add Delegate=yes to the unit',
        ),
      onSparesGivenUp: detail =>
        log.warn({ detail }, 'spare workers cannot start; cold starts will take longer'),
    }),
  )
  const docker = opening.use(
    openDocker({
      dataDir,
      nodeId: `${store.identity.clusterId}-${store.identity.uuid}`,
      config: config.docker,
      limits: config.exec,
      responseLimits: {
        headBytesMax: limits.responseHeaderBytesMax,
        bodyBytesMax: limits.responseBytesMax,
      },
      output,
      checkSyslog: url => syslog.check(url),
      newId,
      clock: systemClock,
      credentials: appId => credentialsOf(appId, store, secrets),
      log,
    }),
  )
  const reveal = async (spec: FnSpec) => {
    store.quarantine.throwIfDamaged(spec.appId, spec.fnId)
    cluster.safeMode.throwIfOn()
    const url = (await deps.ownUrls)?.[driver.takes(spec.image) ? 'process' : 'container']
    const env = url === undefined ? spec.env : { FND_URL: url, ...spec.env }
    const site = () => siteOf(spec, store, config)
    return deps.redis.connect(addSecrets({ site, ...spec, env }, secrets))
  }
  const drivers = [withSecrets(driver, reveal), withSecrets(docker.driver, reveal)]

  const cpus = availableCores()
  const counter = new CallCounter(spec => metrics.fn(spec))
  const legacyCounts = makeLegacyCounts(config, counter)
  const instanceWatch = new InstanceWatch(output, syslog, log)
  const cores = new Cores()
  const runner = new Runner({
    clock: systemClock,
    ids,
    drivers,
    pool: {
      memoryMbMax: availableMemoryMb(
        config.exec.memoryBytesMax,
        config.exec.spareWorkers * spareWorkerMb,
      ),
      startsMax: config.exec.startsMax === 0 ? 2 * cpus : config.exec.startsMax,
      cpus,
      waitingPerFnMax: limits.waitingPerFnMax,
      waitingMax: limits.waitingMax,
      waitMs: limits.waitMs,
      extraCallsMax: extraCallsMaxFor(openFilesHardMax()),
      quotaMbOf: appId => quotaMbOf(store.routes.appById(appId)),
    },
    headBytesMax: limits.responseHeaderBytesMax,
    bodyBytesMax: limits.responseBytesMax,
    isSaturated: () => cores.areFull(),
    calls: deps.callObservers.reduce(bothObservers, legacyCounts),
    instances: instanceWatch,
  })
  const { pauseAfterMs } = config.docker
  const invocations = new Invocations({
    runner,
    specOf: route => specOfRoute(route, store, pauseAfterMs),
    code: {
      isLocal: route => isCodeLocal(route, store),
      fetch: route => replicator.ensure(bundleHashOf(route) ?? ''),
      heldMax: limits.waitingMax,
      waitMs: limits.waitMs,
    },
  })

  const updateRoute = (fnId: string, route: FnRoute | undefined) => {
    const hash = route && bundleHashOf(route)
    if (hash !== undefined) replicator.prefetch(hash)
    invocations.routeChanged(fnId, route)
  }
  store.bundles.damaged.onChange((hash, { canRun }) => {
    if (!canRun) invocations.codeChanged(route => bundleHashOf(route) === hash)
  })
  store.bundles.onStored(() => invocations.codeArrived())
  store.routes.onChange(({ fnId, before, after }) => {
    updateRoute(fnId, after)
    if (after === undefined && before !== undefined) {
      metrics.forgetFn(fnId)
      counter.forget(fnId)
    }
  })
  store.versions.onChange((id, after) => invocations.routeChanged(id, after))

  const resources = opening.move()
  return {
    driver,
    docker,
    runner,
    invocations,
    output,
    logSourceOf(fnId) {
      const route = store.routes.fnById(fnId)
      return route && { appId: route.app.id, appName: route.app.name, fnId, fnName: route.fn.name }
    },
    syslog,
    instanceWatch,
    cores,
    legacyCounts,
    probe,
    tryStart(app, fn, hosts) {
      const spec = specOfRoute({ app, fn }, store, pauseAfterMs)
      const site = () => siteOf(spec, store, config, hosts)
      return tryStart({ ...spec, site }, { drivers, newId })
    },
    async startProcess(route, type, { id = newId(), ...options } = {}) {
      const spec = await reveal(specOfRoute(route, store, pauseAfterMs))
      if (options.oneOff) return driver.startCommand(spec, type, { id, ...options })
      output.open(id, spec, syslog.copyFor(spec, id))
      const starting = driver.startCommand(spec, type, { id, ...options })
      const close = () => output.close(id)
      void starting.then(({ exited }) => exited).then(close, close)
      return starting
    },
    loadFunctions() {
      store.routes.replay(({ fnId, after }) => updateRoute(fnId, after))
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}

function makeLegacyCounts(config: Config, next: CallObserver): LegacyCounts {
  const format = config.log.format === 'json' ? 'json' : 'logfmt'
  const lines = config.legacy.hasMetricLines
    ? new MetricLines(format, text => void process.stderr.write(text))
    : undefined
  return new LegacyCounts(next, new Throughput(), lines)
}

/** Undefined for a function that runs from an image. */
function bundleHashOf({ fn }: FnRoute): string | undefined {
  return fn.image.startsWith(bundlePrefix) ? fn.image.slice(bundlePrefix.length) : undefined
}

function isCodeLocal(route: FnRoute, store: Store): boolean {
  const hash = bundleHashOf(route)
  return hash === undefined || store.bundles.get(hash) !== undefined
}

function specOfRoute(route: FnRoute, store: Store, pauseAfterMs: number): FnSpec {
  const { app, fn, id } = route
  const hash = bundleHashOf(route)
  const manifest = hash === undefined ? undefined : store.bundles.get(hash)?.manifest
  const secrets = store.state.secretsFor(app.id, fn.id)
  const redis = sealedRedisPassword(store.state, app, fn)
  const settings = { ...fnSettings(fn.annotations), routeId: id, secrets, redis }
  const isService = manifest?.kind === 'service'
  const plain = specOf(app, fn, settings, {
    concurrency: isService ? serviceDefaults.concurrency : (manifest?.concurrency ?? 1),
    isService,
    pauseAfterMs,
  })
  // Another key replaces the instances that may have loaded damaged code.
  const replacedMs = hash === undefined ? undefined : store.bundles.replacedMs(hash)
  const spec = replacedMs === undefined ? plain : { ...plain, key: `${plain.key}-${replacedMs}` }
  // Until its code is here, a function with this setting is taken to be a service.
  const service = isService ? manifest : undefined
  const needsNode = spec.service?.runtime === 'node' && hash !== undefined && service === manifest
  return needsNode ? { ...spec, nodeRange: service?.engines?.node ?? '*' } : spec
}
