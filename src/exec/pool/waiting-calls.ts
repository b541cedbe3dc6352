/** The calls that wait for a slot, within the limits of the pool. Pure. */
import type { ErrorCode } from '../../base/errors.ts'
import { queueToShorten } from './fairness.ts'
import type { Fleet, PoolInstance, Waiter } from './fleet.ts'
import type { Inventory } from './inventory.ts'
import type { Scaler } from './scaler.ts'

interface WaitLimits {
  readonly waitingPerFnMax: number
  readonly waitingMax: number
  readonly waitMs: number
}

export class WaitingCalls<C extends object> {
  /** Functions with waiting calls. */
  readonly fleets = new Set<Fleet<C>>()
  readonly #waiters = new Map<C, Waiter<C>>()
  readonly #limits: WaitLimits
  readonly #inventory: Inventory<C>
  readonly #scaler: Scaler<C>

  constructor(limits: WaitLimits, inventory: Inventory<C>, scaler: Scaler<C>) {
    this.#limits = limits
    this.#inventory = inventory
    this.#scaler = scaler
  }

  get size(): number {
    return this.#waiters.size
  }

  has(call: C): boolean {
    return this.#waiters.has(call)
  }

  hasRoom(fleet: Fleet<C>): boolean {
    const { waitingPerFnMax, waitingMax } = this.#limits
    return fleet.waiting < waitingPerFnMax && this.#waiters.size < waitingMax
  }

  /** In a full queue, a call takes the position of the newest call of an app that has far more. */
  makeRoom(fleet: Fleet<C>): boolean {
    if (this.hasRoom(fleet)) return true
    if (fleet.waiting >= this.#limits.waitingPerFnMax) return false
    const displaced = queueToShorten(this.fleets, fleet.demand.appId)?.lastWaiter
    if (displaced === undefined) return false
    this.fail(this.#dequeue(displaced), 'busy')
    this.#stopIfClosing(displaced.fleet)
    return true
  }

  add(waiter: Waiter<C>): void {
    const { fleet, call, sinceMs } = waiter
    fleet.enqueue(waiter)
    this.#waiters.set(call, waiter)
    this.fleets.add(fleet)
    this.#scaler.onQueued(fleet, sinceMs)
  }

  /** Returns the function that the call was waiting for; undefined if it was not waiting. */
  remove(call: C): Fleet<C> | undefined {
    const waiter = this.#waiters.get(call)
    if (waiter !== undefined) this.#dequeue(waiter)
    return waiter?.fleet
  }

  /** Gives waiting calls the free slots of an instance. */
  fill(instance: PoolInstance<C>, nowMs: number): void {
    const { fleet } = instance
    while (fleet.firstWaiter !== undefined && instance.running < fleet.demand.concurrency) {
      this.#assign(fleet.firstWaiter, instance, nowMs)
    }
    if (fleet.demand.mayOverbook) this.overbook(fleet, nowMs)
  }

  /** Assigns the waiting calls that need no slot, as far as the function may be overbooked. */
  overbook(fleet: Fleet<C>, nowMs: number): void {
    for (let next = fleet.firstWaiter; next !== undefined;) {
      const waiter = next
      next = waiter.next
      if (waiter.needsSlot) continue
      const instance = this.#inventory.overbooking.pick(fleet)
      if (instance === undefined) return
      this.#assign(waiter, instance, nowMs)
    }
  }

  #assign(waiter: Waiter<C>, instance: PoolInstance<C>, nowMs: number): void {
    const { fleet } = waiter
    const call = this.#dequeue(waiter)
    fleet.take(instance, nowMs, fleet.demand.mayOverbook)
    this.#inventory.effects.push({ do: 'assign', call, instance: instance.id })
  }

  fail(call: C, code: ErrorCode, detail?: string): void {
    this.#inventory.effects.push(
      detail === undefined ? { do: 'fail', call, code } : { do: 'fail', call, code, detail },
    )
  }

  failAll(fleet: Fleet<C>, code: ErrorCode, detail: string | undefined): void {
    while (fleet.firstWaiter !== undefined)
      this.fail(this.#dequeue(fleet.firstWaiter), code, detail)
  }

  /** Fails the calls that have waited too long. */
  expire(nowMs: number): void {
    for (const fleet of this.fleets) {
      while (fleet.firstWaiter && nowMs - fleet.firstWaiter.sinceMs >= this.#limits.waitMs) {
        const shortage = this.#inventory.quotas.shortageOf(fleet)
        this.fail(this.#dequeue(fleet.firstWaiter), shortage ? 'quota-reached' : 'busy', shortage)
      }
      this.#stopIfClosing(fleet)
    }
  }

  #stopIfClosing(fleet: Fleet<C>): void {
    if (fleet.waiting === 0 && this.#inventory.isClosing(fleet)) this.#inventory.stopUnused(fleet)
  }

  #dequeue(waiter: Waiter<C>): C {
    const { fleet, call } = waiter
    fleet.dequeue(waiter)
    this.#waiters.delete(call)
    if (fleet.waiting === 0) {
      this.fleets.delete(fleet)
      this.#scaler.onQueueEmpty(fleet)
    }
    return call
  }
}
