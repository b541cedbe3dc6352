/** Starts and resumes the pool's instances, and shares memory and starts between functions. */
import { mayRunTwice } from '../policy.ts'
import type { Fairness } from './fairness.ts'
import type { Fleet, PoolInstance } from './fleet.ts'
import type { InstanceId } from './instance.ts'
import type { Inventory } from './inventory.ts'
import { wantsStart } from './scale.ts'

interface ScalerLimits {
  readonly startsMax: number
  readonly cpus: number
}

/** The least time between two scaling decisions that a function's arrivals cause. */
const rescaleMsMin = 5

export class Scaler<C extends object> {
  readonly #limits: ScalerLimits
  readonly #inventory: Inventory<C>
  readonly #fairness: Fairness<C>
  /** Functions that want an instance and found no memory, or too many starts under way. */
  readonly #deferred = new Set<Fleet<C>>()
  /** A lower bound on the memory that any deferred function needs, to skip useless searches. */
  #deferredMbMin = Number.POSITIVE_INFINITY
  /** Functions that keep instances. All are watched, because evictions are not reported. */
  readonly #keeping = new Set<Fleet<C>>()
  /**
   * Apps whose quota has denied a start since the last tick. Their functions are not deferred, or
   * every call of another app would search for memory on their behalf.
   */
  readonly #atQuota = new Set<string>()
  isSaturated = false

  constructor(limits: ScalerLimits, inventory: Inventory<C>, fairness: Fairness<C>) {
    this.#limits = limits
    this.#inventory = inventory
    this.#fairness = fairness
  }

  get hasDeferred(): boolean {
    return this.#deferred.size > 0
  }

