/** This node's part in the states of services: it watches its instances, and reports on them. */
import type { FndError } from '../base/errors.ts'
import { contain, unitOfRoute } from '../base/faults.ts'
import { pollUntil } from '../base/time/wait.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { InstanceEvent } from '../exec/observers.ts'
import type { ExecParts } from '../exec/parts.ts'
import { RecentTrials } from '../model/deploys/recent-trials.ts'
import { withoutRollout } from '../model/deploys/rollout.ts'
import { quotaMbOf } from '../model/memory-quota.ts'
import { hasPrivatePorts } from '../model/network/private-ports.ts'
import type { App, Fn } from '../model/objects.ts'
import { isFinished } from '../model/services/finished.ts'
import { isStopped } from '../model/services/stopped.ts'
import { quietStartMs } from '../model/services/waiting-start.ts'
import { isKeptWarm } from '../rollout/kept.ts'
import type { RouteChange } from '../store/state/routing/routes.ts'
import type { FnRoute } from '../store/state/state.ts'
import { storeFinish } from './finishes.ts'
import { FirstStarts } from './first-starts.ts'
import { InstanceHistory } from './instance-history.ts'
import { drainObstacle, type ServiceReport, safeModeObstacle, unfitObstacle } from './report.ts'

export interface LocalDeps {
  readonly cluster: ClusterParts & { readonly safeMode: { readonly isOn: boolean } }
  readonly exec: ExecParts
  /** The node that would get the next call. */
  readonly nextNodeOf: (route: FnRoute) => number | undefined
  /** Whether this node lacks the Node or the daemon for it, while another one has that. */
  readonly isUnfit: (route: FnRoute) => boolean
  readonly isDraining: () => boolean
}

const wakeOptions = { pollMs: 50, timeoutMs: 30_000 }

export class LocalServices {
  readonly #deps: LocalDeps
  readonly #histories = new Map<string, InstanceHistory>()
  /** Sleeping services that get an instance as soon as their code and volume are here. */
  readonly #waking = new Set<string>()
  readonly #failedTrials = new RecentTrials<FndError>()
  /** By function id: the key of the spec that was deployed although its trial start had failed. */
  readonly #unstartedKeys = new Map<string, string>()
  readonly #firstStarts: FirstStarts

  constructor(deps: LocalDeps) {
    this.#deps = deps
    this.#firstStarts = new FirstStarts(deps.cluster, route => this.#isUp(route))
    deps.cluster.store.routes.onChange(change => this.#onChange(change))
  }

  record(event: InstanceEvent): void {
    const { store, clock } = this.#deps.cluster
    const { fnId } = event.spec
    if (store.routes.fnById(fnId) === undefined) return
    const history = this.#histories.getOrInsertComputed(fnId, () => new InstanceHistory())
    history.record(event, clock.monotonicMs())
    if (event.kind === 'finished' && event.isLast)
      contain({ operation: 'recording a finish' }, () => storeFinish(this.#deps, event.spec))
    if (event.kind !== 'ready') return
    this.#unstartedKeys.delete(fnId)
    this.#firstStarts.check(fnId)
  }

  /** For an image that started in no mode, and is about to be deployed as a function. */
  recordFailedTrial(app: App, fn: Fn, error: FndError): void {
    this.#failedTrials.add({ app: app.name, name: fn.name, image: fn.image }, error)
    // A deploy that repeats the stored function changes no route.
    const route = this.#deps.cluster.store.routes.fnById(fn.id)
    const { specs } = this.#deps.exec
    if (route && specs.of(route).key === specs.of({ app, fn }).key) this.#applyFailedTrial(route)
  }

  /**
   * The functions that were deployed after a failed trial here, and have not started or changed
   * since.
   */
  unstartedIds(): string[] {
    const { cluster, exec } = this.#deps
    return [...this.#unstartedKeys].flatMap(([fnId, key]) => {
      const route = cluster.store.routes.fnById(fnId)
      return route !== undefined && exec.invocations.specOf(route).key === key ? fnId : []
    })
  }

  #applyFailedTrial(route: FnRoute): void {
    const { cluster, exec } = this.#deps
    const { app, fn, rollout } = route
    // A rollout starts the new version itself, and a service has been tried again.
    if (rollout !== undefined || exec.specs.isService(route)) return
    const error = this.#failedTrials.take({ app: app.name, name: fn.name, image: fn.image })
    if (error === undefined) return
    const { key } = exec.specs.of(route)
    const history = this.#histories.getOrInsertComputed(fn.id, () => new InstanceHistory())
    history.recordFailedTrial(key, error, cluster.clock.monotonicMs())
    this.#unstartedKeys.set(fn.id, key)
  }

  /** For a function that starts anew, because its volume has been restored, written or moved. */
  forgetFailures(fnId: string): void {
    this.#histories.get(fnId)?.forgetFailures()
  }

  /** A rollout may return to a version that has run here before. */
  #forgetBeforeRollout(route: FnRoute): void {
    const { specs } = this.#deps.exec
    const { key } = specs.of(route)
    const isReplaced = key !== specs.of(withoutRollout(route)).key
    this.#histories.get(route.fn.id)?.forgetFailures(isReplaced ? key : undefined)
  }

