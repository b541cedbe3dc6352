/**
 * Decides who may have the node's memory while services compete for it. Pure. The first instance
 * of a service comes before workers, commands and extra instances.
 */

import { marginShare } from './estimates.ts'
import type { Fleet, PoolInstance } from './fleet.ts'
import type { InstanceId } from './instance.ts'
import type { Quotas } from './quotas.ts'
import { Vacancies } from './vacancies.ts'

/** The part of the inventory that these decisions read. */
interface Inventory<C extends object> {
  readonly fleets: ReadonlyMap<string, Fleet<C>>
  readonly quotas: Quotas<C>
  readonly supply: Supply
  readonly freeMb: number
  readonly evictableMb: number
  instancesKept(fleet: Fleet<C>): number
}

/** What the measurements of the host and of the processes say about the node's memory. */
export interface Supply {
  /** What all charges may add up to now. */
  readonly totalMb: number
  /**
   * The growth of the processes that are still filling the node. A first instance may treat this
   * memory as free, so that a leak does not keep the other apps from starting.
   */
  readonly suspectedMb: number
  /** A process is being ended for memory, which gives it no claim to the room that it had. */
  readonly isEnding: boolean
  /** By function: its instances that were running before fnd started, and need no room. */
  readonly survivors: ReadonlyMap<string | undefined, number>
}

export function fixedSupply(totalMb: number): Supply {
  return { totalMb, suspectedMb: 0, isEnding: false, survivors: new Map() }
}

/** The memory of a process that is not an instance. */
export interface Reserved {
  readonly appId: string
  /** What the process counts against its app's quota. */
  readonly quotaMb: number
  /** What the process counts against the node at first. */
  readonly chargeMb: number
  /** A worker can be ended to make room for the first instance of a service. */
  readonly isWorker: boolean
}

export interface ProcessRoom {
  readonly nodeMb: number
  /** By app, for those that have a quota and hold memory. */
  readonly quotaMb: Readonly<Record<string, number>>
}

export type Standing = 'last' | 'extra' | 'doomed'

export class Room<C extends object> {
  readonly services = new Set<Fleet<C>>()
  readonly vacancies = new Vacancies(this.services)
  /** The processes that are not instances, with the present charge of each. */
  readonly reserved = new Map<Reserved, number>()
  readonly #inventory: Inventory<C>
  /** By function: `overdraftMb` when an instance of the service last ended. */
  readonly #creditsMb = new Map<string | undefined, number>()

  constructor(inventory: Inventory<C>) {
    this.#inventory = inventory
  }

  /** How far the margins exceed the node's total. 0 if the use itself does. */
  get overdraftMb(): number {
    const { freeMb, supply } = this.#inventory
    return -freeMb > supply.totalMb * marginShare ? 0 : Math.max(0, -freeMb)
  }

  /** Margins only keep newcomers out, so a service may start again in the room that it had. */
  beforeRemoval({ fleet, phase }: PoolInstance<C>): void {
    if (phase === 'starting' || !(fleet.keepsLast || this.vacancies.isLastOf(fleet))) return
    const hasClaim = this.overdraftMb > 0 && !this.#inventory.supply.isEnding
    if (hasClaim) this.#creditsMb.set(fleet.demand.fnId, this.overdraftMb)
    else this.#creditsMb.delete(fleet.demand.fnId)
  }

  tick(nowMs: number): void {
    this.vacancies.tick(nowMs, fleet => fleet.needMb <= this.roomMbFor(fleet))
  }

