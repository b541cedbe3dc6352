/**
 * The pool only decides: which instance takes a call, when another is started, and which idle one
 * is paused or evicted. It is pure and synchronous; time is an argument, and decisions are returned
 * as effects that the runner applies in order.
 *
 * Invariants after each operation: no newcomer takes the charges of the node beyond its total, or
 * an app beyond its quota; no call waits while an instance of its function has a free slot, or is
 * paused and not being resumed; every waiting call is assigned, failed or cancelled exactly once. A
 * stopped instance counts as gone at once, and `Stops` keeps its memory from being used twice.
 * Reports about an instance that was already stopped are ignored, because the two can race.
 */
// biome-ignore-all lint/style/noExcessiveLinesPerFile: every operation keeps the same invariants

import { assert, type ErrorCode } from '../../base/errors.ts'
import type { ThreadReading } from './blocking.ts'
import { Fairness } from './fairness.ts'
import {
  type Demand,
  Fleet,
  type FnLoad,
  type PoolInstance,
  Waiter,
  type WaitTerms,
} from './fleet.ts'
import { type Holding, holdingOf, type Keep } from './holding.ts'
import type { InstanceId } from './instance.ts'
import {
  type Effect,
  Inventory,
  type InventoryLimits,
  type InventoryStats,
  type PoolLoad,
  type ReadyState,
  type Strain,
} from './inventory.ts'
import type { Quotas } from './quotas.ts'
import type { ProcessRoom, Reserved, Standing, Supply } from './room.ts'
import { Scaler } from './scaler.ts'
import { WaitingCalls } from './waiting-calls.ts'

export type { Demand, FnStats } from './fleet.ts'
export type { InstanceId } from './instance.ts'
export type { Effect, StopReason } from './inventory.ts'

export interface PoolLimits extends InventoryLimits {
  /** Instances of the node that start at the same time. */
  readonly startsMax: number
  readonly cpus: number
  readonly waitingPerFnMax: number
  readonly waitingMax: number
  readonly waitMs: number
}

/** `waiting`: an `assign` or `fail` effect for the call follows, perhaps in the same turn. */
export type SlotResult = InstanceId | 'waiting' | 'busy' | 'too-large'

/** The time between ticks while `needsTicks`: about two process starts, to meet a backlog soon. */
export const sweepMs = 50

const noEffects: readonly never[] = Object.freeze([])
const plainTerms: WaitTerms = {}

function partsOn<C extends object>(inventory: Inventory<C>, limits: PoolLimits) {
  const fairness = new Fairness(inventory, limits.waitMs)
  const scaler = new Scaler(limits, inventory, fairness)
  return [fairness, scaler, new WaitingCalls(limits, inventory, scaler)] as const
}

export class Pool<C extends object> {
  readonly #limits: PoolLimits
  #inventory: Inventory<C>
  #waiting: WaitingCalls<C>
  #fairness: Fairness<C>
  #scaler: Scaler<C>

