/**
 * The pool decides, and does nothing: which instance takes a call, when one more is started, which
 * idle one is paused or makes room. It is pure and synchronous; time comes in as an argument,
 * decisions go out as effects that the runner carries out in their order.
 *
 * Always true after an operation: the memory of all instances fits the node; no call waits while an
 * instance of its function has a free slot, or is paused and not asked for; every call that waits
 * is assigned, failed or cancelled exactly once. A stopped instance counts as gone at once: a
 * runner that wants memory never to be used twice awaits the stops before a start that follows
 * them. What is reported of an instance after its stop is ignored, because the two can cross.
 */
import { assert, type ErrorCode } from '../../errors.ts'
import type { ThreadReading } from './blocking.ts'
import { type Demand, Fleet, type FnLoad, type PoolInstance, Waiter } from './fleet.ts'
import type { InstanceId } from './instance.ts'
import {
  type Effect,
  Inventory,
  type InventoryStats,
  type PoolLoad,
  type Strain,
} from './inventory.ts'
import { backoffMs, backoffMsMax, wantsStart } from './scale.ts'

export type { Demand, FnStats } from './fleet.ts'
export type { InstanceId } from './instance.ts'
export type { Effect, StopReason } from './inventory.ts'

export interface PoolLimits {
  readonly memoryMbMax: number
  /** Instances of the node that start at the same time. */
  readonly startsMax: number
  readonly cpus: number
  readonly waitingPerFnMax: number
  readonly waitingMax: number
  readonly waitMs: number
}

/** `waiting`: an `assign` or `fail` effect for the call follows, perhaps already with this turn. */
export type Placement = InstanceId | 'waiting' | 'busy' | 'too-large'

/** While calls wait, scaling and their deadlines are looked at this often; about two starts of a
 * process, so that a growing backlog is met as fast as instances can come. */
export const rescaleMs = 50

/** The least time between two scaling decisions that a function's arrivals cause. */
const rescaleMsMin = 5

const noEffects: readonly never[] = Object.freeze([])

export class Pool<C extends object> {
  readonly #limits: PoolLimits
  readonly #inventory: Inventory<C>
  readonly #waiters = new Map<C, Waiter<C>>()
  /** Functions with waiting calls. */
  readonly #hungry = new Set<Fleet<C>>()
  /** Functions that want an instance and found no memory, or too many starts under way. */
  readonly #blocked = new Set<Fleet<C>>()
  /** The least memory that a blocked function asks for, or less: a cheap reason not to look. */
  #blockedMbMin = Number.POSITIVE_INFINITY
  /** Functions with fewer instances than `instancesMin`. */
  readonly #short = new Set<Fleet<C>>()
  /** Lower bounds on when `tick` has work to do. */
  #shortWakeMs = Number.POSITIVE_INFINITY
  #waitWakeMs = Number.POSITIVE_INFINITY
  /** Whether the host's cores are busy, set by the runner. Slows growth beyond one per core. */
  isSaturated = false

  constructor(limits: PoolLimits) {
    assert(limits.startsMax >= 1, 'an instance may start')
    assert(limits.cpus >= 1, 'a node has a core')
    this.#limits = limits
    this.#inventory = new Inventory(limits.memoryMbMax)
  }