  /** A call has joined the function's queue. */
  onQueued(fleet: Fleet<C>, nowMs: number): void {
    this.#resumeForWaiters(fleet)
    // The age of running calls is left to `tick`, so that arrivals need not visit instances. Once
    // the function has its `width`, one arrival adds little information, so decisions are
    // rate-limited.
    if (
      fleet.usable < fleet.widthOf(this.#limits.cpus) ||
      nowMs - fleet.scaledAtMs >= rescaleMsMin
    ) {
      fleet.scaledAtMs = nowMs
      while (this.#maybeStart(fleet, nowMs, 0));
    }
  }

  /** The function's queue is empty. */
  onQueueEmpty(fleet: Fleet<C>): void {
    this.#fairness.releaseClaim(fleet)
    this.#deferred.delete(fleet)
  }

  tick(waiting: Set<Fleet<C>>, nowMs: number): void {
    const surplus = this.#inventory.quotas.surplus()
    for (const instance of surplus) this.#inventory.stopSurplus(instance)
    for (const { fleet } of surplus) this.afterChange(fleet, nowMs)
    this.#atQuota.clear()
    this.#share(waiting, nowMs)
    this.#fairness.choose(this.#deferred, nowMs)
    for (const fleet of this.#keeping) this.keepMin(fleet, nowMs)
  }

  observe(cpuMsOf: ReadonlyMap<InstanceId, number | undefined>, nowMs: number): void {
    const { cpus } = this.#limits
    for (const [fleet, share] of this.#inventory.sharesOf(cpuMsOf, nowMs)) {
      if (share === undefined) fleet.spread.useAllCores(cpus)
      else fleet.spread.addSample(share, fleet.running, cpus, this.isSaturated)
      const isShort = fleet.usable < Math.min(fleet.spread.width, fleet.running)
      if (isShort && !this.#inventory.isClosing(fleet)) this.grow(fleet, nowMs)
    }
  }

  /** Resuming a paused instance is faster than a start, and needs no memory. */
  #resumeForWaiters(fleet: Fleet<C>): void {
    const { concurrency } = fleet.demand
    while (fleet.paused > 0 && fleet.waiting > fleet.resuming * concurrency) {
      this.#inventory.resume(fleet)
    }
  }

  /** Runs after an instance was added or removed: any function may now need or get another. */
  afterChange(fleet: Fleet<C>, nowMs: number): void {
    this.#resumeForWaiters(fleet)
    this.#inventory.updateEvictable(fleet)
    this.#inventory.forgetIfRetired(fleet)
    if (fleet.waiting > 0) this.#defer(fleet)
    this.retryDeferred(nowMs)
    this.retryAtQuota(fleet.demand.appId, nowMs)
    this.keepMin(fleet, nowMs)
  }

  /** Gives the memory that a function has freed or left idle to the others of its app. */
  retryAtQuota(appId: string, nowMs: number): void {
    if (!this.#isAtQuota(appId)) return
    const waiting = this.#inventory.quotas.fleetsOf(appId).filter(one => one.waiting > 0)
    this.#share(new Set(waiting), nowMs)
  }

  /** Runs when a call has finished on a ready instance, and dooms it if its app needs the room. */
  yieldAtQuota(instance: PoolInstance<C>, nowMs: number): void {
    const { fleet } = instance
    if (!this.#isAtQuota(fleet.demand.appId)) return
    if (!this.#inventory.quotas.mustYield(instance, nowMs)) return
    instance.isSurplus = true
    fleet.doom(instance)
  }

  #isAtQuota(appId: string): boolean {
    return this.#atQuota.size > 0 && this.#atQuota.has(appId)
  }

  /** Starts one more instance for waiting calls if they need it and the node has room. */
  #maybeStart(fleet: Fleet<C>, nowMs: number, oldestMs: number): boolean {
    // The first instance will take all waiting calls.
    if (fleet.demand.mayOverbook && fleet.ready === 0 && fleet.starting > 0) return false
    const pressure = fleet.pressure(this.#limits.cpus, this.isSaturated, nowMs, oldestMs)
    if (!wantsStart(pressure)) return false
    return this.grow(fleet, nowMs)
  }

  /** Resumes or starts an instance if limits allow. Without room, `retryDeferred` tries later. */
  grow(fleet: Fleet<C>, nowMs: number): boolean {
    if (fleet.paused > 0) {
      this.#inventory.resume(fleet)
      return true
    }
    if (fleet.isFull) return false
    if (fleet.isRetired && fleet.usable > 0) return false
    if (fleet.restarts.isBackingOff(nowMs) || fleet.fetching > 0) return false
    if (!this.#inventory.quotas.mayGrow(fleet)) {
      this.#atQuota.add(fleet.demand.appId)
      return false
    }
    if (!this.#mayStart(fleet, nowMs) || !this.#fairness.makeRoom(fleet, nowMs)) {
      if (fleet.waiting > 0) this.#defer(fleet)
      return false
    }
    fleet.pressedSinceMs = undefined
    this.#inventory.start(fleet, nowMs)
    this.#fairness.releaseClaim(fleet)
    return true
  }

  #mayStart(fleet: Fleet<C>, nowMs: number): boolean {
    return this.#inventory.mayStart(fleet, this.#limits.startsMax, nowMs)
  }

  #defer(fleet: Fleet<C>): void {
    this.#deferred.add(fleet)
    this.#deferredMbMin = Math.min(this.#deferredMbMin, fleet.needMb)
  }

  /** Uses freed memory or start capacity: for deferred functions first, then `instancesMin`. */
  retryDeferred(nowMs: number): void {
    // The room that slow starts leave to other apps is used by the next tick.
    if (this.#inventory.starting >= this.#limits.startsMax) return
    if (this.#deferred.size === 0) this.#deferredMbMin = Number.POSITIVE_INFINITY
    else if (this.#inventory.freeMb + this.#inventory.evictableMb >= this.#deferredMbMin) {
      const { claimant } = this.#fairness
      this.#share(this.#deferred, nowMs)
      // Calls that began together finish together, so the next claim cannot wait for a tick.
      if (claimant !== this.#fairness.claimant) this.#fairness.choose(this.#deferred, nowMs)
    }
    if (this.#keeping.size === 0) return
    for (const fleet of this.#keeping) if (this.#inventory.freeMb > 0) this.keepMin(fleet, nowMs)
  }

  /** Gives the functions one start each, round-robin, until none wants or gets more. */
  #share(fleets: Set<Fleet<C>>, nowMs: number): void {
    if (fleets.size === 0) return
    const byPriority = this.#fairness.byPriority(fleets)
    for (let isAny = true; isAny;) {
      isAny = false
      for (const fleet of byPriority) {
        this.#deferred.delete(fleet)
        if (fleet.waiting === 0) continue
        if (this.#maybeStart(fleet, nowMs, fleet.oldestRunningMs(nowMs))) isAny = true
      }
    }
  }

  /**
   * Kept instances use free memory only, because other functions' warm instances are worth as much.
   * The exceptions are the first instance of a service, and the node's share of a fixed count.
   */
  #makeRoomToKeep(fleet: Fleet<C>, nowMs: number): boolean {
    const { quotas } = this.#inventory
    const isNeeded = fleet.demand.isSpread || quotas.isFirst(fleet)
    if (fleet.keepsLast && isNeeded && quotas.hasFree(fleet)) {
      return this.#fairness.makeRoom(fleet, nowMs)
    }
    return this.#inventory.hasFreeMemory(fleet) && !this.#fairness.isReservedAgainst(fleet)
  }

  keepMin(fleet: Fleet<C>, nowMs: number): void {
    const min = this.#inventory.instancesKept(fleet)
    const dueMs = fleet.restarts.dueMs
    while (fleet.usable + fleet.paused < min && !fleet.isFull && nowMs >= dueMs) {
      if (fleet.fetching > 0 || !this.#mayStart(fleet, nowMs)) break
      if (!this.#makeRoomToKeep(fleet, nowMs)) break
      this.#inventory.start(fleet, nowMs)
    }
    if (fleet.spares.isDue(fleet.usable, nowMs)) this.#startSpare(fleet, nowMs)
    if (min === 0 && fleet.spares.failing.size === 0) this.#keeping.delete(fleet)
    else this.#keeping.add(fleet)
  }

  /** Like the new version in a rollout, a spare may exceed `instancesMax`. */
  #startSpare(fleet: Fleet<C>, nowMs: number): void {
    const inventory = this.#inventory
    const { demand } = fleet
    const sharesVolume = demand.volume !== undefined && !fleet.isFull
    // A second container would lack the files of the one that is kept.
    if (demand.service?.keepsContainer) return
    if (inventory.isClosing(fleet) || !(mayRunTwice(demand) || sharesVolume)) return
    if (!inventory.quotas.mayGrow(fleet) || !this.#mayStart(fleet, nowMs)) return
    if (this.#fairness.makeRoom(fleet, nowMs)) fleet.spares.current = inventory.start(fleet, nowMs)
  }
}