  creditMbOf({ demand }: Fleet<C>): number {
    return Math.max(this.#creditsMb.get(demand.fnId) ?? 0, this.#inventory.supply.suspectedMb)
  }

  /** Whether the next instance of the function takes over one that is running already. */
  hasSurvivor({ demand, instances }: Fleet<C>): boolean {
    const { survivors } = this.#inventory.supply
    return survivors.size > 0 && instances.size < (survivors.get(demand.fnId) ?? 0)
  }

  /** The free memory that the next instance of `fleet` may take, or without it, a process. */
  freeMbFor(fleet: Fleet<C> | undefined): number {
    const { freeMb, evictableMb, quotas, supply } = this.#inventory
    if (fleet !== undefined && this.hasSurvivor(fleet)) return Math.max(freeMb, fleet.needMb)
    if (this.services.size + supply.suspectedMb === 0) return freeMb
    if (fleet !== undefined && quotas.isFirst(fleet)) {
      return this.vacancies.leftMbFor(fleet, freeMb + this.creditMbOf(fleet))
    }
    let leftMb = freeMb
    for (const service of this.services) {
      if (service === fleet || !this.#isMissing(service)) continue
      // A service that cannot fit anyway must not keep everything else from starting.
      const mayFit =
        service.needMb - this.creditMbOf(service) <=
        leftMb + evictableMb + this.workersMbFor(service)
      if (mayFit) leftMb -= service.needMb
    }
    return leftMb
  }

  /** All that the next instance of the function can get on the node. */
  roomMbFor(fleet: Fleet<C>): number {
    return this.#idleRoomMbFor(fleet) + (this.#isMissing(fleet) ? this.workersMbFor(fleet) : 0)
  }

  unmetNeedsMb(): Record<string, number> {
    const needsMb: Record<string, number> = {}
    for (const { instances, needMb, demand } of this.services) {
      if (instances.size === 0 && needMb > this.#inventory.freeMb) needsMb[demand.key] = needMb
    }
    return needsMb
  }

  fitsInPlaceOfWorkers(fleet: Fleet<C>): boolean {
    const workersMb = this.workersMbFor(fleet)
    return workersMb > 0 && fleet.needMb <= this.#idleRoomMbFor(fleet) + workersMb
  }

  /** What workers must give up, so that the next service without an instance can start. */
  wantedFromWorkersMb(): number {
    for (const service of this.services) {
      if (!this.#isMissing(service) || !this.fitsInPlaceOfWorkers(service)) continue
      const wantedMb = service.needMb - this.#idleRoomMbFor(service)
      if (wantedMb > 0) return wantedMb
    }
    return 0
  }

  workersMbFor(fleet: Fleet<C>): number {
    if (!fleet.keepsLast || !this.#inventory.quotas.isFirst(fleet)) return 0
    let sumMb = 0
    for (const [{ isWorker }, chargeMb] of this.reserved) if (isWorker) sumMb += chargeMb
    return sumMb
  }

  /** The idle last instances that may stop early, so that `fleet` gets its first instance. */
  sleepersFor(fleet: Fleet<C>): PoolInstance<C>[] {
    return this.idleLastFor(fleet).filter(one => !one.fleet.keepsOne)
  }

  /** The idle last instances of services without state, if `fleet` needs its first instance. */
  idleLastFor(fleet: Fleet<C>): PoolInstance<C>[] {
    if (this.services.size === 0 || !this.#inventory.quotas.isFirst(fleet)) return []
    return [...this.services].flatMap(one => [...one.unused()].slice(one.evictable, one.yielding))
  }

  /** Marks, among all versions of each function, the one instance that it needs most. */
  standings(): Map<InstanceId, Standing> {
    const all = [...this.#inventory.fleets.values()].flatMap(fleet => [...fleet.instances])
    const standings = new Map<InstanceId, Standing>()
    const seen = new Set<string>()
    for (const { id, phase, fleet, running } of all.sort(mostNeededFirst)) {
      const { key, fnId = key, isService } = fleet.demand
      const isLast = !seen.has(fnId) && (isService === true || running > 0)
      seen.add(fnId)
      if (phase === 'doomed') standings.set(id, 'doomed')
      else standings.set(id, isLast ? 'last' : 'extra')
    }
    return standings
  }

  #idleRoomMbFor(fleet: Fleet<C>): number {
    const sleepersMb = this.sleepersFor(fleet).reduce((sum, { memoryMb }) => sum + memoryMb, 0)
    return this.freeMbFor(fleet) + this.#inventory.evictableMb - fleet.evictableMb + sleepersMb
  }

  /** Whether a service should have an instance and has none, although its quota allows one. */
  #isMissing(fleet: Fleet<C>): boolean {
    if (!fleet.keepsLast || fleet.instances.size > 0) return false
    const { quotas } = this.#inventory
    if (fleet.waiting > 0) return quotas.fits(fleet)
    return this.#inventory.instancesKept(fleet) > 0 && quotas.hasFree(fleet)
  }
}

function mostNeededFirst<C extends object>(a: PoolInstance<C>, b: PoolInstance<C>): number {
  const rankOf = ({ phase, fleet }: PoolInstance<C>): number => {
    if (phase === 'doomed' || fleet.isRetired || fleet.demand.isIsolated) return 2
    return phase === 'starting' ? 1 : 0
  }
  return rankOf(a) - rankOf(b) || b.running - a.running || a.id - b.id
}
