/** Wires the execution of functions on this node: drivers, the instance pool and call output. */

import { join } from 'node:path'
import { FndError } from '../base/errors.ts'
import type { IdSource } from '../base/ids/ids.ts'
import type { Logger } from '../base/log.ts'
import { systemClock } from '../base/time/clock.ts'
import { version } from '../base/version.ts'
import { LegacyCounts } from '../compat/counts.ts'
import { Throughput } from '../compat/fnlb/throughput.ts'
import { MetricLines } from '../compat/metric-lines.ts'
import type { Config } from '../config/config.ts'
import { containerSettingsOf } from '../config/upgrade.ts'
import { openDocker } from '../exec/docker/open.ts'
import type { ResumeLog } from '../exec/docker/survivors/survivor.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { VolumeMount } from '../exec/files/volume.ts'
import { availableCores, Cores, openFilesHardMax } from '../exec/host/host.ts'
import { openHostMemory } from '../exec/host/host-memory.ts'
import { KeptTrials } from '../exec/instances/kept-trials.ts'
import { extraCallsMaxFor } from '../exec/instances/open-files.ts'
import { asStartErrorOf } from '../exec/instances/service-error.ts'
import { postponeTrial, type TryStart, tryStart } from '../exec/instances/trial.ts'
import { CallCounter, Invocations } from '../exec/invocations.ts'
import { bothObservers, type CallObserver } from '../exec/observers.ts'
import type { ExecParts } from '../exec/parts.ts'
import { type Purpose, policyOf } from '../exec/policy.ts'
import { ProcessDriver } from '../exec/process/driver.ts'
import { FunctionProbe } from '../exec/process/probe.ts'
import { Runner } from '../exec/runner.ts'
import type { DescriptorStore } from '../exec/service/crash-files.ts'
import { credentialsOf, envWithSecrets } from '../exec/specs/secrets.ts'
import { siteOf } from '../exec/specs/site.ts'
import { bundleHashOf, Specs } from '../exec/specs/specs.ts'
import { Starter } from '../exec/start/starter.ts'
import { startStepsOf } from '../exec/start/steps.ts'
import { SiteCalls } from '../exec/static/calls.ts'
import type { SiteDeps } from '../exec/static/sites.ts'
import type { Balancer } from '../lb/balancer.ts'
import type { Exceptions } from '../logs/exceptions/exceptions.ts'
import { InstanceWatch } from '../logs/instance-watch.ts'
import type { LogSource } from '../logs/local/log-line.ts'
import { CallOutput } from '../logs/local/output.ts'
import { storeMissedOutput } from '../logs/missed-output.ts'
import { startLogsOf } from '../logs/start-logs.ts'
import { SyslogSender } from '../logs/syslog/sender.ts'
import type { Metrics } from '../metrics/metrics.ts'
import { hasReplacedOn, stopsFirst, withoutRollout } from '../model/deploys/rollout.ts'
import { bundlesInSettings } from '../model/images/stored-image.ts'
import { quotaMbOf } from '../model/memory-quota.ts'
import { isFinished } from '../model/services/finished.ts'
import { movesWhenNodeIsAway } from '../model/services/stateful.ts'
import { isStopped } from '../model/services/stopped.ts'
import { fnSettings, stopTimeoutMsOf } from '../model/settings/settings.ts'
import type { AppNetworks } from '../network/app-networks.ts'
import type { LazyPorts } from '../ports/lazy-ports.ts'
import { CheckStatuses } from '../rollout/check-statuses.ts'
import { ServiceOrder } from '../rollout/order.ts'
import { Predecessors } from '../rollout/predecessors.ts'
import { type ListStarts, shareStarts } from '../rollout/waiting-starts.ts'
import type { FnRoute } from '../store/state/state.ts'
import { sharePassedChecks } from '../uptime/passed-checks.ts'
import type { LazyVolumes } from '../volumes/lazy-volumes.ts'
import { openBuffers } from './buffers.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import { keepPolicyOf, openSavedDatabases } from './left-files.ts'
import type { NodeLifecycle } from './lifecycle.ts'
import type { OwnUrls } from './own-url.ts'
import type { RedisNode } from './redis.ts'

