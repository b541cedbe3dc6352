/**
 * Tells the state of each service in the cluster. Nothing is stored or polled: the node that is
 * asked reads the goals from its rows, gathers a report from every node, and passes both to the
 * pure `stateOf`. So it works without a leader, and costs nothing while nobody asks.
 */
import type { GatherResult } from '../cluster/link/peer-method.ts'
import type { InstanceEvent } from '../exec/observers.ts'
import { finishedMsOf } from '../model/services/finished.ts'
import { primaryCheckOf, replicaGroupOf } from '../model/services/replica-groups.ts'
import { worstFirst } from '../model/services/state.ts'
import { stoppedMsOf } from '../model/services/stopped.ts'
import type { LazyPorts } from '../ports/lazy-ports.ts'
import type { Processes } from '../processes/open.ts'
import type { CheckStatuses } from '../rollout/check-statuses.ts'
import { hasServiceState, isKeptWarm } from '../rollout/kept.ts'
import type { FnRoute } from '../store/state/state.ts'
import type { LazyVolumes } from '../volumes/lazy-volumes.ts'
import type { WireService } from '../wire/services.ts'
import { FirstFailures } from './first-failures.ts'
import { type LocalDeps, LocalServices } from './local.ts'
import { type NodeReport, reportMethod } from './report.ts'
import { StartResults } from './start-results.ts'
import { type Facts, type Goal, runningOf, stateOf, type VolumeOutage } from './state.ts'
import { type ReadUsage, shareUsage } from './usage.ts'

export interface ServiceStatesDeps extends LocalDeps {
  readonly processes: Pick<Processes, 'countsOf' | 'report'>
  readonly checks: Pick<CheckStatuses, 'send'>
  readonly ports: Pick<LazyPorts, 'isPrimary'>
  readonly volumes: Pick<LazyVolumes, 'homeOf' | 'failureOf' | 'homeSilentMs'>
}

interface ListOptions {
  readonly appId?: string | undefined
  /** Adds the status with which each running web service responds to its check now. */
  readonly sendsChecks?: boolean
}

type Reports = GatherResult<NodeReport>
type Membership = Pick<WireService, 'replica_group' | 'is_primary'>

export class ServiceStates {
  readonly local: LocalServices
  readonly starts: StartResults
  readonly firstFailures: FirstFailures
  readonly readUsage: ReadUsage
  readonly #deps: ServiceStatesDeps
  readonly #gather: (request: { index: number; fnIds: readonly string[] }) => Promise<Reports>
  /** The last result for each function. It dates a state whose start no node has recorded. */
  readonly #last = new Map<string, readonly WireService[]>()

