/**
 * Shares a full node between apps. Nothing here applies while memory is free or one app is alone.
 *
 * A function that needs an instance and finds no memory makes a claim, one function at a time.
 * Instances of apps that hold more memory then yield: once a call finishes there, they take no new
 * one, and are stopped after their last. Memory moves only towards an even split, so it does not
 * move back and forth. Where there is too little for an instance of each app, the apps alternate.
 * `instancesMin` protects from this, unless its app holds most of the node and locks another out.
 */
import type { Fleet, PoolInstance } from './fleet.ts'
import type { Inventory } from './inventory.ts'

/** The minimum lifetime of a function's last instance, in ms and in multiples of its start time. */
export const lifetimeFloorMs = 2000
const lifetimeStarts = 10
/** How long calls must have waited before a function that has an instance claims another. */
const backlogMs = 500
/** How long an idle instance of a small app counts as in use, to prevent repeated starts. */
export const idleGraceMs = 10_000
/** How long a first call waits for a claim before it evicts such an instance after all. */
const claimWaitMs = 5000

interface Claim<C extends object> {
  readonly fleet: Fleet<C>
  /** Surplus instances do not suffice, so functions may lose their last one. */
  takesLast: boolean
  /** Apps that have yielded, and so must not take the freed memory back. */
  readonly donors: Set<string>
}

export class Fairness<C extends object> {
  readonly #inventory: Inventory<C>
  /** An instance that has not drained in this time takes calls again, and another yields. */
  readonly #drainMsMax: number
  readonly #yielding = new Map<PoolInstance<C>, { claim: Claim<C>; sinceMs: number }>()
  #claim: Claim<C> | undefined

  constructor(inventory: Inventory<C>, waitMs: number) {
    this.#inventory = inventory
    this.#drainMsMax = waitMs / 2
  }

  get claimant(): Fleet<C> | undefined {
    return this.#claim?.fleet
  }