  constructor(limits: PoolLimits) {
    assert(limits.startsMax >= 1, 'startsMax is at least 1')
    assert(limits.cpus >= 1, 'cpus is at least 1')
    this.#limits = limits
    this.#inventory = new Inventory(limits)
    ;[this.#fairness, this.#scaler, this.#waiting] = partsOn(this.#inventory, limits)
  }

  /** Forgets all functions, instances, calls and effects. Instance ids are not used again. */
  reset(): void {
    this.#inventory = this.#inventory.emptied(this.#limits)
    ;[this.#fairness, this.#scaler, this.#waiting] = partsOn(this.#inventory, this.#limits)
  }

  /** Counts an instance from before `reset`, which is starting if it has no `state`. */
  adopt(id: InstanceId, demand: Demand, state: ReadyState | undefined, nowMs: number): void {
    this.#inventory.adopt(id, this.#fleetOf(demand), state, nowMs)
  }

  #fleetOf(demand: Demand): Fleet<C> {
    const fleet = this.#inventory.fleets.get(demand.key) ?? new Fleet<C>(demand)
    this.#inventory.fleets.set(demand.key, fleet)
    this.#inventory.quotas.add(fleet)
    if (demand.isService) this.#inventory.room.services.add(fleet)
    return fleet
  }

  /** Whether the host's cores are busy, set by the runner. Slows growth beyond one per core. */
  set isSaturated(isSaturated: boolean) {
    this.#scaler.isSaturated = isSaturated
  }

  /** The next tick uses any memory that this adds. */
  set supply(supply: Supply) {
    this.#inventory.supply = supply
  }

  has(key: string): boolean {
    return this.#inventory.fleets.has(key)
  }

  /** Registers a function or changes its limits. Idempotent; puts a retired key back into use. */
  define(demand: Demand, nowMs: number, needMb?: number): void {
    const fleet = this.#fleetOf(demand)
    fleet.needMb = needMb ?? fleet.needMb
    fleet.isRetired = false
    if (fleet.demand !== demand) {
      for (const one of this.#inventory.setDemand(fleet, demand, nowMs)) this.#fairness.forget(one)
      this.#scaler.afterChange(fleet, nowMs)
    }
    this.#inventory.updateEvictable(fleet)
    this.#scaler.keepMin(fleet, nowMs)
  }

  /** Keeps instances beyond `instancesMin`, until the function is forgotten. */
  keep(key: string, keep: Keep, nowMs: number): void {
    const fleet = this.#inventory.fleets.get(key)
    if (fleet === undefined) return
    Object.assign(fleet, keep)
    const count = keep.share === undefined ? undefined : fleet.shareToRestore
    if (count !== undefined)
      for (const one of this.#inventory.stopBeyond(fleet, count)) this.#fairness.forget(one)
    this.#inventory.idleWakeMs = nowMs
    this.#scaler.afterChange(fleet, nowMs)
  }

  /** Whether `keep` would change nothing. */
  isKeeping(key: string, { floor, keepsOne, share }: Keep): boolean {
    const fleet = this.#inventory.fleets.get(key)
    if (fleet === undefined) return true
    if (floor !== undefined && floor !== fleet.floor) return false
    if (share !== undefined && (share !== fleet.share || fleet.shareToRestore !== undefined))
      return false
    return keepsOne === undefined || keepsOne === fleet.keepsOne
  }

  holdingOf(key: string): Holding {
    return holdingOf(this.#inventory, key)
  }

  isSurplus(id: InstanceId): boolean {
    return this.#inventory.find(id)?.isSurplus === true
  }

  /** The function changed or was deleted: idle instances stop now, busy ones when they finish. */
  retire(key: string, nowMs: number): void {
    const fleet = this.#inventory.fleets.get(key)
    if (fleet === undefined || fleet.isRetired) return
    fleet.isRetired = true
    this.#scaler.keepMin(fleet, nowMs)
    this.#stopUnused(fleet, nowMs)
  }

  /** Stops what a closing function no longer needs, and passes the memory on. */
  #stopUnused(fleet: Fleet<C>, nowMs: number): void {
    this.#inventory.stopUnused(fleet)
    this.#scaler.retryDeferred(nowMs)
    this.#scaler.retryAtQuota(fleet.demand.appId, nowMs)
  }

  /** Refuses new calls and stops idle instances, on SIGTERM. Waiting calls are still served. */
  drain(nowMs: number): void {
    this.#inventory.isDraining = true
    for (const fleet of this.#inventory.fleets.values()) this.#inventory.stopUnused(fleet)
    this.#scaler.retryDeferred(nowMs)
    for (const { demand } of this.#waiting.fleets) this.#scaler.retryAtQuota(demand.appId, nowMs)
  }

  /** Hot path: no allocation and no search when an instance has a free slot. */
  acquire(key: string, call: C, nowMs: number, terms: WaitTerms = plainTerms): SlotResult {
    const fleet = this.#inventory.fleets.get(key)
    assert(fleet !== undefined, 'a function is defined before it is called')
    if (this.#inventory.isDraining) return 'busy'
    const instance =
      fleet.pick() ?? (terms.needsSlot ? undefined : this.#inventory.overbooking.pick(fleet))
    if (instance === undefined) return this.#queue(fleet, call, nowMs, terms)
    fleet.take(instance, nowMs, fleet.demand.mayOverbook)
    this.#inventory.updateEvictable(fleet)
    return instance.id
  }

  /** Assigns a call to one instance. Streams and `extra` calls do not count as its load. */
  acquireOn(id: InstanceId, call: C, extra: number, nowMs: number): 'assigned' | 'full' | 'gone' {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'ready' || this.#inventory.isDraining) return 'gone'
    const { fleet, running, streams } = instance
    const isFull = running - streams >= fleet.demand.concurrency + extra
    if (isFull && this.#inventory.overbooking.roomOn(instance) === 0) return 'full'
    fleet.take(instance, nowMs, true)
    this.#inventory.updateEvictable(fleet)
    this.#inventory.effects.push({ do: 'assign', call, instance: id })
    return 'assigned'
  }

  /** While it is held, an instance outlives a change of its function. */
  hold(id: InstanceId, isHeld: boolean, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    instance.isHeld = isHeld
    if (!isHeld && instance.fleet.isRetired) this.#stopUnused(instance.fleet, nowMs)
  }

  /** Counts an idle instance as used just now, although it has had no call. */
  touch(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'ready' || instance.running > 0) return
    instance.fleet.touch(instance, nowMs)
    this.#inventory.updateEvictable(instance.fleet)
  }

  /** See `Inventory.reserve`. Idle instances are evicted for it. */
  reserve(reserved: Reserved, nowMs: number): boolean {
    const fits = this.#inventory.reserve(reserved)
    this.#scaler.retryDeferred(nowMs)
    return fits
  }

  unreserve(reserved: Reserved, nowMs: number): void {
    this.#inventory.unreserve(reserved)
    this.#scaler.retryDeferred(nowMs)
  }

  /** Sets the charge of a process, also of one from before `reset`. */
  chargeReserved(reserved: Reserved, chargeMb: number): void {
    this.#inventory.chargeReserved(reserved, chargeMb)
  }

  /** Sets the charge of a service's instance. The next tick uses any memory that this frees. */
  charge(id: InstanceId, chargeMb: number): void {
    const instance = this.#inventory.find(id)
    if (instance !== undefined) this.#inventory.charge(instance, chargeMb)
  }

  /** Sets what the next instance of a service is charged at its start. */
  expect(key: string, needMb: number): void {
    const fleet = this.#inventory.fleets.get(key)
    if (fleet !== undefined) fleet.needMb = needMb
  }

  needMbOf(key: string): number | undefined {
    return this.#inventory.fleets.get(key)?.needMb
  }

  serviceKeys(): string[] {
    return Array.from(this.#inventory.room.services, ({ demand }) => demand.key)
  }

  evictExcess(): void {
    this.#inventory.evictExcess()
  }

  wantedFromWorkersMb(): number {
    return this.#inventory.room.wantedFromWorkersMb()
  }

  standings(): Map<InstanceId, Standing> {
    return this.#inventory.room.standings()
  }

  processRoom(): ProcessRoom {
    const { room, evictableMb, quotas } = this.#inventory
    return {
      nodeMb: Math.max(0, room.freeMbFor(undefined) + evictableMb),
      quotaMb: Object.fromEntries(quotas.uses().map(({ appId }) => [appId, quotas.roomMb(appId)])),
    }
  }

  #queue(fleet: Fleet<C>, call: C, nowMs: number, terms: WaitTerms): SlotResult {
    const { demand, failure } = fleet
    // A function reserves its limit, and a service only what it uses.
    if (!demand.isService && demand.memoryMb > this.#limits.memoryMbMax) return 'too-large'
    assert(!this.#waiting.has(call), 'a call waits once')
    const hasNoInstance = fleet.usable + fleet.paused === 0
    if (failure !== undefined && hasNoInstance && fleet.restarts.isBackingOff(nowMs)) {
      this.#waiting.fail(call, failure.code, failure.detail)
      return 'waiting'
    }
    if (this.#canGetInstance(fleet, nowMs) && this.#waiting.makeRoom(fleet)) {
      this.#waiting.add(new Waiter(call, fleet, nowMs, terms))
      return 'waiting'
    }
    const shortage = this.#inventory.quotas.shortageOf(fleet)
    if (shortage === undefined) return 'busy'
    this.#waiting.fail(call, 'quota-reached', shortage)
    return 'waiting'
  }

  #canGetInstance(fleet: Fleet<C>, nowMs: number): boolean {
    if (fleet.instances.size > 0 || this.#fairness.canMakeRoom(fleet)) return true
    const { quotas } = this.#inventory
    if (!quotas.mayGrow(fleet)) return quotas.mayEverFit(fleet)
    if (this.#fairness.canClaim(fleet, nowMs)) return true
    if (this.#inventory.room.fitsInPlaceOfWorkers(fleet)) return true
    this.#inventory.countRefusal()
    return false
  }

  /** Removes a waiting call from its queue. False if the call is not waiting. */
  cancel(call: C, nowMs: number): boolean {
    const fleet = this.#waiting.remove(call)
    if (fleet === undefined) return false
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) this.#stopUnused(fleet, nowMs)
    else this.#scaler.retryAtQuota(fleet.demand.appId, nowMs)
    return true
  }

  /** A start succeeded. `canPause` says whether the instance may get `pause` effects. */
  ready(id: InstanceId, nowMs: number, canPause = false): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    const { fleet } = instance
    instance.canPause = canPause
    fleet.restarts.recordReady()
    fleet.failure = undefined
    if (instance.isEarly) instance.isEarly = false
    else this.#admit(instance, nowMs)
  }

  /** Gives calls to an instance that is still starting. `ready` or `failed` follows as usual. */
  admitEarly(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'starting') return
    instance.isEarly = true
    this.#admit(instance, nowMs)
  }

  #admit(instance: PoolInstance<C>, nowMs: number): void {
    const { fleet } = instance
    this.#inventory.setFetching(instance, false)
    fleet.startTime.add(nowMs - instance.startedMs)
    fleet.markReady(instance, nowMs)
    this.#inventory.starting -= 1
    this.#serve(instance, nowMs)
  }

  /** A paused instance runs again. */
  resumed(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    instance.fleet.markResumed(instance, nowMs)
    this.#serve(instance, nowMs)
  }

  /** A paused instance could not be resumed; it is stopped, and calls get another. */
  resumeFailed(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    assert(instance.phase === 'resuming', 'a resume was requested')
    this.#inventory.stop(instance, 'unfit')
    this.#scaler.afterChange(instance.fleet, nowMs)
  }

  /** A pause failed, so the instance still runs. This also completes a pending resume. */
  pauseFailed(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    instance.fleet.undoPause(instance, nowMs)
    this.#serve(instance, nowMs)
  }

  /** Assigns waiting calls to an instance that became ready. */
  #serve(instance: PoolInstance<C>, nowMs: number): void {
    const { fleet } = instance
    this.#waiting.fill(instance, nowMs)
    this.#inventory.updateEvictable(fleet)
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) this.#inventory.stopUnused(fleet)
    this.#scaler.afterChange(fleet, nowMs)
  }

  /**
   * A start began or stopped waiting for a download. Meanwhile it does not count against
   * `startsMax`, and no further start of its function begins, since that would wait as well.
   */
  fetching(id: InstanceId, isFetching: boolean, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'starting') return
    this.#inventory.setFetching(instance, isFetching)
    this.#scaler.afterChange(instance.fleet, nowMs)
  }

  /** A start failed and was cleaned up. */
  failed(id: InstanceId, code: ErrorCode, detail: string | undefined, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    assert(instance.phase === 'starting' || instance.isEarly, 'only a start can fail')
    const { fleet } = instance
    this.#fairness.forget(instance)
    this.#inventory.remove(instance)
    fleet.restarts.recordFailedStart(nowMs)
    fleet.spares.recordFailedStart(nowMs)
    fleet.failure = { code, detail }
    if (fleet.usable === 0) this.#waiting.failAll(fleet, code, detail)
    this.#scaler.afterChange(fleet, nowMs)
  }

  /** A call finished. `runMs` is 0 if it never ran. An `unfit` instance gets no further call. */
  release(id: InstanceId, runMs: number, verdict: 'keep' | 'unfit', nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    const { fleet } = instance
    if (runMs > 0) {
      fleet.runTime.add(runMs)
      if (fleet.busy <= this.#limits.cpus) fleet.runTimeUncrowded.add(runMs)
    }
    fleet.release(instance, nowMs)
    if (verdict === 'keep') {
      fleet.restarts.recordServed()
      if (instance.phase === 'ready') this.#fairness.yieldIfClaimed(instance, nowMs)
      if (instance.phase === 'ready') this.#scaler.yieldAtQuota(instance, nowMs)
    } else {
      fleet.doom(instance)
      this.#fairness.forget(instance)
    }
    if (instance.phase === 'doomed') {
      if (instance.running === 0 && !instance.isCordoned) {
        const why = instance.isSurplus ? 'retired' : 'unfit'
        this.#inventory.stop(instance, this.#fairness.forget(instance) ? 'evicted' : why)
      }
      this.#scaler.afterChange(fleet, nowMs)
      return
    }
    this.#waiting.fill(instance, nowMs)
    this.#inventory.updateEvictable(fleet)
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) this.#stopUnused(fleet, nowMs)
    else if (this.#scaler.hasDeferred) this.#scaler.retryDeferred(nowMs)
    if (instance.running === 0) this.#scaler.retryAtQuota(fleet.demand.appId, nowMs)
  }

  /** Stops an instance after its running calls. Unless forced, false if callers would notice. */
  replace(id: InstanceId, isForced: boolean, nowMs: number): boolean {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return true
    if (!isForced && !instance.fleet.canSpare(instance)) return false
    this.#fairness.forget(instance)
    if (instance.running === 0) this.#inventory.stop(instance, 'unfit')
    else instance.fleet.doom(instance)
    this.#scaler.afterChange(instance.fleet, nowMs)
    return true
  }

  /** Gives an instance no further calls. It counts against `instancesMax` until it is `gone`. */
  cordon(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    this.#fairness.forget(instance)
    instance.isCordoned = true
    instance.fleet.doom(instance)
    this.#inventory.updateEvictable(instance.fleet)
    this.#scaler.afterChange(instance.fleet, nowMs)
  }

  /** Marks an instance that fails its health check and keeps serving; see `spares.ts`. */
  setFailing(id: InstanceId, isFailing: boolean, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'ready') return
    const { fleet } = instance
    const { spares } = fleet
    const spare = spares.current
    if (!isFailing) spares.forget(instance)
    else if (instance !== spare) spares.failing.add(instance)
    else {
      // Otherwise, spares that pass only at their start would pile up.
      spares.recordFailedStart(nowMs)
      this.#inventory.stopSurplus(instance)
    }
    if (spares.failing.size === 0) {
      fleet.failure = undefined
      if (spare !== undefined && spare !== instance) this.#inventory.stopSurplus(spare)
    }
    this.#scaler.afterChange(fleet, nowMs)
  }

  /** A running call became a stream (1), or one is about to be released (-1). */
  countStream(id: InstanceId, change: 1 | -1): void {
    const instance = this.#inventory.find(id)
    if (instance !== undefined) instance.streams += change
  }

  /** The process exited by itself. Its calls have failed; releasing them later is harmless. */
  gone(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    if (instance.phase === 'starting') {
      this.failed(id, 'init-failed', undefined, nowMs)
      return
    }
    const { fleet } = instance
    if (instance.phase === 'ready') fleet.restarts.recordExit(nowMs - instance.readyMs, nowMs)
    this.#fairness.forget(instance)
    this.#inventory.remove(instance)
    this.#scaler.afterChange(fleet, nowMs)
  }

  /**
   * The process has done its work. `restarts` means that its policy does not let it finish, and
   * that `failed` or `gone` must follow. `last` means that all instances have now finished.
   */
  completed(id: InstanceId, nowMs: number): 'restarts' | 'finished' | 'last' {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return 'restarts'
    const { fleet } = instance
    if (!fleet.restarts.recordCompletion(fleet.demand.service?.restart)) return 'restarts'
    fleet.failure = undefined
    this.#fairness.forget(instance)
    this.#inventory.remove(instance)
    const isLast = fleet.instances.size === 0 && fleet.isFull
    if (isLast) this.#waiting.failAll(fleet, 'init-failed', 'the service has finished')
    this.#scaler.afterChange(fleet, nowMs)
    return isLast ? 'last' : 'finished'
  }

  tick(nowMs: number): void {
    this.#waiting.expire(nowMs)
    this.#inventory.room.tick(nowMs)
    if (nowMs >= this.#inventory.idleWakeMs) this.#inventory.expireIdle(nowMs)
    this.#scaler.tick(this.#waiting.fleets, nowMs)
    for (const instance of this.#fairness.cancelStaleYields(nowMs)) {
      instance.fleet.reinstate(instance)
      this.#serve(instance, nowMs)
    }
  }

  /** Whether a tick may have work before `untilMs`, even if no other operation comes first. */
  needsTicks(nowMs: number, untilMs: number): boolean {
    const { starting, idleWakeMs, fleets } = this.#inventory
    if (starting > 0 || this.#waiting.size > 0 || idleWakeMs < untilMs) return true
    if (!this.#inventory.room.vacancies.isEmpty) return true
    for (const fleet of fleets.values()) {
      const retryMs = Math.max(fleet.restarts.dueMs, fleet.spares.dueMs)
      if (fleet.busy > 0 || (nowMs < retryMs && retryMs < untilMs)) return true
    }
    return false
  }

  /** The instances whose CPU time `observe` needs next; a bounded number. */
  toMeasure(): InstanceId[] {
    return this.#inventory.toMeasure(this.#limits.cpus)
  }

  /** Records the CPU times of the instances from `toMeasure`; undefined if unavailable. */
  observe(cpuMsOf: ReadonlyMap<InstanceId, number | undefined>, nowMs: number): void {
    this.#scaler.observe(cpuMsOf, nowMs)
  }

  /** The instances whose `probed` is due, given the time of the previous round. */
  toProbe(sinceMs: number): InstanceId[] {
    return this.#inventory.overbooking.toProbe(sinceMs)
  }

  probed(id: InstanceId, isSlow: boolean, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    instance.isSlow = isSlow
    this.#waiting.overbook(instance.fleet, nowMs)
  }

  /** Marks blocked instances for which there is an alternative. True if any is blocked. */
  findBlocked(threadOf: (id: InstanceId) => ThreadReading | undefined, nowMs: number): boolean {
    let isAny = false
    for (const instance of this.#inventory.suspects(nowMs)) {
      const { id, fleet, blockWatch, progressMs, phase, running, idleSinceMs } = instance
      if (phase !== 'ready') continue
      const isBlocked =
        blockWatch.check(threadOf(id), progressMs, nowMs) &&
        this.#inventory.hasAlternative(instance, this.#limits.cpus, nowMs)
      isAny ||= isBlocked
      if (isBlocked !== instance.isBlocked) {
        fleet.setBlocked(instance, isBlocked)
        if (!isBlocked) this.#serve(instance, nowMs)
      } else if (running === 0 && nowMs - idleSinceMs >= fleet.demand.idleTimeoutMs) {
        // The computation belongs to no call, so no call's timeout would stop it.
        this.#inventory.stop(instance, 'idle')
        this.#scaler.afterChange(fleet, nowMs)
      }
    }
    return isAny
  }

  /** Whether the instance's event loop is blocked while it has several calls. */
  blocksSeveral(id: InstanceId): boolean {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'ready' || instance.running < 2) return false
    return instance.blockWatch.isStillBlocked(instance.progressMs)
  }

  /** Whether a call of this age should leave its instance, and would not be refused for it. */
  mayRecall(id: InstanceId, ageMs: number): boolean {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'ready' || !instance.isBlocked) return false
    if (ageMs >= this.#limits.waitMs || this.#inventory.isClosing(instance.fleet)) return false
    return this.#waiting.hasRoom(instance.fleet)
  }

  /** A call has left its instance, as `mayRecall` allowed. `acquire` follows. */
  recalled(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    instance?.fleet.recall(instance, nowMs)
  }

  /** Negative while the charges exceed the node's total. */
  get memoryMbFree(): number {
    return this.#inventory.freeMb
  }

  get quotas(): Pick<Quotas<C>, 'uses'> {
    return this.#inventory.quotas
  }

  /** Says why a function's calls wait, if the quota of its app is the reason. */
  quotaShortageOf(key: string): string | undefined {
    const fleet = this.#inventory.fleets.get(key)
    return fleet && this.#inventory.quotas.shortageOf(fleet)
  }

  get hasEffects(): boolean {
    return this.#inventory.effects.length > 0
  }

  /** The effects since the previous call, in order. */
  takeEffects(): readonly Effect<C>[] {
    const { effects } = this.#inventory
    if (effects.length === 0) return noEffects
    this.#inventory.effects = []
    return effects
  }

  stats(): InventoryStats & { readonly waiting: number } {
    return { ...this.#inventory.stats(), waiting: this.#waiting.size }
  }

  /**
   * Starts instances for `slots` concurrent calls that are expected soon. False while instances
   * are missing that may still be started.
   */
  prewarm(key: string, slots: number, nowMs: number): boolean {
    const fleet = this.#inventory.fleets.get(key)
    if (fleet === undefined || this.#inventory.isClosing(fleet)) return true
    const { instancesMax } = fleet
    const { concurrency } = fleet.demand
    const wanted = Math.min(fleet.hasFixedSize ? Infinity : slots, instancesMax * concurrency)
    const has = (instances: number) => instances * concurrency >= wanted
    while (!has(fleet.usable) && this.#scaler.grow(fleet, nowMs));
    return has(fleet.ready)
  }

  /** The load of a function; undefined if it is not defined. */
  loadOf(key: string, nowMs: number): FnLoad | undefined {
    const fleet = this.#inventory.fleets.get(key)
    return fleet && this.#inventory.loadOf(fleet, nowMs)
  }

  nextInstanceOf(key: string): InstanceId | undefined {
    const fleet = this.#inventory.fleets.get(key)
    return fleet && (fleet.pick() ?? this.#inventory.overbooking.pick(fleet))?.id
  }

  load(nowMs: number): PoolLoad {
    return this.#inventory.load(this.#waiting.size, nowMs)
  }

  strain(nowMs: number): Strain {
    return this.#inventory.strain(nowMs)
  }
}
