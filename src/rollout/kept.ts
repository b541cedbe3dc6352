/**
 * The instances that run without calls: `min-instances` on every node, `always-on` on one, and
 * `instances` spread over all.
 */

import { contain, unitOfRoute } from '../base/faults.ts'
import type { FnSpec } from '../exec/driver.ts'
import type { ManagedPool } from '../exec/managed-pool.ts'
import type { Specs } from '../exec/specs/specs.ts'
import type { NodeCandidate } from '../lb/candidate.ts'
import { keeperOf, runsInstances, soleKeeperOf, takesCalls } from '../lb/keeper.ts'
import type { SpreadPlan } from '../lb/spread.ts'
import { runsOnce } from '../model/images/service.ts'
import { hasPrivatePorts, instanceCountOf } from '../model/network/private-ports.ts'
import { isFinished } from '../model/services/finished.ts'
import { spreadCountOf } from '../model/services/instance-count.ts'
import { isStopped } from '../model/services/stopped.ts'
import { fnSettings } from '../model/settings/settings.ts'
import { hasVolume } from '../model/volumes/volume-settings.ts'
import type { FnRoute } from '../store/state/state.ts'

export interface KeptDeps {
  readonly pool: Pick<ManagedPool, 'keep' | 'holdingOf'>
  /** Whether the route's code is on this node. */
  readonly isLocal: (route: FnRoute) => boolean
  /** Undefined if it takes no requests. Defines it in the pool. */
  readonly specOf: (route: FnRoute) => FnSpec | undefined
  /** All nodes, in the function's order of preference. */
  readonly nodesOf: (route: FnRoute) => readonly NodeCandidate[]
  /** Undefined unless the instances of the service are spread over the nodes. */
  readonly spreadPlanOf: (route: FnRoute) => SpreadPlan | undefined
  /** Stops the instances of all its versions on this node, each when its calls have ended. */
  readonly stopInstances: (route: FnRoute) => void
  readonly nowMs: () => number
}

/** How long code that is missing counts as being on its way. */
const fetchMsMax = 30_000

interface Kept {
  readonly route: FnRoute
  readonly changedMs: number
  readonly isAlwaysOn: boolean
  isKeeper: boolean
  /** No node had an instance at the last look. */
  wasMissing: boolean
  /** For a service that is spread: this node's share, and what the last look has found for it. */
  spread?: { readonly share: number; readonly planned: number }
}

export function isKeptWarm({ annotations }: FnRoute['fn']): boolean {
  if (isStopped({ annotations }) || runsOnce({ annotations })) return false
  if (hasPrivatePorts({ annotations })) return !isFinished({ annotations })
  if (spreadCountOf({ annotations }) !== undefined) return true
  // Few functions have these, and reading the settings of many is slow.
  if (!('fnd.io/always-on' in annotations || 'fnd.io/min-instances' in annotations)) return false
  const { isAlwaysOn = false, instancesMin = 0 } = fnSettings(annotations)
  return isAlwaysOn || instancesMin > 0
}

/** The instances of any other function are a cache, so it is neither up nor down. */
export function hasServiceState(route: FnRoute, specs: Specs): boolean {
  if (isStopped(route.fn) || specs.isService(route)) return true
  return (isKeptWarm(route.fn) || hasVolume(route)) && !specs.isStatic(route)
}

/** A volume or a private port moves by its own rules, and a minimum holds on every node. */
function isOnlyAlwaysOn(route: FnRoute): boolean {
  const { instancesMin = 0 } = fnSettings(route.fn.annotations)
  return instancesMin === 0 && !hasVolume(route) && !hasPrivatePorts(route.fn)
}

export class KeptInstances {
  readonly #deps: KeptDeps
  readonly #all = new Map<string, Kept>()

  constructor(deps: KeptDeps) {
    this.#deps = deps
  }