  restartsOf(fnId: string): ReturnType<InstanceHistory['restarts']> {
    const history = this.#histories.get(fnId) ?? new InstanceHistory()
    return history.restarts(this.#deps.cluster.clock.monotonicMs())
  }

  #isUp(route: FnRoute): boolean {
    const { cluster, exec, isDraining } = this.#deps
    const history = this.#histories.get(route.fn.id)
    if (history === undefined || isDraining()) return false
    const { key } = exec.invocations.specOf(route)
    return history.report(key, cluster.clock.monotonicMs()).upMs.length > 0
  }

  report(route: FnRoute): ServiceReport {
    const { cluster, exec } = this.#deps
    const fnId = route.fn.id
    const spec = exec.invocations.specOf(route)
    const history = this.#histories.get(fnId) ?? new InstanceHistory()
    const nowMs = cluster.clock.monotonicMs()
    const instances = history.report(spec.key, nowMs)
    const canaries = route.rollout || spec.volume ? [] : cluster.store.versions.canariesOf(fnId)
    return {
      fnId,
      instances: this.#waking.has(fnId) ? { ...instances, startingMs: 0 } : instances,
      canaries: canaries.map(one => ({
        version: one.id?.split('@')[1] ?? '',
        instances: history.report(exec.invocations.specOf(one).key, nowMs),
      })),
      unanswered: exec.runner.pool.unansweredRequestOf(spec.key),
      startWait: exec.starter
        .underWay()
        .find(one => one.spec.fnId === fnId && one.ageMs >= quietStartMs)?.reason,
      obstacle: this.#obstacleOf(route, spec),
      volume: this.#volumeOf(route, spec),
    }
  }

  #obstacleOf(route: FnRoute, spec: FnSpec): string | undefined {
    const { cluster, exec, isUnfit } = this.#deps
    if (cluster.safeMode.isOn) return safeModeObstacle
    if (isUnfit(route)) return unfitObstacle
    // A drained node still keeps a minimum of instances, and services with private ports.
    const needsKeeper =
      isKeptWarm(route.fn) && spec.instancesMin === 0 && !hasPrivatePorts(route.fn)
    // The node gives a service up a moment after the drain, and restarts it until then.
    const isNotKeptHere = needsKeeper && !exec.runner.pool.keepsOne(spec.key)
    if (isNotKeptHere && cluster.store.state.node(cluster.nodeId)?.state === 'draining')
      return drainObstacle
    if (!exec.specs.isLocal(route)) return undefined
    if (exec.runner.pool.holdingOf(spec.key).roomMb >= spec.memoryMb) return undefined
    const quota = Number.isFinite(quotaMbOf(route.app)) ? " within the app's memory quota" : ''
    return `no node has memory for an instance${quota}`
  }

  #volumeOf(route: FnRoute, { volume }: FnSpec): ServiceReport['volume'] {
    const { cluster, exec } = this.#deps
    if (volume === undefined || exec.volumes.homeOf(route) !== cluster.nodeId) return undefined
    const refusal = exec.volumes.refusalOf(volume)
    if (refusal === undefined) return undefined
    if (refusal.code !== 'volume-busy') return { isBusy: false, reason: refusal.message }
    return { isBusy: true, reason: 'a change, a job, a release command or a move holds its volume' }
  }

  /** A service that may sleep is started after a repair or `fnd start`, to show whether it runs. */
  #onChange({ fnId, before, after }: RouteChange): void {
    const { cluster, exec, nextNodeOf } = this.#deps
    const history = this.#histories.get(fnId)
    if (after === undefined) {
      this.#unstartedKeys.delete(fnId)
      return void this.#histories.delete(fnId)
    }
    this.#applyFailedTrial(after)
    if (isStopped(after.fn) || isFinished(after.fn)) return history?.forgetFailures()
    if (after.rollout && after.rollout.id !== before?.rollout?.id) this.#forgetBeforeRollout(after)
    if (history !== undefined) this.#firstStarts.check(fnId)
    const isDue = isStopped(before?.fn)
      ? nextNodeOf(after) === cluster.nodeId
      : history?.hasFailed && after.rollout === undefined
    if (isDue && exec.specs.isService(after) && !isKeptWarm(after.fn)) {
      contain(unitOfRoute('starting a service', after), () => this.#wake(fnId))
    }
  }

  async #wake(fnId: string): Promise<void> {
    const { cluster, exec, isDraining } = this.#deps
    const tryStart = (): boolean => {
      const route = cluster.store.routes.fnById(fnId)
      if (isDraining() || route === undefined || !exec.specs.needsInstances(route)) return true
      if (!exec.specs.isLocal(route) || !exec.volumes.admits(exec.specs.of(route))) return false
      exec.invocations.prewarm(route, 1)
      return true
    }
    this.#waking.add(fnId)
    try {
      await pollUntil(cluster.clock, tryStart, wakeOptions)
    } finally {
      this.#waking.delete(fnId)
    }
  }
}