export interface ExecNodeDeps {
  readonly config: Config
  readonly log: Logger
  readonly cluster: ClusterNode
  readonly ids: IdSource
  readonly metrics: Metrics
  readonly callObservers: readonly CallObserver[]
  readonly exceptions: Exceptions
  readonly redis: Pick<RedisNode, 'connect'>
  readonly ports: Pick<LazyPorts, 'connect' | 'finishRequests'>
  readonly volumes: LazyVolumes
  readonly descriptors: DescriptorStore | undefined
  /** This function and the next two are not called before the node has been built. */
  readonly networks: () => Pick<AppNetworks, 'connect' | 'planNames' | 'hostAccess'>
  readonly balancer: () => Balancer
  readonly lifecycle: () => Pick<NodeLifecycle, 'isStopping' | 'isUpgrading'>
  /** Settles once the node listens; undefined if it failed to. */
  readonly ownUrls: Promise<OwnUrls | undefined>
}

export interface ExecNode extends ExecParts, AsyncDisposable {
  readonly listStarts: ListStarts
  readonly checkStatuses: CheckStatuses
  readonly volumes: LazyVolumes
  readonly output: CallOutput
  /** The ids and names that a function's output is stored under; undefined if it is deleted. */
  logSourceOf(fnId: string): LogSource | undefined
  readonly syslog: SyslogSender
  readonly instanceWatch: InstanceWatch
  readonly cores: Cores
  readonly legacyCounts: LegacyCounts
  readonly tryStart: TryStart
  /** Registers the functions that exist at the start. Later changes are followed automatically. */
  loadFunctions(): void
}