  /** When to call `tick` next; Infinity when nothing is due. Costs nothing to ask. */
  get nextWakeMs(): number {
    return Math.min(this.#inventory.idleWakeMs, this.#shortWakeMs, this.#waitWakeMs)
  }

  has(key: string): boolean {
    return this.#inventory.fleets.has(key)
  }

  /** Makes a function known; again is harmless, and takes a retired key back into use. */
  define(demand: Demand, nowMs: number): void {
    let fleet = this.#inventory.fleets.get(demand.key)
    if (fleet === undefined) {
      fleet = new Fleet(demand)
      this.#inventory.fleets.set(demand.key, fleet)
    } else if (!fleet.isRetired) return
    fleet.isRetired = false
    this.#inventory.noteEvictable(fleet)
    this.#keepMin(fleet, nowMs)
  }

  /** The function changed or is gone: what is idle stops now, what is busy when it is done. */
  retire(key: string, nowMs: number): void {
    const fleet = this.#inventory.fleets.get(key)
    if (fleet === undefined || fleet.isRetired) return
    fleet.isRetired = true
    this.#short.delete(fleet)
    this.#inventory.dismiss(fleet)
    this.#feed(nowMs)
  }

  /** SIGTERM: refuses new calls and stops what is idle. Waiting calls are still served. */
  drain(nowMs: number): void {
    this.#inventory.isDraining = true
    this.#short.clear()
    for (const fleet of this.#inventory.fleets.values()) this.#inventory.dismiss(fleet)
    this.#feed(nowMs)
  }

  /** Hot: no allocation and no search when an instance has a free slot. */
  acquire(key: string, call: C, nowMs: number): Placement {
    const fleet = this.#inventory.fleets.get(key)
    assert(fleet !== undefined, 'a function is defined before it is called')
    if (this.#inventory.isDraining) return 'busy'
    const instance = fleet.pick()
    if (instance === undefined) return this.#queue(fleet, call, nowMs)
    fleet.take(instance, nowMs)
    this.#inventory.noteEvictable(fleet)
    return instance.id
  }

  #queue(fleet: Fleet<C>, call: C, nowMs: number): Placement {
    const { demand, failure } = fleet
    if (demand.memoryMb > this.#limits.memoryMbMax) return 'too-large'
    assert(!this.#waiters.has(call), 'a call waits once')
    const isHelpless = fleet.usable + fleet.paused === 0
    if (failure !== undefined && isHelpless && nowMs < fleet.backoffUntilMs) {
      this.#fail(call, failure.code, failure.detail)
      return 'waiting'
    }
    if (fleet.waiting >= this.#limits.waitingPerFnMax) return 'busy'
    if (this.#waiters.size >= this.#limits.waitingMax) return 'busy'
    if (!this.#inventory.admits(fleet)) return 'busy'
    const waiter = new Waiter(call, fleet, nowMs)
    fleet.enqueue(waiter)
    this.#waiters.set(call, waiter)
    this.#hungry.add(fleet)
    this.#waitWakeMs = Math.min(this.#waitWakeMs, nowMs + rescaleMs)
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
    return 'waiting'
  }

  /** The caller of a waiting call went away. False when the call does not wait. */
  cancel(call: C, nowMs: number): boolean {
    const waiter = this.#waiters.get(call)
    if (waiter === undefined) return false
    const { fleet } = waiter
    this.#unqueue(waiter)
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) {
      this.#inventory.dismiss(fleet)
      this.#feed(nowMs)
    }
    return true
  }

  /** A start came to its good end. `canPause` says whether the instance may get `pause` effects. */
  ready(id: InstanceId, nowMs: number, canPause = false): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    const { fleet } = instance
    instance.canPause = canPause
    this.#inventory.setFetching(instance, false)
    fleet.startTime.add(nowMs - instance.startedMs)
    fleet.markReady(instance, nowMs)
    this.#inventory.starting -= 1
    fleet.startFailures = 0
    fleet.failure = undefined
    fleet.backoffUntilMs = 0
    this.#serve(instance, nowMs)
  }

  /** A paused instance runs again. */
  resumed(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    instance.fleet.markResumed(instance, nowMs)
    this.#serve(instance, nowMs)
  }

  /** A paused instance cannot be had back; it is stopped, and calls get another. */
  resumeFailed(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    assert(instance.phase === 'resuming', 'what is resumed was asked for')
    this.#inventory.stop(instance, 'unfit')
    this.#afterChange(instance.fleet, nowMs)
  }

  /** An instance runs that was to be paused. If it was to be resumed meanwhile, this ends that. */
  pauseFailed(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    instance.fleet.undoPause(instance, nowMs)
    this.#serve(instance, nowMs)
  }

  /** Gives an instance that became ready what waits for it. */
  #serve(instance: PoolInstance<C>, nowMs: number): void {
    const { fleet } = instance
    this.#fill(instance, nowMs)
    this.#inventory.noteEvictable(fleet)
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) this.#inventory.dismiss(fleet)
    this.#afterChange(fleet, nowMs)
  }

  /**
   * A start waits for something to be fetched, or does so no more. That takes nothing of this
   * machine that other starts need; but no further start of its function begins, to wait as well.
   */
  fetching(id: InstanceId, isFetching: boolean, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'starting') return
    this.#inventory.setFetching(instance, isFetching)
    this.#afterChange(instance.fleet, nowMs)
  }

  /** A start failed, and nothing of it is left. */
  failed(id: InstanceId, code: ErrorCode, detail: string | undefined, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    assert(instance.phase === 'starting', 'only a start can fail')
    const { fleet } = instance
    this.#inventory.remove(instance)
    // Starts that fail together count once: they say no more than one of them.
    if (nowMs >= fleet.backoffUntilMs) {
      fleet.startFailures += 1
      fleet.backoffUntilMs = nowMs + backoffMs(fleet.startFailures)
    }
    fleet.failure = { code, detail }
    if (fleet.usable === 0) {
      while (fleet.firstWaiter !== undefined) {
        const { call } = fleet.firstWaiter
        this.#unqueue(fleet.firstWaiter)
        this.#fail(call, code, detail)
      }
    }
    this.#afterChange(fleet, nowMs)
  }

  /** One call ended. `runMs` 0 says that it never ran. `unfit`: no further call goes there. */
  release(id: InstanceId, runMs: number, verdict: 'keep' | 'unfit', nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    const { fleet } = instance
    if (runMs > 0) {
      fleet.runTime.add(runMs)
      if (fleet.busy <= this.#limits.cpus) fleet.runTimeUncrowded.add(runMs)
    }
    fleet.give(instance, nowMs)
    if (verdict === 'keep') fleet.exits = 0
    else if (instance.phase === 'ready') fleet.doom(instance)
    if (instance.phase === 'doomed') {
      if (instance.running === 0) this.#inventory.stop(instance, 'unfit')
      this.#afterChange(fleet, nowMs)
      return
    }
    this.#fill(instance, nowMs)
    this.#inventory.noteEvictable(fleet)
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) {
      this.#inventory.dismiss(fleet)
      this.#feed(nowMs)
    } else if (this.#blocked.size > 0) this.#feed(nowMs)
  }

  /** The process exited by itself. Calls that ran on it are over; releasing them is harmless. */
  gone(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance === undefined) return
    if (instance.phase === 'starting') {
      this.failed(id, 'init-failed', undefined, nowMs)
      return
    }
    const { fleet } = instance
    if (instance.phase === 'ready') {
      fleet.exits = nowMs - instance.readyMs < backoffMsMax ? fleet.exits + 1 : 0
      if (fleet.exits > 0) fleet.restartAtMs = nowMs + backoffMs(fleet.exits)
    }
    this.#inventory.remove(instance)
    this.#afterChange(fleet, nowMs)
  }

  tick(nowMs: number): void {
    for (const fleet of this.#hungry) this.#expireWaiting(fleet, nowMs)
    if (nowMs >= this.#inventory.idleWakeMs) this.#inventory.rest(nowMs)
    this.#share(this.#hungry, nowMs)
    if (nowMs >= this.#shortWakeMs) this.#shortWakeMs = Number.POSITIVE_INFINITY
    for (const fleet of this.#short) this.#keepMin(fleet, nowMs)
    this.#waitWakeMs = this.#hungry.size > 0 ? nowMs + rescaleMs : Number.POSITIVE_INFINITY
  }

  /** Instances whose CPU time `observe` wants to know just now; a bounded number. */
  toMeasure(): InstanceId[] {
    return this.#inventory.toMeasure(this.#limits.cpus)
  }

  /** Takes the CPU times that `toMeasure` asked for; undefined where the host cannot tell. */
  observe(cpuMsOf: ReadonlyMap<InstanceId, number | undefined>, nowMs: number): void {
    const { cpus } = this.#limits
    for (const [fleet, share] of this.#inventory.sharesOf(cpuMsOf, nowMs)) {
      if (share === undefined) fleet.spread.giveUp(cpus)
      else fleet.spread.look(share, fleet.running, cpus, this.isSaturated)
      const isShort = fleet.usable < Math.min(fleet.spread.width, fleet.running)
      if (isShort && !this.#inventory.isClosing(fleet)) this.#grow(fleet, nowMs)
    }
  }

  /** Keeps calls away from instances that compute, as long as another one can be had. */
  findBlocked(threadOf: (id: InstanceId) => ThreadReading | undefined, nowMs: number): void {
    for (const instance of this.#inventory.suspects(nowMs)) {
      const { id, fleet, blockWatch, progressMs } = instance
      const isBlocked =
        blockWatch.look(threadOf(id), progressMs, nowMs) &&
        this.#inventory.hasStandIn(instance, this.#limits.cpus, nowMs)
      if (isBlocked === instance.isBlocked || instance.phase !== 'ready') continue
      fleet.setBlocked(instance, isBlocked)
      if (!isBlocked) this.#serve(instance, nowMs)
    }
  }

  get hasEffects(): boolean {
    return this.#inventory.effects.length > 0
  }

  /** What to do since the last time, in order. */
  takeEffects(): readonly Effect<C>[] {
    const { effects } = this.#inventory
    if (effects.length === 0) return noEffects
    this.#inventory.effects = []
    return effects
  }

  stats(): InventoryStats & { readonly waiting: number } {
    return { ...this.#inventory.stats(), waiting: this.#waiters.size }
  }

  /**
   * Starts instances ahead of calls that are about to come, for `places` of them at a time. False
   * while some are missing that may still be had.
   */
  warm(key: string, places: number, nowMs: number): boolean {
    const fleet = this.#inventory.fleets.get(key)
    if (fleet === undefined || this.#inventory.isClosing(fleet)) return true
    const { concurrency, instancesMax } = fleet.demand
    const wanted = Math.min(places, instancesMax * concurrency)
    const has = (instances: number) => instances * concurrency >= wanted
    while (!has(fleet.usable) && this.#grow(fleet, nowMs));
    return has(fleet.ready)
  }

  /** What one more call of a function would find; undefined when it is not known here. */
  loadOf(key: string, nowMs: number): FnLoad | undefined {
    return this.#inventory.fleets.get(key)?.load(nowMs)
  }

  load(nowMs: number): PoolLoad {
    return this.#inventory.load(this.#waiters.size, nowMs)
  }

  strain(nowMs: number): Strain {
    return this.#inventory.strain(nowMs)
  }

  /** Gives waiting calls the free slots of an instance. */
  #fill(instance: PoolInstance<C>, nowMs: number): void {
    const { fleet } = instance
    while (fleet.firstWaiter !== undefined && instance.running < fleet.demand.concurrency) {
      const { call } = fleet.firstWaiter
      this.#unqueue(fleet.firstWaiter)
      fleet.take(instance, nowMs)
      this.#inventory.effects.push({ do: 'assign', call, instance: instance.id })
    }
  }

  #fail(call: C, code: ErrorCode, detail?: string): void {
    this.#inventory.effects.push(
      detail === undefined ? { do: 'fail', call, code } : { do: 'fail', call, code, detail },
    )
  }

  #unqueue(waiter: Waiter<C>): void {
    const { fleet } = waiter
    fleet.unqueue(waiter)
    this.#waiters.delete(waiter.call)
    if (fleet.waiting > 0) return
    this.#hungry.delete(fleet)
    this.#blocked.delete(fleet)
  }

  #expireWaiting(fleet: Fleet<C>, nowMs: number): void {
    for (;;) {
      const waiter = fleet.firstWaiter
      if (waiter === undefined || nowMs - waiter.sinceMs < this.#limits.waitMs) break
      this.#unqueue(waiter)
      this.#fail(waiter.call, 'busy')
    }
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) this.#inventory.dismiss(fleet)
  }

  /** A paused instance is had back sooner than a new one, and at no cost. */
  #wake(fleet: Fleet<C>): void {
    const { concurrency } = fleet.demand
    while (fleet.paused > 0 && fleet.waiting > fleet.resuming * concurrency) {
      this.#inventory.resume(fleet)
    }
  }

  /** After an instance came or went: its function may need another, and so may others. */
  #afterChange(fleet: Fleet<C>, nowMs: number): void {
    this.#wake(fleet)
    this.#inventory.noteEvictable(fleet)
    this.#inventory.forgetIfOver(fleet)
    if (fleet.waiting > 0) this.#block(fleet)
    this.#feed(nowMs)
    this.#keepMin(fleet, nowMs)
  }

  /** Starts one more instance for waiting calls if they need it and the node has room. */
  #maybeStart(fleet: Fleet<C>, nowMs: number, oldestMs: number): boolean {
    const pressure = fleet.pressure(this.#limits.cpus, this.isSaturated, nowMs, oldestMs)
    if (!wantsStart(pressure)) return false
    return this.#grow(fleet, nowMs)
  }

  /** Resumes or starts one more, unless something forbids it; without room, `feed` tries again. */
  #grow(fleet: Fleet<C>, nowMs: number): boolean {
    if (fleet.paused > 0) {
      this.#inventory.resume(fleet)
      return true
    }
    if (fleet.instances.size >= fleet.demand.instancesMax) return false
    if (fleet.isRetired && fleet.usable > 0) return false
    if (nowMs < fleet.backoffUntilMs || fleet.fetching > 0) return false
    if (this.#inventory.starting >= this.#limits.startsMax || !this.#inventory.makeRoom(fleet)) {
      if (fleet.waiting > 0) this.#block(fleet)
      return false
    }
    fleet.pressedSinceMs = undefined
    this.#inventory.start(fleet, nowMs)
    return true
  }

  #block(fleet: Fleet<C>): void {
    this.#blocked.add(fleet)
    this.#blockedMbMin = Math.min(this.#blockedMbMin, fleet.demand.memoryMb)
  }

  /** Room or a start became free: functions that wait for it come first, then `instancesMin`. */
  #feed(nowMs: number): void {
    if (this.#inventory.starting >= this.#limits.startsMax) return
    if (this.#blocked.size === 0) this.#blockedMbMin = Number.POSITIVE_INFINITY
    else if (this.#inventory.freeMb + this.#inventory.evictableMb >= this.#blockedMbMin) {
      this.#share(this.#blocked, nowMs)
    }
    if (this.#short.size === 0) return
    for (const fleet of this.#short) if (this.#inventory.freeMb > 0) this.#keepMin(fleet, nowMs)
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
        this.#blocked.delete(fleet)
        if (fleet.waiting === 0) continue
        if (this.#maybeStart(fleet, nowMs, fleet.oldestRunningMs(nowMs))) isAny = true
      }
    }
  }

  /** `instancesMin` uses free memory only: what others keep warm is worth no less. */
  #keepMin(fleet: Fleet<C>, nowMs: number): void {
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
    else {
      this.#short.add(fleet)
      if (nowMs < dueMs) this.#shortWakeMs = Math.min(this.#shortWakeMs, dueMs)
    }
  }
}
