/** A node's part in rollouts: it starts the new instances beside the old ones, and reports. */

import { FndError } from '../base/errors.ts'
import { contain, unitOfRoute } from '../base/faults.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { ManagedPool } from '../exec/managed-pool.ts'
import type { VolumeAccess } from '../exec/parts.ts'
import { reusesContainerOf } from '../exec/policy.ts'
import type { Holding } from '../exec/pool/holding.ts'
import {
  hasReplacedOn,
  type Rollout,
  type RolloutStep,
  stopsFirst,
  withoutRollout,
} from '../model/deploys/rollout.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import type { FnRoute } from '../store/state/state.ts'
import { instancesWanted, type NodeReport, nodeStateOf } from './decide.ts'
import type { WorkerReport } from './workers.ts'

export interface StandbyDeps {
  readonly nodeId: number
  readonly pool: Pick<ManagedPool, 'define' | 'retire' | 'prewarm' | 'keep' | 'holdingOf' | 'stats'>
  /** The key of the version from before the change. */
  readonly oldKeyOf: (route: FnRoute) => string
  /** The spec that this node runs the route's calls on. Defines it in the pool. */
  readonly servingSpecOf: (route: FnRoute) => FnSpec
  /** Fetches the route's code. Undefined if it takes no requests. Rejects with `FndError`. */
  readonly loadSpec: (route: FnRoute) => Promise<FnSpec | undefined>
  /** The other versions of a function that have a share of its calls. */
  readonly canariesOf: (fnId: string) => readonly FnRoute[]
  /** Undefined if this node can run the spec. */
  readonly whyUnfit: (spec: FnSpec) => string | undefined
  /** Whether the old version listens on no port here, so that an overlap would help no client. */
  readonly isPortless?: (route: FnRoute) => boolean
  readonly isDraining: () => boolean
  /** Undefined if the new version has no workers to try. */
  readonly workersOf: (route: FnRoute) => readonly WorkerReport[] | undefined
  /** The call of a scheduled command that is running for the function. */
  readonly commandCallOf?: (fnId: string) => string | undefined
  readonly volumes?: Pick<VolumeAccess, 'homeOf' | 'refusalOf'>
}

export interface StandbyReport extends NodeReport {
  readonly fnId: string
  /** The id of the rollout. */
  readonly id: string
  /** What the instance that failed has printed. */
  readonly output?: string
  /** The ready instances of the new version, even while its volume takes no calls. */
  readonly readyCount?: number | undefined
}

type RolloutRoute = FnRoute & { readonly rollout: Rollout }

interface Standby {
  route: RolloutRoute
  report: StandbyReport
  /** The new version and its canaries; undefined until their code is here. */
  specs: readonly FnSpec[] | undefined
  /** The old version, whose last instance is protected from eviction. */
  oldKey: string
  /** Fixed once it is not 0, so that a changing load does not move the goal. */
  wanted: number
  error: FndError | undefined
}

export class Standbys {
  readonly #deps: StandbyDeps
  readonly #all = new Map<string, Standby>()

  constructor(deps: StandbyDeps) {
    this.#deps = deps
  }

  /** Follows the route table. Call it after the pool has learnt of the change. */
  update(fnId: string, route: FnRoute | undefined): void {
    const known = this.#all.get(fnId)
    const { rollout } = route ?? {}
    if (known !== undefined) {
      const isSame = route !== undefined && rollout?.id === known.route.rollout.id
      if (isSame) known.route = route as RolloutRoute
      if (isSame && rollout.failure === undefined) return
      this.#release(known, route)
      // A failed one is kept for its output.
      if (isSame) return
      this.#all.delete(fnId)
    }
    if (route !== undefined && rollout !== undefined && rollout.failure === undefined) {
      void this.#begin(route as RolloutRoute)
    }
  }

  onStartFailed({ fnId, key }: FnSpec, error: FndError): void {
    // The node now knows its size, and it may fit in place of the old version.
    if (error.failure?.cause === 'node-memory') return
    const standby = this.#all.get(fnId)
    if (standby?.specs?.some(spec => spec.key === key)) standby.error ??= error
  }

