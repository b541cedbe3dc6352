/**
 * Decides about the containers that have outlived the previous process of this node. Those of
 * unchanged services get an instance or a worker that adopts them, and the others are stopped.
 */
import { ignoreOperational } from '../base/errors.ts'
import { contain, every } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { SingleFlight } from '../base/serial.ts'
import { isOperational } from '../exec/docker/daemon/failures.ts'
import type { ServiceLabel } from '../exec/docker/survivors/label.ts'
import type { Survivor } from '../exec/docker/survivors/survivor.ts'
import type { Balancer } from '../lb/balancer.ts'
import { runsInstances } from '../lb/keeper.ts'
import { workersRouteOf } from '../model/deploys/rollout.ts'
import { hasPrivatePorts } from '../model/network/private-ports.ts'
import { isFinished } from '../model/services/finished.ts'
import { workerNamesOf } from '../model/services/process-types.ts'
import { movesWhenNodeIsAway } from '../model/services/stateful.ts'
import { isStopped } from '../model/services/stopped.ts'
import type { Processes } from '../processes/open.ts'
import type { FnRoute } from '../store/state/state.ts'
import { leaseMs } from '../volumes/decide.ts'
import type { ClusterNode } from './cluster/cluster.ts'
import type { ExecNode } from './exec.ts'

export interface SurvivorsDeps {
  readonly log: Logger
  readonly cluster: ClusterNode
  readonly exec: ExecNode
  readonly balancer: Balancer
  readonly processes: Processes
  /** Resolves when the node has caught up, or has found that it reaches no majority. */
  readonly current: Promise<void>
}

const roundMs = 100
/** How long a container waits for a majority, its volume, its image and memory. */
const waitMsMax = 60_000
/** The memory of a container is first measured a moment after its adoption. */
const measuredAfterMs = 5000

