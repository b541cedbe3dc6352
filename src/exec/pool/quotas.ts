/**
 * Accounts for the memory of each app, and decides what its quota allows. Pure.
 *
 * An app at its quota makes room only among its own instances. Its functions that have none get
 * their first one in the order in which their calls arrived, and the others yield for that.
 */
import { policyOf } from '../policy.ts'
import type { Fleet, PoolInstance } from './fleet.ts'

/** Returns an app's quota on this node; Infinity if it has none. */
export type QuotaOf = (appId: string) => number

export interface QuotaUse {
  readonly appId: string
  readonly quotaMb: number
  readonly usedMb: number
  /** What is free, or held by idle instances. */
  readonly roomMb: number
}

interface Account<C extends object> {
  readonly fleets: Set<Fleet<C>>
  /** The summed memory limits of the app's instances. */
  instancesMb: number
  /** What the app's instances count against the node. */
  chargedMb: number
  /** Memory of processes outside the pool. */
  reservedMb: number
}

/** The minimum lifetime of a function's last instance. */
const lifetimeFloorMs = 2000
const unlimited = Number.POSITIVE_INFINITY

export class Quotas<C extends object> {
  readonly #quotaMbOf: QuotaOf
  readonly #accounts = new Map<string, Account<C>>()

  constructor(quotaMbOf: QuotaOf = () => unlimited) {
    this.#quotaMbOf = quotaMbOf
  }

  add(fleet: Fleet<C>): void {
    this.#change(fleet.demand.appId, account => account.fleets.add(fleet))
  }

  forget(fleet: Fleet<C>): void {
    this.#change(fleet.demand.appId, account => account.fleets.delete(fleet))
  }