  /** Starts what is missing, and returns the state of every rollout. */
  advance(): StandbyReport[] {
    let awaitsOthers = false
    // All nodes use one order, so that no two rollouts wait for each other's memory.
    const inOrder = [...this.#all].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, one]) => one)
    for (const standby of inOrder) {
      const { route, report } = standby
      if (route.rollout.failure !== undefined) continue
      contain(unitOfRoute('rollout', route), () => {
        const home = this.#deps.volumes?.homeOf(route)
        const workers = this.#deps.workersOf(route)
        const hasOnlyWorkers = workers !== undefined && standby.specs?.length === 0
        const [spec] = standby.specs ?? []
        const readyCount = spec && this.#deps.pool.holdingOf(spec.key).ready
        standby.report = {
          ...report,
          home,
          readyCount,
          workers,
          hasOnlyWorkers,
          commandCall: undefined,
        }
        standby.report = { ...standby.report, ...this.#advance(standby, awaitsOthers) }
      })
      awaitsOthers ||= this.#holdsMemory(standby)
    }
    const expectsRoom = awaitsOthers || this.#deps.pool.stats().fns.some(one => one.isRetired)
    return inOrder.map(({ report, route }) => ({
      ...report,
      expectsRoom: expectsRoom && !hasVolume(route),
    }))
  }

  #holdsMemory({ specs = [], oldKey }: Standby): boolean {
    return specs.some(({ key }) => key !== oldKey && this.#deps.pool.holdingOf(key).keptMb > 0)
  }

  /** Whether a function has given up its instances here, and needs their memory for new ones. */
  #isReplacing(): boolean {
    return [...this.#all.values()].some(
      one =>
        one.route.rollout.steps[this.#deps.nodeId] === 'replace' &&
        one.report.state !== 'unable' &&
        !this.#holdsMemory(one),
    )
  }

  async #begin(route: RolloutRoute): Promise<void> {
    const { nodeId: node, oldKeyOf, loadSpec, canariesOf } = this.#deps
    const fnId = route.fn.id
    const standby: Standby = {
      route,
      report: { fnId, id: route.rollout.id, node, state: 'starting', old: 'idle' },
      specs: undefined,
      oldKey: oldKeyOf(route),
      wanted: 0,
      error: undefined,
    }
    this.#all.set(fnId, standby)
    try {
      const [spec, ...canaries] = await Promise.all(
        [withoutRollout(route), ...(hasVolume(route) ? [] : canariesOf(fnId))].map(loadSpec),
      )
      standby.specs = spec === undefined ? [] : [spec, ...canaries.flatMap(one => one ?? [])]
    } catch (error) {
      if (!(error instanceof FndError)) throw error
      standby.error = error
    }
  }

  #advance(standby: Standby, awaitsOthers: boolean): Partial<StandbyReport> {
    const { pool, nodeId, whyUnfit, isDraining, volumes } = this.#deps
    const { specs, oldKey, route, error } = standby
    const { home, hasOnlyWorkers } = standby.report
    if (home === 0) return { state: 'starting' }
    if (home === undefined ? isDraining() : home !== nodeId) return { state: 'unable', old: 'idle' }
    const step = route.rollout.steps[nodeId]
    if (pool.holdingOf(oldKey).ready > 0) pool.keep(oldKey, { floor: 1 })
    const before = pool.holdingOf(oldKey)
    const old = before.ready > 0 ? 'serving' : before.hasFailed ? 'failing' : 'idle'
    if (error !== undefined) return { old, ...failureOf(error) }
    if (specs === undefined) return { state: 'starting', old }
    const [spec, ...canaries] = specs
    // Two versions never share a volume, so its home replaces the old one first.
    const awaitsVolume = home !== undefined && step !== 'replace'
    const commandCall = awaitsVolume ? this.#deps.commandCallOf?.(route.fn.id) : undefined
    if (commandCall !== undefined) return { state: 'starting', old, commandCall }
    if (spec === undefined)
      return { state: awaitsVolume && hasOnlyWorkers ? 'blocked' : 'ready', old }
    const unfit = whyUnfit(spec)
    if (unfit !== undefined) return { state: 'unable', old, reason: unfit }
    const refusal = spec.volume && volumes?.refusalOf(spec.volume)
    // An instance whose files a full disk cannot take over must not be stopped.
    const isHopeless = old === 'serving' && refusal?.code === 'volume-full'
    // Without Docker no start even begins, so the pool has not seen the old version fail.
    const lacksDocker = old === 'idle' && refusal?.code === 'docker-unavailable'
    if (awaitsVolume && !isHopeless) return { state: 'blocked', old: lacksDocker ? 'failing' : old }
    if (refusal)
      return {
        state: refusal.code === 'volume-busy' ? 'starting' : 'failed',
        old,
        reason: refusal.message,
      }
    if (this.#mustStopFirst(route, spec, before)) return { state: 'blocked', old, stopsFirst: true }
    standby.wanted ||= countToStart(spec, before, step)
    const { wanted } = standby
    const mustWait = step !== 'replace' && !this.#holdsMemory(standby) && this.#isReplacing()
    if (mustWait) return { state: 'starting', old }
    const stateOf = (one: FnSpec, count: number) => {
      const fresh = this.#start(one, count, standby)
      const { memoryMb } = one
      return nodeStateOf({ wanted: count, memoryMb, fresh, old: before, step, awaitsOthers })
    }
    const own = stateOf(spec, wanted)
    const others = canaries.map(one => stateOf(one, Math.min(wanted, 1)))
    const state = others.includes('starting') ? 'starting' : own
    const { needMb, missingMb } = pool.holdingOf(spec.key)
    return {
      state,
      old,
      reason: `no node has ${missingMb > 0 ? needMb : spec.memoryMb} MiB for an instance`,
    }
  }

  #mustStopFirst(route: FnRoute, spec: FnSpec, { ready, starting }: Holding): boolean {
    const { nodeId, isPortless, servingSpecOf } = this.#deps
    if (!spec.isService || hasReplacedOn(route, nodeId)) return false
    if (ready + starting + spec.instancesMin === 0) return false
    if (reusesContainerOf(spec, servingSpecOf(route))) return true
    return stopsFirst(route.fn) || isPortless?.(route) === true
  }