export class SurvivorAdoption implements Disposable {
  readonly #deps: SurvivorsDeps
  /** How many instances have survived, by their version. */
  readonly #counts = new Map<string, number>()
  /** The timer and the admissions. */
  readonly #resources = new DisposableStack()
  readonly #reads = new SingleFlight(() =>
    this.#deps.cluster.readBarrier.linearize().catch(ignoreOperational),
  )
  #lastWaitingMs = 0
  #isCurrent = false

  constructor(deps: SurvivorsDeps) {
    this.#deps = deps
  }

  /** Call it after the pool has got the functions. */
  start(): void {
    const { cluster, exec, current } = this.#deps
    const { survivors } = exec.docker.driver
    contain({ operation: 'adopting containers' }, async () => {
      await survivors.found
      const labels = survivors.list().flatMap(({ label }) => label ?? [])
      if (this.#resources.disposed || labels.length === 0) return
      for (const [fnId, own] of Map.groupBy(labels, label => label.fnId)) {
        const instances = own.filter(({ process }) => process === 'web')
        for (const { version } of instances)
          this.#counts.set(version, (this.#counts.get(version) ?? 0) + 1)
        this.#resources.use(exec.runner.memory.admitSurvivors(fnId, instances.length))
      }
      const foundMs = cluster.clock.monotonicMs()
      const round = () => this.#round(cluster.clock.monotonicMs() - foundMs)
      this.#resources.use(every(cluster.clock, 'adopting containers', roundMs, round))
      // `NodeLifecycle` reports a failure to catch up.
      this.#isCurrent = await current.then(
        () => true,
        () => false,
      )
    })
  }

  /** For a node that has drained. Only an upgrade leaves containers running. */
  async end(isUpgrade: boolean): Promise<void> {
    const { driver } = this.#deps.exec.docker
    const { survivors } = driver
    this[Symbol.dispose]()
    if (isUpgrade) return driver.leaveRunning()
    await survivors.find().catch(cause => {
      // Without a daemon, there is nothing to stop.
      if (!isOperational(cause)) throw cause
    })
    await Promise.all(survivors.list().map(one => this.#stop(one, 'fnd is stopping')))
  }

  [Symbol.dispose](): void {
    this.#resources.dispose()
  }

  #round(waitedMs: number): void {
    const { cluster, exec } = this.#deps
    const waiting = exec.docker.driver.survivors.list().filter(one => !one.isStopping)
    if (waiting.length > 0) this.#lastWaitingMs = waitedMs
    else if (waitedMs - this.#lastWaitingMs > measuredAfterMs) this.#resources.dispose()
    const hasHeardMajority = Number.isFinite(cluster.readBarrier.confirmedMs)
    for (const survivor of waiting) {
      const { label } = survivor
      if (label === undefined) continue
      const route = cluster.store.versions.byId(label.routeId)
      const reason =
        (this.#isCurrent ? this.#whyUnwanted(label, route) : undefined) ??
        this.#whyOverdue(label, route, waitedMs)
      if (reason !== undefined) void this.#stop(survivor, reason)
      else if (!hasHeardMajority && this.#mayMove(label, route)) void this.#reads.run()
      else if (route && this.#isCurrent && !cluster.safeMode.isOn) this.#adopt(label, route)
    }
  }

  #whyUnwanted(label: ServiceLabel, route: FnRoute | undefined): string | undefined {
    const { cluster, exec, balancer, processes } = this.#deps
    if (route === undefined || isStopped(route.fn)) return 'its service was stopped or removed'
    const isWorker = label.process !== 'web'
    if (!isWorker && isFinished(route.fn)) return 'its service has finished'
    const spec = isWorker ? exec.specs.of(workersRouteOf(route)) : exec.invocations.specOf(route)
    if (spec.lastingKey !== label.version) return 'its service has changed'
    if (isWorker && !workerNamesOf(processes.countsOf(label.fnId)).includes(label.process))
      return 'its service was scaled down'
    const home = exec.volumes.homeOf(route)
    if (home !== undefined)
      return home === 0 || home === cluster.nodeId ? undefined : 'its volume has moved'
    const isReplaced =
      !isWorker &&
      !spec.isSpread &&
      hasPrivatePorts(route.fn) &&
      balancer.explain(route).seen.some(one => !one.isLocal && runsInstances(one))
    return isReplaced ? 'another node has taken over its service' : undefined
  }

  /** A node that is cut off does not learn that another one has taken over. */
  #mayMove(label: ServiceLabel, route: FnRoute | undefined): boolean {
    return (
      route !== undefined &&
      this.#deps.cluster.store.state.nodes().length > 1 &&
      movesWhenNodeIsAway(
        route,
        label.process !== 'web',
        this.#deps.cluster.store.routes.fnsOfApp(route.app.id),
      )
    )
  }

  #whyOverdue(label: ServiceLabel, route: FnRoute | undefined, waitedMs: number) {
    const { engine } = this.#deps.exec.docker
    const limitMs = this.#mayMove(label, route) ? leaseMs : engine.deadlineMsOf(waitMsMax)
    return waitedMs < limitMs ? undefined : `it was not adopted within ${limitMs / 1000} s`
  }

  #adopt({ fnId, process, version }: ServiceLabel, route: FnRoute): void {
    const { exec, processes } = this.#deps
    const spec = exec.invocations.specOf(route)
    if (!exec.volumes.admits(spec)) return
    if (process !== 'web') processes.startHere({ fnId, name: process })
    else exec.invocations.prewarm(route, (this.#counts.get(version) ?? 1) * spec.concurrency)
  }

  #stop(survivor: Survivor, reason: string): Promise<void> {
    const { cluster, log } = this.#deps
    const route = cluster.store.routes.fnById(survivor.label?.fnId ?? '')
    const about = { app: route?.app.name, fn: route?.fn.name, process: survivor.label?.process }
    if (!survivor.isStopping)
      log.info({ ...about, reason }, 'stopping a container of an earlier run')
    return survivor.stop()
  }
}
