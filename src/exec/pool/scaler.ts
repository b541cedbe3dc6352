/** Starts and resumes the pool's instances, and shares memory and starts between functions. */
import type { Fleet } from './fleet.ts'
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
  /** Functions that want an instance and found no memory, or too many starts under way. */
  readonly #deferred = new Set<Fleet<C>>()
  /** The least memory that a deferred function asks for, or less: a cheap reason not to look. */
  #deferredMbMin = Number.POSITIVE_INFINITY
  /** Functions with fewer instances than `instancesMin`. */
  readonly #short = new Set<Fleet<C>>()
  isSaturated = false

  constructor(limits: ScalerLimits, inventory: Inventory<C>) {
    this.#limits = limits
    this.#inventory = inventory
  }

  get hasDeferred(): boolean {
    return this.#deferred.size > 0
  }

  /** A call has joined the function's queue. */
  queued(fleet: Fleet<C>, nowMs: number): void {
    this.#wake(fleet)
    // The age of running calls is left to `tick`, which need not look at them for each arrival. Nor
    // does an arrival say much more than the one before it, once there are the instances that could
    // be started without looking at how long calls wait.
    if (
      fleet.usable < fleet.widthOf(this.#limits.cpus) ||
      nowMs - fleet.scaledAtMs >= rescaleMsMin
    ) {
      fleet.scaledAtMs = nowMs
      while (this.#maybeStart(fleet, nowMs, 0));
    }
  }

  /** The function's queue is empty. */
  satisfied(fleet: Fleet<C>): void {
    this.#deferred.delete(fleet)
  }

  tick(waiting: Set<Fleet<C>>, nowMs: number): void {
    this.#share(waiting, nowMs)
    for (const fleet of this.#short) this.keepMin(fleet, nowMs)
  }

  observe(cpuMsOf: ReadonlyMap<InstanceId, number | undefined>, nowMs: number): void {
    const { cpus } = this.#limits
    for (const [fleet, share] of this.#inventory.sharesOf(cpuMsOf, nowMs)) {
      if (share === undefined) fleet.spread.giveUp(cpus)
      else fleet.spread.look(share, fleet.running, cpus, this.isSaturated)
      const isShort = fleet.usable < Math.min(fleet.spread.width, fleet.running)
      if (isShort && !this.#inventory.isClosing(fleet)) this.grow(fleet, nowMs)
    }
  }

  /** A paused instance is had back sooner than a new one, and at no cost. */
  #wake(fleet: Fleet<C>): void {
    const { concurrency } = fleet.demand
    while (fleet.paused > 0 && fleet.waiting > fleet.resuming * concurrency) {
      this.#inventory.resume(fleet)
    }
  }

  /** After an instance came or went: its function may need another, and so may others. */
  afterChange(fleet: Fleet<C>, nowMs: number): void {
    this.#wake(fleet)
    this.#inventory.noteEvictable(fleet)
    this.#inventory.forgetIfOver(fleet)
    if (fleet.waiting > 0) this.#defer(fleet)
    this.feed(nowMs)
    this.keepMin(fleet, nowMs)
  }

  /** Starts one more instance for waiting calls if they need it and the node has room. */
  #maybeStart(fleet: Fleet<C>, nowMs: number, oldestMs: number): boolean {
    const pressure = fleet.pressure(this.#limits.cpus, this.isSaturated, nowMs, oldestMs)
    if (!wantsStart(pressure)) return false
    return this.grow(fleet, nowMs)
  }

  /** Resumes or starts one more, unless something forbids it; without room, `feed` tries again. */
  grow(fleet: Fleet<C>, nowMs: number): boolean {
    if (fleet.paused > 0) {
      this.#inventory.resume(fleet)
      return true
    }
    if (fleet.instances.size >= fleet.demand.instancesMax) return false
    if (fleet.isRetired && fleet.usable > 0) return false
    if (nowMs < fleet.backoffUntilMs || fleet.fetching > 0) return false
    if (this.#inventory.starting >= this.#limits.startsMax || !this.#inventory.makeRoom(fleet)) {
      if (fleet.waiting > 0) this.#defer(fleet)
      return false
    }
    fleet.pressedSinceMs = undefined
    this.#inventory.start(fleet, nowMs)
    return true
  }

  #defer(fleet: Fleet<C>): void {
    this.#deferred.add(fleet)
    this.#deferredMbMin = Math.min(this.#deferredMbMin, fleet.demand.memoryMb)
  }

  /** Room or a start became free: functions that wait for it come first, then `instancesMin`. */
  feed(nowMs: number): void {
    if (this.#inventory.starting >= this.#limits.startsMax) return
    if (this.#deferred.size === 0) this.#deferredMbMin = Number.POSITIVE_INFINITY
    else if (this.#inventory.freeMb + this.#inventory.evictableMb >= this.#deferredMbMin) {
      this.#share(this.#deferred, nowMs)
    }
    if (this.#short.size === 0) return
    for (const fleet of this.#short) if (this.#inventory.freeMb > 0) this.keepMin(fleet, nowMs)
  }

  /**
   * Gives each function one start in turn until none wants or gets more. Those without any instance
   * come first, because they make no progress at all; then whose first call waits the longest.
   */
  #share(fleets: Set<Fleet<C>>, nowMs: number): void {
    if (fleets.size === 0) return
    const inTurn = Array.from(fleets).sort(
      (a, b) =>
        Math.min(a.usable, 1) - Math.min(b.usable, 1) ||
        (a.firstWaiter?.sinceMs ?? 0) - (b.firstWaiter?.sinceMs ?? 0),
    )
    for (let isAny = true; isAny; ) {
      isAny = false
      for (const fleet of inTurn) {
        this.#deferred.delete(fleet)
        if (fleet.waiting === 0) continue
        if (this.#maybeStart(fleet, nowMs, fleet.oldestRunningMs(nowMs))) isAny = true
      }
    }
  }

  /** `instancesMin` uses free memory only: what others keep warm is worth no less. */
  keepMin(fleet: Fleet<C>, nowMs: number): void {
    const { demand } = fleet
    const min = this.#inventory.instancesMin(fleet)
    const dueMs = Math.max(fleet.backoffUntilMs, fleet.restartAtMs)
    while (
      fleet.usable + fleet.paused < min &&
      fleet.instances.size < demand.instancesMax &&
      nowMs >= dueMs
    ) {
      if (this.#inventory.starting >= this.#limits.startsMax || fleet.fetching > 0) break
      if (demand.memoryMb > this.#inventory.freeMb) break
      this.#inventory.start(fleet, nowMs)
    }
    if (fleet.usable + fleet.paused >= min) this.#short.delete(fleet)
    else this.#short.add(fleet)
  }
}