export async function openExec(deps: ExecNodeDeps): Promise<ExecNode> {
  const { config, log, cluster, ids, metrics, volumes, exceptions } = deps
  const { store, secrets, replicator } = cluster
  const { dataDir, limits } = config
  const newId = () => ids.next()
  await using opening = new AsyncDisposableStack()
  const disk = { ...config.logs.disk, dir: join(dataDir, 'logs'), logger: log }
  const output = new CallOutput({ limits, clock: systemClock, logger: log, disk, exceptions })
  // Opened before the drivers, so that they close after the last instance has exited.
  opening.use(output.store)
  const syslog = opening.use(new SyslogSender({ logger: log }))
  const probe = new FunctionProbe(dataDir)
  const savedDatabases = opening.use(await openSavedDatabases(deps))
  const driver = opening.use(
    await ProcessDriver.open({
      dataDir,
      config: config.exec,
      nodeId: () => store.identity.nodeId,
      requestHeadBytesMax: limits.requestHeaderBytesMax,
      version,
      bundles: probe.addTo(replicator),
      output,
      onNodeUnusable: detail =>
        log.warn({ detail }, "the host's Node does not run in the sandbox; install one below /usr"),
      onOverlayRefused: detail =>
        log.info(
          { detail },
          'the host allows no overlay; web services run in copies of their files',
        ),
      onNotIsolated: ({ reason, hint }) =>
        log.warn({ detail: reason }, `functions run as root without isolation; ${hint}`),
      onNotDelegated: detail =>
        log.warn(
          { detail },
          'memory limits are polled and apps have no CPU weights; add Delegate=yes to the unit',
        ),
      onPathLeftOut: detail => log.warn({ detail }, 'a path of FND_SHARED_PATHS is not shared'),
      onSparesGivenUp: detail =>
        log.warn({ detail }, 'spare runtimes cannot start; cold starts will take longer'),
    }),
  )
  savedDatabases.connect(driver.records)
  const specs = new Specs(cluster, config.docker.pauseAfterMs)
  const resumeLog: ResumeLog = async (label, instanceId, kept) => {
    const { fnId, process } = label
    const route = store.routes.fnById(fnId)
    const spec = route && specs.of(route)
    if (spec !== undefined) {
      // The container may run another version than the one that serves now.
      const own = store.versions.byId(label.routeId)
      const candidates = own ? [own, withoutRollout(own)].map(one => specs.of(one)) : []
      const version = candidates.find(one => one.lastingKey === label.version)?.version
      output.open(instanceId, { ...spec, process, version }, syslog.copyFor(spec, instanceId))
      await storeMissedOutput(output, { fnId, instanceId }, kept, performance.timeOrigin)
    }
    return { [Symbol.dispose]: () => output.close(instanceId) }
  }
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
      resumeLog,
      stopTimeoutMsOf(fnId) {
        const route = store.routes.fnById(fnId)
        return route && stopTimeoutMsOf(fnSettings(route.fn.annotations))
      },
      keepPolicy: keepPolicyOf(cluster, specs, volumes),
      serverSettings: containerSettingsOf(config),
      records: driver.records,
      checkSyslog: url => syslog.check(url),
      newId,
      clock: systemClock,
      isNodeRunning: () => !deps.lifecycle().isStopping,
      files: replicator,
      credentials: appId => credentialsOf(appId, store, secrets),
      log,
    }),
  )
  const checkStatuses: CheckStatuses = new CheckStatuses(cluster, () => exec)
  const steps = startStepsOf({
    bundles: replicator,
    memory: () => runner.memory,
    order: () => order,
    mountVolume: (spec, mayWait) => volumes.mount(spec, mayWait),
    checkNode({ appId, fnId }) {
      store.quarantine.throwIfDamaged(appId, fnId)
      cluster.safeMode.throwIfOn()
    },
    ownUrlFor: async ({ image }) =>
      (await deps.ownUrls)?.[driver.takes(image) ? 'process' : 'container'],
    siteOf: (spec, hosts) => siteOf(spec, store, config, hosts),
    formerVersionOf: (spec, isCompared) => checkStatuses.formerVersionOf(spec, isCompared),
    decryptSecrets: spec => envWithSecrets(spec, secrets),
    connectRedis: spec => deps.redis.connect(spec),
    connectPorts: spec => deps.ports.connect(spec),
    connectNetwork: spec => deps.networks().connect(spec),
    logs: startLogsOf(output, syslog),
  })
  const starter = new Starter([driver, docker.driver], steps)

  const staysRunning = (spec: FnSpec, purpose: Purpose): boolean => {
    const outlivesFnd = policyOf(spec, purpose).outlivesFnd && !driver.takes(spec.image)
    const route = store.routes.fnById(spec.fnId)
    if (!deps.lifecycle().isUpgrading || !outlivesFnd || route === undefined) return false
    return (
      store.state.nodes().length === 1 ||
      !movesWhenNodeIsAway(route, purpose === 'worker', store.routes.fnsOfApp(route.app.id))
    )
  }

  const cpus = availableCores()
  const counter = new CallCounter(spec => metrics.fn(spec))
  const legacyCounts = makeLegacyCounts(config, counter)
  const instanceWatch = new InstanceWatch(output, log)
  const cores = new Cores()
  const hostMemory = openHostMemory()
  const capMb = Math.floor((config.exec.memoryBytesMax || Number.POSITIVE_INFINITY) / 2 ** 20)
  const keptTrials = new KeptTrials()
  const predecessors = new Predecessors(cluster, () => exec)
  const runner: Runner = new Runner({
    keptTrials,
    hostMemory,
    fitBuffers: openBuffers(limits.bufferBytes, hostMemory, store.routes, log),
    clock: systemClock,
    ids,
    starter,
    order: () => order,
    waitForPredecessors: (spec, signal) => predecessors.waitFor(spec, signal),
    lastPassOfServiceMs: sharePassedChecks(cluster, () => runner.pool),
    finishRequests: (...stop) => deps.ports.finishRequests(...stop),
    staysRunning: spec => staysRunning(spec, 'instance'),
    pool: {
      memoryMbMax: Math.min(hostMemory.usableMb, capMb),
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
    onEndedForMemory: ({ appName, fnName, fnId }, type, reason) =>
      log.warn(
        { app: appName, fn: fnName, fn_id: fnId, type, reason },
        'ended a process because the node is out of memory',
      ),
    volumeRefusalOf: volume => volumes.callRefusalOf(volume),
    sites: new SiteCalls(siteDepsOf(cluster), systemClock),
  })
  const { memory } = runner
  cluster.problems.add(() => memory.warnings())
  // A node that cannot run both versions of a rollout changes over before the switch.
  const here = (route: FnRoute) =>
    hasReplacedOn(route, store.identity.nodeId) ? withoutRollout(route) : route
  const invocations = new Invocations({
    runner,
    pool: runner.pool,
    specOf(route) {
      const spec = specs.of(here(route))
      // Another key retires the instances of a function that stops, or of a volume that closes.
      if (isStopped(route.fn)) {
        return { ...spec, key: `${spec.key}-stopped`, instancesMin: 0, isStopped: true }
      }
      if (isFinished(route.fn))
        return { ...spec, key: `${spec.key}-finished`, isStopped: true, isFinished: true }
      return volumes.admits(spec) ? spec : { ...spec, key: `${spec.key}-closed`, instancesMin: 0 }
    },
    code: {
      isLocal: route => specs.isLocal(here(route)),
      fetch: route => specs.fetch(here(route)),
      heldMax: limits.waitingMax,
      waitMs: limits.waitMs,
    },
  })

  const updateRoute = (fnId: string, route: FnRoute | undefined) => {
    // The quota of its app may have changed, which the pool notices at a tick.
    runner.sweeper.wake()
    const hash = route && bundleHashOf(route)
    for (const one of hash ? [hash] : bundlesInSettings(route?.fn ?? {})) replicator.prefetch(one)
    invocations.routeChanged(fnId, route)
    const isTried = route && keptTrials.hasFunction(fnId)
    if (isTried && keptTrials.has(invocations.specOf(route).key)) invocations.prewarm(route, 1)
  }
  store.bundles.damaged.onChange((hash, { canRun }) => {
    if (!canRun) invocations.codeChanged(route => bundleHashOf(here(route)) === hash)
  })
  store.bundles.onStored(() => invocations.codeArrived())
  store.routes.onChange(({ fnId, before, after }) => {
    updateRoute(fnId, after)
    docker.driver.removeUnwanted()
    if (after === undefined && before !== undefined) {
      metrics.forgetFn(fnId)
      counter.forget(fnId)
      docker.driver.listening.forget(fnId)
    }
  })
  store.versions.onChange((id, after, hasCanaryEnded) => {
    invocations.routeChanged(id, after)
    if (hasCanaryEnded) invocations.stopInstancesOf(id)
  })

  const listStarts: ListStarts = shareStarts(cluster, () => exec)
  const order: ServiceOrder = opening.use(
    new ServiceOrder({
      cluster,
      exec: () => exec,
      listStarts,
      balancer: deps.balancer,
      isStopping: () => deps.lifecycle().isStopping,
      variablesOf: spec => envWithSecrets(spec, secrets),
    }),
  )
  const resources = opening.move()
  const exec: ExecNode = {
    order,
    listStarts,
    checkStatuses,
    starter,
    newId,
    staysRunning,
    volumes,
    driver,
    docker,
    runner,
    invocations,
    specs,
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
    async tryStart(app, fn, hosts, siblings = [], isCompared = false) {
      const spec = specs.of({ app, fn })
      const postponed = postponeTrial(spec)
      if (postponed !== undefined) return postponed
      if (spec.isService && stopsFirst(fn) && store.routes.fnById(fn.id) !== undefined)
        return {
          servesHttp: true,
          skipped: 'with stop-first, it must not run beside its old version',
        }
      // A running instance of the same image and settings shows all that a trial would.
      const isPinnedFunction = !spec.isService && !!spec.digest && !driver.takes(spec.image)
      if (isPinnedFunction && runner.pool.holdingOf(spec.key).ready > 0)
        return { servesHttp: false }
      const trialDeps = { starter, newId, memory, kept: keptTrials }
      const start = (mount?: VolumeMount) => tryStart({ spec, hosts, mount, isCompared }, trialDeps)
      using _app = deps.networks().hostAccess.plan(app)
      using _names = deps.networks().planNames(app.id, siblings)
      return await (spec.volume ? volumes.tryOnCopy(spec, start) : start()).catch(error => {
        throw error instanceof FndError ? asStartErrorOf(spec, error) : error
      })
    },
    loadFunctions() {
      store.routes.replay(({ fnId, after }) => updateRoute(fnId, after))
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
  return exec
}

function siteDepsOf({ store, replicator }: ClusterNode): SiteDeps {
  return {
    layout: store.bundles.trees.layout,
    repair: hash => replicator.ensureWhole(hash),
    isSite: async hash =>
      (replicator.get(hash) ?? (await replicator.ensure(hash))).manifest.kind === 'static',
    versionsOf({ id }) {
      const route = store.routes.fnById(id)
      return route === undefined ? [] : store.state.versions(route.fn)
    },
    nowMs: () => systemClock.nowMs(),
  }
}

function makeLegacyCounts(config: Config, next: CallObserver): LegacyCounts {
  const format = config.log.format === 'json' ? 'json' : 'logfmt'
  const lines = config.legacy.hasMetricLines
    ? new MetricLines(format, text => void process.stderr.write(text))
    : undefined
  return new LegacyCounts(next, new Throughput(), lines)
}
