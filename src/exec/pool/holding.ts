/** What one version of a function holds on this node, as rollouts need to know it. */
import type { Fleet } from './fleet.ts'
import type { Inventory } from './inventory.ts'

export interface Holding {
  /** Instances that have started, including paused ones. */
  readonly ready: number
  readonly busy: number
  readonly starting: number
  /** Its last start failed. */
  readonly hasFailed: boolean
  /** The memory of its instances that cannot be evicted. */
  readonly keptMb: number
  /** The memory that is free for another instance, or that an eviction would free. */
  readonly roomMb: number
}

/** Instances that are kept beyond `instancesMin`. */
export type Keep = Partial<Pick<Fleet<object>, 'floor' | 'keepsOne'>>

const noHolding: Holding = {
  ready: 0,
  busy: 0,
  starting: 0,
  hasFailed: false,
  keptMb: 0,
  roomMb: 0,
}

export function holdingOf<C extends object>(inventory: Inventory<C>, key: string): Holding {
  const fleet = inventory.fleets.get(key)
  if (fleet === undefined) return noHolding
  const { busy, starting, evictableMb, demand } = fleet
  const nodeRoomMb = inventory.freeMb + inventory.evictableMb - evictableMb
  return {
    ready: fleet.ready + fleet.paused + fleet.resuming,
    busy,
    starting,
    hasFailed: fleet.failure !== undefined,
    keptMb: fleet.instances.size * demand.memoryMb - evictableMb,
    roomMb: Math.min(nodeRoomMb, inventory.quotas.roomMb(demand.appId, fleet)),
  }
}