  /** Evicts idle instances of other functions as far as needed; false when that is not enough. */
  makeRoom(fleet: Fleet<C>, nowMs: number): boolean {
    if (this.isReservedAgainst(fleet)) return false
    if (this.#inventory.hasFreeMemory(fleet)) return true
    if (!this.canMakeRoom(fleet)) return false
    return this.#inventory.evictFor(fleet, this.#evictableFor(fleet, nowMs))
  }

  canMakeRoom(fleet: Fleet<C>): boolean {
    if (this.#inventory.canMakeRoom(fleet)) return true
    if (!hasNoInstance(fleet) || !this.#inventory.quotas.fits(fleet)) return false
    return this.#fitsWithout(this.#idleFor(fleet), fleet)
  }

  #fitsWithout(victims: readonly PoolInstance<C>[], fleet: Fleet<C>): boolean {
    return fleet.needMb <= this.#inventory.room.freeMbFor(fleet) + memoryOf(victims)
  }

  /** The idle instances of other functions. Kept ones are a last resort. */
  #idleFor(fleet: Fleet<C>): PoolInstance<C>[] {
    const surplus = this.#inventory.evictableFor(fleet)
    if (!hasNoInstance(fleet) || this.#fitsWithout(surplus, fleet)) return surplus
    const donors = this.#inventory.fleets.values().filter(one => this.#locksOut(one, fleet))
    // Each donor keeps one instance, or it could be the next to be locked out.
    const kept = donors.flatMap(one => one.unused().take(Math.max(0, one.ready + one.paused - 1)))
    return [...new Set([...surplus, ...kept, ...this.#inventory.room.sleepersFor(fleet)])]
  }

  /** `donor` keeps instances for an app with over half the node, and `claimant` needs less. */
  #locksOut(donor: Fleet<C>, claimant: Fleet<C>): boolean {
    if (donor.demand.instancesMin === 0 || donor.floor > 0 || !hasNoInstance(claimant)) return false
    const halfMb = this.#inventory.supply.totalMb / 2
    const askedMb = this.#heldMb(claimant) + claimant.needMb
    return this.#heldMb(donor) > halfMb && askedMb <= halfMb
  }

  /** Whether running calls of other apps hold enough memory that the function is entitled to. */
  canClaim(fleet: Fleet<C>, nowMs: number): boolean {
    if (!this.#inventory.quotas.mayGrow(fleet)) return false
    const reclaimableMb = this.#reclaimableMb(fleet, hasNoInstance(fleet))
    return reclaimableMb > 0 && reclaimableMb >= this.#missingMb(fleet, nowMs)
  }

  /** Keeps the claim while its function is among those that wait for room, or chooses the next. */
  choose(deferred: ReadonlySet<Fleet<C>>, nowMs: number): void {
    const current = this.claimant
    if (current === undefined && deferred.size === 0) return
    if (current === undefined || !deferred.has(current) || !this.canClaim(current, nowMs)) {
      const fleet = this.byPriority(deferred).find(one => this.#needsClaim(one, nowMs))
      this.#claim = fleet && { fleet, takesLast: false, donors: new Set() }
    }
    const claim = this.#claim
    if (claim === undefined) return
    claim.takesLast = this.#reclaimableMb(claim.fleet, false) < this.#missingMb(claim.fleet, nowMs)
  }

  #needsClaim(fleet: Fleet<C>, nowMs: number): boolean {
    if (!hasNoInstance(fleet) && waitedMs(fleet, nowMs) < backlogMs) return false
    return this.canClaim(fleet, nowMs) && this.#missingMb(fleet, nowMs) > 0
  }

  /** The function got an instance, or has no waiting calls any more. */
  releaseClaim(fleet: Fleet<C>): void {
    if (this.claimant === fleet) this.#claim = undefined
  }

  /**
   * The order in which functions get memory and starts: the claimant, those without any instance,
   * those of the app that holds least, and the one whose first call has waited longest.
   */
  byPriority(fleets: ReadonlySet<Fleet<C>>): Fleet<C>[] {
    const rank = (fleet: Fleet<C>) => (fleet === this.claimant ? -1 : Math.min(fleet.usable, 1))
    return Array.from(fleets).sort(
      (a, b) =>
        rank(a) - rank(b) ||
        this.#heldMb(a) - this.#heldMb(b) ||
        (a.firstWaiter?.sinceMs ?? 0) - (b.firstWaiter?.sinceMs ?? 0),
    )
  }

  /** Whether free memory is kept for a claim. Another app's first instance may still use it. */
  isReservedAgainst(fleet: Fleet<C>): boolean {
    const claim = this.#claim
    if (claim === undefined || claim.fleet === fleet) return false
    return this.#heldMb(fleet) > 0 || claim.donors.has(fleet.demand.appId)
  }

  /** Runs when a call has finished on a ready instance, and dooms it if it has to yield. */
  yieldIfClaimed(instance: PoolInstance<C>, nowMs: number): void {
    const claim = this.#claim
    if (claim === undefined || nowMs < instance.keptUntilMs) return
    const { fleet } = instance
    const { appId } = fleet.demand
    // An instance that is idle now is better than those that still drain, which can then stay.
    const draining = instance.running === 0 ? [] : this.#drainingFor(claim)
    if (memoryOf(draining) >= this.#missingMb(claim.fleet, nowMs, instance)) return
    const ofApp = draining.filter(other => other.fleet.demand.appId === appId)
    if (!this.#mayTake(claim.fleet, instance, this.#heldMb(fleet) - memoryOf(ofApp))) return
    if (fleet.usable <= this.#keptCount(fleet, claim.fleet, claim.takesLast)) return
    if (fleet.keepsLast && fleet.ready === 1) return
    const lifetimeMsMin = Math.max(
      lifetimeFloorMs,
      lifetimeStarts * (instance.readyMs - instance.startedMs),
    )
    if (fleet.usable === 1 && nowMs - instance.readyMs < Math.min(lifetimeMsMin, this.#drainMsMax))
      return
    fleet.doom(instance)
    claim.donors.add(appId)
    this.#yielding.set(instance, { claim, sinceMs: nowMs })
  }

  /** The instance has drained or is unfit. True if it was yielding. */
  forget(instance: PoolInstance<C>): boolean {
    return this.#yielding.delete(instance)
  }

  /** Yielding instances that should take calls again: they are not needed, or do not drain. */
  cancelStaleYields(nowMs: number): PoolInstance<C>[] {
    const found: PoolInstance<C>[] = []
    for (const [instance, { claim, sinceMs }] of this.#yielding) {
      const isLate = nowMs - sinceMs >= this.#drainMsMax
      if (claim === this.#claim && !isLate && instance.streams === 0) continue
      if (isLate) instance.keptUntilMs = nowMs + 2 * this.#drainMsMax
      this.#yielding.delete(instance)
      found.push(instance)
    }
    return found
  }

  #drainingFor(claim: Claim<C>): PoolInstance<C>[] {
    return [...this.#yielding.keys()].filter(one => this.#yielding.get(one)?.claim === claim)
  }

  #heldMb(fleet: Fleet<C>): number {
    return this.#inventory.quotas.chargedMbOf(fleet.demand.appId)
  }

  /** `justUsed` does not count as idle, because it is about to take its next call. */
  #missingMb(fleet: Fleet<C>, nowMs: number, justUsed?: PoolInstance<C>): number {
    const idleMb = memoryOf(this.#evictableFor(fleet, nowMs).filter(one => one !== justUsed))
    return fleet.needMb - this.#inventory.room.freeMbFor(fleet) - idleMb
  }

  /**
   * The idle instances that the function may evict. Those that another app has just used, and needs
   * for its share, are evicted only for a first instance that a larger app cannot yield in time.
   */
  #evictableFor(fleet: Fleet<C>, nowMs: number): PoolInstance<C>[] {
    const { appId } = fleet.demand
    const all = this.#idleFor(fleet)
    const unneeded = all.filter(
      one =>
        one.fleet.demand.appId === appId ||
        nowMs - one.idleSinceMs >= idleGraceMs ||
        this.#heldMb(one.fleet) - one.memoryMb >= this.#heldMb(fleet) + fleet.needMb,
    )
    if (!hasNoInstance(fleet) || unneeded.length === all.length) return unneeded
    const roomMb = this.#inventory.freeMb + memoryOf(unneeded) + this.#reclaimableMb(fleet, false)
    const canWait =
      fleet.waiting > 0 && waitedMs(fleet, nowMs) < Math.min(claimWaitMs, this.#drainMsMax)
    return canWait && roomMb >= fleet.needMb ? unneeded : all
  }

  #keptCount(fleet: Fleet<C>, claimant: Fleet<C>, takesLast: boolean): number {
    if (takesLast && this.#locksOut(fleet, claimant)) return 1
    return Math.max(this.#inventory.instancesMin(fleet), takesLast && !fleet.keepsLast ? 0 : 1)
  }

  /** `donorMb` is what the instance's app holds, without the instances that yield already. */
  #mayTake(claimant: Fleet<C>, instance: PoolInstance<C>, donorMb: number): boolean {
    // A stream may never end, so its instance might refuse calls without ever draining.
    if (instance.fleet.demand.appId === claimant.demand.appId || instance.streams > 0) return false
    const ownMb = this.#heldMb(claimant)
    if (hasNoInstance(claimant)) return donorMb > ownMb
    return donorMb - instance.memoryMb >= ownMb + claimant.needMb
  }

  /** The memory of busy and starting instances that could yield to the function. */
  #reclaimableMb(claimant: Fleet<C>, takesLast: boolean): number {
    const takenMb = new Map<string, number>()
    let sumMb = 0
    for (const fleet of this.#inventory.fleets.values()) {
      const { appId } = fleet.demand
      if (appId === claimant.demand.appId) continue
      let surplus = fleet.instances.size - this.#keptCount(fleet, claimant, takesLast)
      for (const instance of fleet.instances) {
        if (surplus <= 0) break
        if (instance.running === 0 && instance.phase !== 'starting') continue
        const beforeMb = takenMb.get(appId) ?? 0
        if (!this.#mayTake(claimant, instance, this.#heldMb(fleet) - beforeMb)) continue
        takenMb.set(appId, beforeMb + instance.memoryMb)
        sumMb += instance.memoryMb
        surplus -= 1
      }
    }
    return sumMb
  }
}

function hasNoInstance<C extends object>(fleet: Fleet<C>): boolean {
  return fleet.usable + fleet.paused === 0
}

function waitedMs<C extends object>({ firstWaiter }: Fleet<C>, nowMs: number): number {
  return firstWaiter === undefined ? 0 : nowMs - firstWaiter.sinceMs
}

function memoryOf(instances: readonly { readonly memoryMb: number }[]): number {
  return instances.reduce((sum, { memoryMb }) => sum + memoryMb, 0)
}

/**
 * When the node's queue is full: the function whose newest call makes way for one of `appId`. That
 * is the longest queue of the app with the most waiting calls, if that app has at least two more.
 */
export function queueToShorten<C extends object>(
  waiting: ReadonlySet<Fleet<C>>,
  appId: string,
): Fleet<C> | undefined {
  const counts = new Map<string, number>()
  const countOf = ({ demand }: Fleet<C>) => counts.get(demand.appId) ?? 0
  for (const fleet of waiting) counts.set(fleet.demand.appId, countOf(fleet) + fleet.waiting)
  let longest: Fleet<C> | undefined
  for (const fleet of waiting) {
    longest ??= fleet
    if ((countOf(fleet) - countOf(longest) || fleet.waiting - longest.waiting) > 0) longest = fleet
  }
  return longest && countOf(longest) > (counts.get(appId) ?? 0) + 1 ? longest : undefined
}
