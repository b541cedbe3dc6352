/** What one version of a function holds on this node, as rollouts need to know it. */
import type { Fleet } from './fleet.ts'
import type { Inventory } from './inventory.ts'

export interface Holding {
  /** Instances that have started, including paused ones. */
  readonly ready: number
  readonly busy: number
  readonly starting: number
  /** Instances that have done their work, and are not replaced. */
  readonly finished?: number
  /** The version's last start failed. */
  readonly hasFailed: boolean
  /** The summed memory limits of the instances that cannot be evicted. */
  readonly keptMb: number
  /** What the instances that cannot be evicted count against the node. */
  readonly keptChargeMb: number
  /**
   * Another instance fits the node and the quota, perhaps after evictions, if its limit is at most
   * this. For a service it includes the part of the limit that is not charged.
   */
  readonly roomMb: number
  /** What another instance would count against the node. */
  readonly needMb: number
  /** How much of `needMb` the node lacks, for an instance that replaces another. */
  readonly missingMb: number
}

/** Instances that are kept beyond `instancesMin`. */
export type Keep = Partial<Pick<Fleet<object>, 'floor' | 'keepsOne' | 'share'>>

const noHolding: Holding = {
  ready: 0,
  busy: 0,
  starting: 0,
  hasFailed: false,
  keptMb: 0,
  keptChargeMb: 0,
  roomMb: 0,
  needMb: 0,
  missingMb: 0,
}

export function holdingOf<C extends object>(inventory: Inventory<C>, key: string): Holding {
  const fleet = inventory.fleets.get(key)
  if (fleet === undefined) return noHolding
  const { busy, starting, evictable, evictableMb, needMb, demand } = fleet
  const spareMb = inventory.room.roomMbFor(fleet) - needMb
  const chargeMb = fleet.instances.values().reduce((sum, { memoryMb }) => sum + memoryMb, 0)
  const early = [...fleet.instances].filter(one => one.isEarly && one.phase === 'ready').length
  return {
    ready: fleet.ready + fleet.paused + fleet.resuming - early,
    busy,
    starting: starting + early,
    ...(fleet.finished > 0 && { finished: fleet.finished }),
    hasFailed: fleet.failure !== undefined,
    keptMb: (fleet.instances.size - evictable) * demand.memoryMb,
    keptChargeMb: chargeMb - evictableMb,
    needMb,
    missingMb: Math.max(0, -spareMb - (demand.isService ? inventory.room.overdraftMb : 0)),
    roomMb: Math.min(demand.memoryMb + spareMb, inventory.quotas.roomMb(demand.appId, fleet)),
  }
}