  #start(spec: FnSpec, count: number, { route }: Standby) {
    const { pool, servingSpecOf } = this.#deps
    const { key } = spec
    // A minimum that is not met would take the memory that another rollout frees for itself.
    if (key !== servingSpecOf(route).key) pool.define({ ...spec, instancesMin: 0 })
    if (count > 0) {
      // The new version has no share yet, so only its floor allows it several instances.
      if (spec.isSpread) pool.keep(key, { floor: count })
      pool.prewarm(key, count * spec.concurrency)
      const { ready, starting } = pool.holdingOf(key)
      pool.keep(key, { floor: Math.min(count, ready + starting) })
    }
    return pool.holdingOf(key)
  }

  /** Hands the instances over to the route if it now runs on them, and otherwise stops them. */
  #release({ specs = [], oldKey }: Standby, route: FnRoute | undefined): void {
    const { pool, servingSpecOf, canariesOf } = this.#deps
    const canaries = route === undefined || route.rollout ? [] : canariesOf(route.fn.id)
    const inUse = route === undefined ? [] : [route, ...canaries].map(one => servingSpecOf(one).key)
    for (const key of [oldKey, ...specs.map(spec => spec.key)]) {
      if (!inUse.includes(key)) pool.retire(key)
      pool.keep(key, { floor: 0 })
    }
  }
}

function countToStart(spec: FnSpec, old: Holding, step: RolloutStep | undefined): number {
  const least = spec.isSpread ? old.ready : spec.instancesMin
  const count = Math.min(instancesWanted(old, least, step), spec.instancesMax)
  return count > 0 && spec.service?.opensAnyPort && !spec.isSpread ? spec.instancesMax : count
}

function failureOf({ failure, detail = '', message }: FndError): Partial<StandbyReport> {
  const reason = failure?.reason ?? message.slice(0, message.length - detail.length)
  return {
    state: 'failed',
    reason: reason.replace(/: $/, ''),
    output: failure?.output ?? detail,
  }
}