  constructor(deps: ServiceStatesDeps) {
    const { cluster, processes } = deps
    this.#deps = deps
    this.local = new LocalServices(deps)
    this.starts = new StartResults(cluster, deps.exec)
    this.firstFailures = new FirstFailures(cluster)
    this.readUsage = shareUsage(cluster, () => deps.exec.runner.memory.meters())
    this.#gather = reportMethod.share(cluster, async ({ index, fnIds }) => {
      // A node that lags would describe the version from before a change.
      await cluster.readBarrier.atLeast(index)
      const workers = processes.report()
      const routes = this.#routesOf([...fnIds, ...this.local.unstartedIds()])
      return { ...workers, services: routes.map(one => this.local.report(one)) }
    })
    cluster.store.routes.onChange(({ fnId, after }) => after ?? this.#last.delete(fnId))
  }

  record(event: InstanceEvent): void {
    this.local.record(event)
    this.starts.record(event)
    this.firstFailures.record(event)
  }

  /** The worst comes first. */
  async list(fnIds?: readonly string[], options: ListOptions = {}): Promise<WireService[]> {
    const { appId, sendsChecks } = options
    const { routes } = this.#deps.cluster.store
    const named = fnIds === undefined ? [...routes.all()] : this.#routesOf(fnIds)
    const all = named.filter(({ app }) => appId === undefined || app.id === appId)
    if (!sendsChecks) return this.#listStates(all)
    // The checks come first, so that the states show a crash that one of them has caused.
    const checks = new Map(await Promise.all(all.map(route => this.#sendCheck(route))))
    return (await this.#listStates(all)).map(one =>
      one.type === 'web' ? { ...one, check: checks.get(one.fn_id) } : one,
    )
  }

  async #sendCheck(route: FnRoute): Promise<[fnId: string, WireService['check']]> {
    const { exec, checks } = this.#deps
    const { fnId, isService, service } = exec.specs.of(route)
    const status = isService ? await checks.send(fnId) : undefined
    return [fnId, status === undefined ? undefined : { path: service?.healthPath ?? '/', status }]
  }

  async #listStates(all: readonly FnRoute[]): Promise<WireService[]> {
    const { readBarrier } = this.#deps.cluster
    const known = new Set(all.filter(route => hasServiceState(route, this.#deps.exec.specs)))
    if (known.size === 0 && all.every(({ fn }) => fn.image.startsWith('bundle:'))) return []
    const gather = (routes: readonly FnRoute[]): Promise<Reports> =>
      this.#gather({ index: readBarrier.appliedIndex, fnIds: routes.map(({ fn }) => fn.id) })
    const [first, memberships] = await Promise.all([gather([...known]), this.#checkMembers(all)])
    // Only the node that tried an image knows that it did not start, so it reports that unasked.
    const reported = new Set(
      first.responses.flatMap(({ value }) => value.services.map(one => one.fnId)),
    )
    const routes = all.filter(route => known.has(route) || reported.has(route.fn.id))
    const reports = routes.length > known.size ? await gather(routes) : first
    const services = routes.flatMap(route => {
      const own = this.#goalsOf(route).map(goal => ({
        ...this.#describe(route, goal, reports),
        ...(goal.type === 'web' && memberships.get(route)),
      }))
      this.#last.set(route.fn.id, own)
      return own
    })
    return worstFirst(services.sort((a, b) => a.function.localeCompare(b.function)))
  }

  async #checkMembers(routes: readonly FnRoute[]): Promise<Map<FnRoute, Membership>> {
    const members = routes.filter(({ fn }) => replicaGroupOf(fn.annotations) !== undefined)
    const entries = members.map(async (route): Promise<[FnRoute, Membership]> => {
      const { id, annotations } = route.fn
      const isPrimary = primaryCheckOf(annotations) && (await this.#deps.ports.isPrimary(id))
      return [route, { replica_group: replicaGroupOf(annotations), is_primary: isPrimary }]
    })
    return new Map(await Promise.all(entries))
  }

  #routesOf(fnIds: readonly string[]): FnRoute[] {
    return [...new Set(fnIds)].flatMap(id => this.#deps.cluster.store.routes.fnById(id) ?? [])
  }

  #goalsOf(route: FnRoute): Goal[] {
    const { cluster, exec, processes } = this.#deps
    const { app, fn } = route
    const path = `${app.name}/${fn.name}`
    const [stoppedAgeMs, finishedAgeMs] = [stoppedMsOf(fn), finishedMsOf(fn)].map(atMs =>
      atMs === undefined ? undefined : cluster.clock.nowMs() - atMs,
    )
    const counts = [...processes.countsOf(fn.id)]
    const webCount = exec.specs.spreadCountOf(route) ?? (isKeptWarm(fn) ? 1 : 0)
    if (exec.specs.takesRequests(route)) counts.unshift(['web', webCount])
    return counts.map(([type, count]) => ({ path, type, count, stoppedAgeMs, finishedAgeMs }))
  }

  #factsOf(route: FnRoute, type: string, { responses, missing }: Reports): Facts {
    const { cluster, volumes } = this.#deps
    const home = volumes.homeOf(route)
    const mayRunOn = (node: number) => home === undefined || node === home
    const isOwn = ({ fnId, name }: { fnId: string; name: string }) =>
      fnId === route.fn.id && name.startsWith(`${type}.`)
    const nodes = responses
      .filter(({ node }) => mayRunOn(node))
      .flatMap(({ value }) => value.services.find(({ fnId }) => fnId === route.fn.id) ?? [])
    const isIncomplete = cluster.peers
      .states()
      .some(({ id, isConnected }) => isConnected && missing.includes(id) && mayRunOn(id))
    return {
      nodes,
      processes: responses.flatMap(({ value }) => value.processes.filter(isOwn)),
      unplaced: responses.flatMap(({ value }) => value.unplaced.filter(isOwn)),
      volume: home === undefined ? undefined : this.#outageOf(route, nodes, isIncomplete),
      isIncomplete,
    }
  }

  #outageOf(
    route: FnRoute,
    [home]: Facts['nodes'],
    isConnected: boolean,
  ): VolumeOutage | undefined {
    const { volumes } = this.#deps
    if (home !== undefined) {
      // Only a service that is always on was stopped for the sake of its volume.
      const { upMs, endedAgeMs } = home.instances
      const ageMs = isKeptWarm(route.fn) && upMs.length === 0 ? endedAgeMs : undefined
      return home.volume && { ...home.volume, ageMs }
    }
    const ageMs = volumes.homeSilentMs(route)
    const failure = volumes.failureOf(route)
    if (failure !== undefined) return { isBusy: false, reason: failure.message, ageMs }
    if (isConnected) return undefined
    return { isBusy: true, reason: "it waits for its volume's node", ageMs }
  }

  #describe(route: FnRoute, goal: Goal, reports: Reports): WireService {
    const facts = this.#factsOf(route, goal.type, reports)
    const { state, reason, hint, ageMs, isUnproven, exitsAtOnce = false } = stateOf(goal, facts)
    const last = this.#last.get(route.fn.id)?.find(({ type }) => type === goal.type)
    const sinceMs = this.#deps.cluster.clock.nowMs() - (ageMs ?? 0)
    const keepsDate = ageMs === undefined && last?.state === state
    return {
      app_id: route.app.id,
      fn_id: route.fn.id,
      function: goal.path,
      type: goal.type,
      state,
      reason,
      hint,
      since: keepsDate ? last.since : new Date(sinceMs).toISOString(),
      wanted: goal.count,
      running: runningOf(goal, facts),
      is_service: this.#deps.exec.specs.isService(route),
      is_settled: state !== 'starting' && state !== 'stopping' && !isUnproven,
      exits_at_once: exitsAtOnce,
    }
  }
}