  addMemory(appId: string, kind: 'instancesMb' | 'chargedMb' | 'reservedMb', mb: number): void {
    this.#change(appId, account => {
      account[kind] += mb
    })
  }

  #change(appId: string, change: (account: Account<C>) => void): void {
    const account = this.#accounts.get(appId) ?? {
      fleets: new Set(),
      instancesMb: 0,
      chargedMb: 0,
      reservedMb: 0,
    }
    change(account)
    if (account.fleets.size + account.reservedMb === 0) this.#accounts.delete(appId)
    else this.#accounts.set(appId, account)
  }

  fleetsOf(appId: string): Fleet<C>[] {
    return [...(this.#accounts.get(appId)?.fleets ?? [])]
  }

  chargedMbOf(appId: string): number {
    return this.#accounts.get(appId)?.chargedMb ?? 0
  }

  #usedMb(appId: string): number {
    const account = this.#accounts.get(appId)
    return account === undefined ? 0 : account.instancesMb + account.reservedMb
  }

  /** Negative after the quota was lowered. */
  freeMb(appId: string): number {
    return this.#quotaMbOf(appId) - this.#usedMb(appId)
  }

  hasFree({ demand }: Fleet<C>): boolean {
    return demand.memoryMb <= this.freeMb(demand.appId)
  }

  /** Whether the function has no instance, and its next one would not overlap one it replaces. */
  isFirst({ instances, demand }: Fleet<C>): boolean {
    if (instances.size > 0 || demand.isIsolated) return false
    const isReplaced = (one: Fleet<C>) => one.instances.size > 0 && (one.floor > 0 || one.isRetired)
    const { appId, fnId } = demand
    return !this.fleetsOf(appId).some(one => one.demand.fnId === fnId && isReplaced(one))
  }

  /** What is free, and what evictions free for an instance of `fleet`, or else for a process. */
  roomMb(appId: string, fleet?: Fleet<C>): number {
    const freeMb = this.freeMb(appId)
    if (freeMb === unlimited) return unlimited
    // The functions and services of an app evict each other if its quota cannot hold them all.
    const kind = fleet !== undefined && this.isFirst(fleet) ? 'yielding' : 'evictable'
    return freeMb + this.#idleMb(appId, kind, fleet)
  }

  #idleMb(appId: string, kind: 'yielding' | 'evictable', except?: Fleet<C>): number {
    const others = this.fleetsOf(appId).filter(one => one !== except)
    return sumOf(others, one => one[kind] * one.demand.memoryMb)
  }

  /** Whether the quota has room for another instance. */
  fits(fleet: Fleet<C>): boolean {
    return fleet.demand.memoryMb <= this.roomMb(fleet.demand.appId, fleet)
  }

  /** Like `fits`, but room that an earlier function needs for its first instance is taken. */
  mayGrow(fleet: Fleet<C>): boolean {
    const { appId, memoryMb } = fleet.demand
    const leftMb = this.roomMb(appId, fleet) - memoryMb
    if (leftMb < 0 || leftMb === unlimited) return leftMb >= 0
    const first = this.#firstInLine(appId)
    return first === undefined || first === fleet || first.demand.memoryMb <= leftMb
  }

  /** False if processes, kept instances and streams leave no room, so waiting is useless. */
  mayEverFit(fleet: Fleet<C>): boolean {
    const { appId, memoryMb } = fleet.demand
    const keptMb = sumOf(this.fleetsOf(appId), one => {
      if (one === fleet || one.isRetired) return 0
      const connected = sumOf([...one.instances], ({ streams }) => Math.min(1, streams))
      return Math.max(connected, Math.min(one.instances.size, keptOf(one))) * one.demand.memoryMb
    })
    const reservedMb = this.#accounts.get(appId)?.reservedMb ?? 0
    return memoryMb + keptMb + reservedMb <= this.#quotaMbOf(appId)
  }

  /** Says why the function's calls wait, if its quota is the reason. */
  shortageOf(fleet: Fleet<C>): string | undefined {
    const { appId, memoryMb } = fleet.demand
    if (fleet.instances.size >= fleet.instancesMax || this.mayGrow(fleet)) return undefined
    const use = `it uses ${this.#usedMb(appId)} of ${this.#quotaMbOf(appId)} MiB on this node`
    return `${use}, and another instance needs ${memoryMb} MiB`
  }

  /** Whether an instance that has just finished a call must make way for another function. */
  mustYield(instance: PoolInstance<C>, nowMs: number): boolean {
    const { fleet, running, streams, readyMs } = instance
    const first = this.#starved(fleet.demand.appId)
    if (first === undefined || streams > 0 || fleet.usable <= keptOf(fleet)) return false
    if (fleet.usable > 1) return true
    // A function's last instance lives for at least `lifetimeFloorMs`, and serves the calls that
    // came earlier.
    return (
      running === 0 && nowMs - readyMs >= lifetimeFloorMs && sinceMsOf(first) < sinceMsOf(fleet)
    )
  }

  /**
   * The instances that must stop: those beyond a quota that was lowered, the least used first, and
   * those that only sessions keep after a redeploy, if the app has no other room.
   */
  surplus(): PoolInstance<C>[] {
    const found: PoolInstance<C>[] = []
    for (const appId of this.#accounts.keys()) {
      const freeMb = this.freeMb(appId)
      const isStarved = freeMb !== unlimited && this.#starved(appId) !== undefined
      if (freeMb >= 0 && !isStarved) continue
      let excessMb = -freeMb - this.#doomedMb(appId)
      for (const { instance } of this.fleetsOf(appId).flatMap(byUse).sort(dispensableFirst)) {
        const { isHeld, fleet } = instance
        if (excessMb <= 0 && !(isStarved && isHeld && fleet.isRetired)) continue
        found.push(instance)
        excessMb -= fleet.demand.memoryMb
      }
    }
    return found
  }

  /** The apps that have a quota and hold memory. */
  uses(): QuotaUse[] {
    const uses: QuotaUse[] = []
    for (const appId of this.#accounts.keys()) {
      const [quotaMb, usedMb] = [this.#quotaMbOf(appId), this.#usedMb(appId)]
      if (quotaMb === unlimited || usedMb === 0) continue
      const roomMb = quotaMb - usedMb + this.#idleMb(appId, 'yielding')
      uses.push({ appId, quotaMb, usedMb, roomMb })
    }
    return uses
  }

  /** The function without any instance whose calls have waited longest. */
  #firstInLine(appId: string): Fleet<C> | undefined {
    return this.fleetsOf(appId)
      .filter(one => one.waiting > 0 && one.instances.size === 0)
      .sort((a, b) => sinceMsOf(a) - sinceMsOf(b))
      .find(one => this.mayEverFit(one))
  }

  /** The result of `#firstInLine`, unless it has room or will once the doomed instances stop. */
  #starved(appId: string): Fleet<C> | undefined {
    const first = this.#firstInLine(appId)
    const isShort =
      first && first.demand.memoryMb > this.roomMb(appId, first) + this.#doomedMb(appId)
    return isShort ? first : undefined
  }

  #doomedMb(appId: string): number {
    const instances = this.fleetsOf(appId).flatMap(fleet => [...fleet.instances])
    return sumOf(instances, ({ phase, fleet }) => (phase === 'doomed' ? fleet.demand.memoryMb : 0))
  }
}

function keptOf<C extends object>({ isRetired, demand }: Fleet<C>): number {
  const { keepsLastInstance } = policyOf(demand, 'instance')
  return isRetired ? 0 : Math.max(demand.instancesMin, keepsLastInstance ? 1 : 0)
}

function sinceMsOf<C extends object>({ firstWaiter }: Fleet<C>): number {
  return firstWaiter?.sinceMs ?? unlimited
}

interface Ranked<C extends object> {
  readonly instance: PoolInstance<C>
  /** The instance is one of its function's `instancesMin`, or the last one that holds its state. */
  readonly isKept: boolean
}

function byUse<C extends object>(fleet: Fleet<C>): Ranked<C>[] {
  return [...fleet.instances]
    .filter(({ phase }) => phase !== 'doomed')
    .sort((a, b) => b.running - a.running)
    .map((instance, at) => ({ instance, isKept: at < keptOf(fleet) }))
}

function dispensableFirst<C extends object>(a: Ranked<C>, b: Ranked<C>): number {
  return Number(a.isKept) - Number(b.isKept) || a.instance.running - b.instance.running
}

function sumOf<T>(items: readonly T[], amountOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + amountOf(item), 0)
}
