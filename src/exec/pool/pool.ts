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
import { backoffMs, backoffMsMax } from './scale.ts'
import { Scaler } from './scaler.ts'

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

/** How often `tick` is due: about two starts of a process, so that a backlog is met in time. */
export const sweepMs = 50

const noEffects: readonly never[] = Object.freeze([])

export class Pool<C extends object> {
  readonly #limits: PoolLimits
  readonly #inventory: Inventory<C>
  readonly #waiters = new Map<C, Waiter<C>>()
  /** Functions with waiting calls. */
  readonly #hungry = new Set<Fleet<C>>()
  readonly #scaler: Scaler<C>

  constructor(limits: PoolLimits) {
    assert(limits.startsMax >= 1, 'an instance may start')
    assert(limits.cpus >= 1, 'a node has a core')
    this.#limits = limits
    this.#inventory = new Inventory(limits.memoryMbMax)
    this.#scaler = new Scaler(limits, this.#inventory)
  }

  /** Whether the host's cores are busy, set by the runner. Slows growth beyond one per core. */
  set isSaturated(isSaturated: boolean) {
    this.#scaler.isSaturated = isSaturated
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
    this.#scaler.keepMin(fleet, nowMs)
  }

  /** The function changed or is gone: what is idle stops now, what is busy when it is done. */
  retire(key: string, nowMs: number): void {
    const fleet = this.#inventory.fleets.get(key)
    if (fleet === undefined || fleet.isRetired) return
    fleet.isRetired = true
    this.#scaler.keepMin(fleet, nowMs)
    this.#inventory.dismiss(fleet)
    this.#scaler.feed(nowMs)
  }

  /** SIGTERM: refuses new calls and stops what is idle. Waiting calls are still served. */
  drain(nowMs: number): void {
    this.#inventory.isDraining = true
    for (const fleet of this.#inventory.fleets.values()) this.#inventory.dismiss(fleet)
    this.#scaler.feed(nowMs)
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
    if (!this.#hasRoomToWait(fleet) || !this.#inventory.admits(fleet)) return 'busy'
    const waiter = new Waiter(call, fleet, nowMs)
    fleet.enqueue(waiter)
    this.#waiters.set(call, waiter)
    this.#hungry.add(fleet)
    this.#scaler.queued(fleet, nowMs)
    return 'waiting'
  }

  #hasRoomToWait(fleet: Fleet<C>): boolean {
    const { waitingPerFnMax, waitingMax } = this.#limits
    return fleet.waiting < waitingPerFnMax && this.#waiters.size < waitingMax
  }

  /** The caller of a waiting call went away. False when the call does not wait. */
  cancel(call: C, nowMs: number): boolean {
    const waiter = this.#waiters.get(call)
    if (waiter === undefined) return false
    const { fleet } = waiter
    this.#unqueue(waiter)
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) {
      this.#inventory.dismiss(fleet)
      this.#scaler.feed(nowMs)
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
    this.#scaler.afterChange(instance.fleet, nowMs)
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
    this.#scaler.afterChange(fleet, nowMs)
  }

  /**
   * A start waits for something to be fetched, or does so no more. That takes nothing of this
   * machine that other starts need; but no further start of its function begins, to wait as well.
   */
  fetching(id: InstanceId, isFetching: boolean, nowMs: number): void {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'starting') return
    this.#inventory.setFetching(instance, isFetching)
    this.#scaler.afterChange(instance.fleet, nowMs)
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
    this.#scaler.afterChange(fleet, nowMs)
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
      this.#scaler.afterChange(fleet, nowMs)
      return
    }
    this.#fill(instance, nowMs)
    this.#inventory.noteEvictable(fleet)
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) {
      this.#inventory.dismiss(fleet)
      this.#scaler.feed(nowMs)
    } else if (this.#scaler.hasDeferred) this.#scaler.feed(nowMs)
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
    this.#scaler.afterChange(fleet, nowMs)
  }

  tick(nowMs: number): void {
    for (const fleet of this.#hungry) this.#expireWaiting(fleet, nowMs)
    if (nowMs >= this.#inventory.idleWakeMs) this.#inventory.rest(nowMs)
    this.#scaler.tick(this.#hungry, nowMs)
  }

  /** Instances whose CPU time `observe` wants to know just now; a bounded number. */
  toMeasure(): InstanceId[] {
    return this.#inventory.toMeasure(this.#limits.cpus)
  }

  /** Takes the CPU times that `toMeasure` asked for; undefined where the host cannot tell. */
  observe(cpuMsOf: ReadonlyMap<InstanceId, number | undefined>, nowMs: number): void {
    this.#scaler.observe(cpuMsOf, nowMs)
  }

  /** Keeps calls from instances that compute, while another can be had. True if there are any. */
  findBlocked(threadOf: (id: InstanceId) => ThreadReading | undefined, nowMs: number): boolean {
    let isAny = false
    for (const instance of this.#inventory.suspects(nowMs)) {
      const { id, fleet, blockWatch, progressMs, phase, running, idleSinceMs } = instance
      if (phase !== 'ready') continue
      const isBlocked =
        blockWatch.look(threadOf(id), progressMs, nowMs) &&
        this.#inventory.hasStandIn(instance, this.#limits.cpus, nowMs)
      isAny ||= isBlocked
      if (isBlocked !== instance.isBlocked) {
        fleet.setBlocked(instance, isBlocked)
        if (!isBlocked) this.#serve(instance, nowMs)
      } else if (running === 0 && nowMs - idleSinceMs >= fleet.demand.idleTimeoutMs) {
        // The computation belongs to no call, so no call's timeout would end it.
        this.#inventory.stop(instance, 'idle')
        this.#scaler.afterChange(fleet, nowMs)
      }
    }
    return isAny
  }

  /** Whether a call of this age should leave its instance, and would not be refused for it. */
  mayRecall(id: InstanceId, ageMs: number): boolean {
    const instance = this.#inventory.find(id)
    if (instance?.phase !== 'ready' || !instance.isBlocked) return false
    if (ageMs >= this.#limits.waitMs || this.#inventory.isClosing(instance.fleet)) return false
    return this.#hasRoomToWait(instance.fleet)
  }

  /** A call has left its instance, as `mayRecall` allowed. `acquire` follows. */
  recalled(id: InstanceId, nowMs: number): void {
    const instance = this.#inventory.find(id)
    instance?.fleet.recall(instance, nowMs)
  }

  get memoryMbFree(): number {
    return this.#inventory.freeMb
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
    while (!has(fleet.usable) && this.#scaler.grow(fleet, nowMs));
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
    this.#scaler.satisfied(fleet)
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
}