  /** Follows the route table, after the pool has. Returns whether `assign` must follow at once. */
  update(fnId: string, route: FnRoute | undefined): boolean {
    const known = this.#all.get(fnId)
    const isKept = route !== undefined && isKeptWarm(route.fn)
    const isSpread = isKept && spreadCountOf(route.fn) !== undefined
    const isAlwaysOn =
      isSpread ||
      (isKept &&
        (hasPrivatePorts(route.fn) || fnSettings(route.fn.annotations).isAlwaysOn === true))
    if (route && known?.isKeeper) this.#keep(route, isAlwaysOn)
    this.#all.delete(fnId)
    if (!isKept) return false
    const isKeeper = isAlwaysOn && known?.isKeeper === true
    this.#all.set(fnId, {
      route,
      changedMs: this.#deps.nowMs(),
      isAlwaysOn,
      isKeeper,
      wasMissing: known === undefined,
    })
    return known === undefined || isSpread
  }

  /** Takes on the always-on functions that are assigned to this node, and gives up the others. */
  assign(fnId?: string): void {
    for (const kept of fnId === undefined ? this.#all.values() : [this.#all.get(fnId)]) {
      if (kept?.isAlwaysOn)
        contain(unitOfRoute('keeping an instance', kept.route), () => this.#assign(kept))
    }
  }

  /** Like `assign`, if no instance or node has changed since. */
  assignMissing(): void {
    for (const [fnId, { wasMissing, spread }] of this.#all)
      if (wasMissing || spread) this.assign(fnId)
  }

  #assign(kept: Kept): void {
    const plan = this.#deps.spreadPlanOf(kept.route)
    if (plan === undefined) this.#assignOne(kept)
    else this.#assignShare(kept, plan.own)
  }

  /** Load reports lag, so a share changes only at the second look, or with the service. */
  #assignShare(kept: Kept, planned: number): void {
    const before = kept.spread ?? { share: planned, planned }
    const share = planned === before.planned ? planned : before.share
    kept.spread = { share, planned }
    kept.isKeeper = share > 0
    const spec = this.#deps.specOf(kept.route)
    if (spec !== undefined) this.#deps.pool.keep(spec.key, { share, keepsOne: kept.isKeeper })
  }

  #assignOne(kept: Kept): void {
    const nodes = this.#deps.nodesOf(kept.route)
    const keeper = hasPrivatePorts(kept.route.fn) ? soleKeeperOf(nodes) : keeperOf(nodes)
    const isMissing = keeper === undefined || !runsInstances(keeper)
    // Load reports lag, so an instance counts as missing only at the second look.
    const wasKeeper = kept.isKeeper
    kept.isKeeper = keeper?.isLocal === true && (!isMissing || kept.wasMissing || wasKeeper)
    kept.wasMissing = isMissing
    if (kept.isKeeper || wasKeeper) this.#keep(kept.route, kept.isKeeper)
    // On a drained node they would run beside their successor until their idle timeout.
    const isDrained = nodes.some(one => one.isLocal && one.exclusion === 'draining')
    if (isDrained && !isMissing && !kept.isKeeper && isOnlyAlwaysOn(kept.route))
      this.#deps.stopInstances(kept.route)
  }

  #keep(route: FnRoute, keepsOne: boolean): void {
    const spec = this.#deps.specOf(route)
    if (spec !== undefined) this.#deps.pool.keep(spec.key, { keepsOne })
  }

  /** The functions whose kept instances are starting here, and have not failed. */
  warming(appId?: string): FnRoute[] {
    return [...this.#all.values()]
      .filter(kept => appId === undefined || kept.route.app.id === appId)
      .filter(kept => this.#isWarming(kept))
      .map(({ route }) => route)
  }

  #isWarming({ route, changedMs, isKeeper, spread }: Kept): boolean {
    const { specOf, isLocal, pool, nowMs } = this.#deps
    const spec = specOf(route)
    const count = spread?.share ?? (isKeeper ? instanceCountOf(route.fn) : 0)
    const wanted = Math.max(spec?.instancesMin ?? 0, count)
    if (spec === undefined || wanted === 0) return false
    if (!isLocal(route)) return nowMs() - changedMs < fetchMsMax
    const { ready, starting, hasFailed } = pool.holdingOf(spec.key)
    return ready < wanted && starting > 0 && !hasFailed
  }

  /** The functions that lack some of their kept instances here, for want of memory or quota. */
  withoutRoom(): FnRoute[] {
    const { specOf, isLocal, pool } = this.#deps
    return [...this.#all.values()].flatMap(({ route, isKeeper, spread }) => {
      const spec = specOf(route)
      // The state of a spread service says what it lacks. Missing code is no lack of memory.
      if (spec === undefined || route.rollout !== undefined || spread || !isLocal(route)) return []
      const { ready, starting, roomMb } = pool.holdingOf(spec.key)
      // Without any instance, the state of the service says so.
      const count = isKeeper && ready > 0 ? instanceCountOf(route.fn) : 0
      const wanted = Math.min(Math.max(spec.instancesMin, count), spec.instancesMax)
      return ready + starting < wanted && roomMb < spec.memoryMb ? route : []
    })
  }

  isWarmElsewhere(route: FnRoute): boolean {
    return this.#deps
      .nodesOf(route)
      .some(one => !one.isLocal && takesCalls(one) && one.free + one.running > 0)
  }
}
