/**
 * Lets the instances of a web service take calls beyond their slots. Event streams and long polls
 * only wait, but look from outside like the calls of a server that has fallen behind. So a full
 * instance is probed, and a function is overbooked only while none of its instances is slow to
 * respond. Otherwise its calls wait for slots, which starts instances here or on other nodes.
 */
import type { Fleet, PoolInstance } from './fleet.ts'
import type { InstanceId } from './instance.ts'

/** The limit on extra calls for all instances of a node. It leaves room on links between nodes. */
export const extraCallsMax = 10_000
/** The extra calls that an instance may have even if others have used up the node's. */
export const ownExtraCalls = 1000

export class Overbooking<C extends object> {
  readonly #extraMax: number
  /** The instances of all functions that may be overbooked. */
  readonly #instances = new Set<PoolInstance<C>>()

  constructor(extraMax = extraCallsMax) {
    this.#extraMax = extraMax
  }

  add(instance: PoolInstance<C>): void {
    if (instance.fleet.demand.mayOverbook) this.#instances.add(instance)
  }

  remove(instance: PoolInstance<C>): void {
    this.#instances.delete(instance)
  }

  /** How many more calls the instance may take beyond its slots. */
  roomOn(instance: PoolInstance<C>): number {
    if (!this.#instances.has(instance) || instance.phase !== 'ready') return 0
    let nodeRoom = this.#extraMax
    for (const other of this.#instances) {
      if (other.isSlow && other.fleet === instance.fleet) return 0
      nodeRoom -= extraOf(other)
    }
    return Math.max(0, nodeRoom, ownExtraCalls - extraOf(instance))
  }

  /** Picks an instance for a call that found no slot, round-robin, since streams are no load. */
  pick(fleet: Fleet<C>): PoolInstance<C> | undefined {
    if (!fleet.demand.mayOverbook) return undefined
    let found: PoolInstance<C> | undefined
    for (const instance of fleet.instances) {
      const isEarlier = found === undefined || instance.overbookedMs < found.overbookedMs
      if (isEarlier && this.roomOn(instance) > 0) found = instance
    }
    return found
  }

  /** The instances that were overbooked since `sinceMs`, and those that are slow and have calls. */
  toProbe(sinceMs: number): InstanceId[] {
    const found: InstanceId[] = []
    for (const instance of this.#instances) {
      if (instance.running === 0) instance.isSlow = false
      else if (instance.isSlow || instance.overbookedMs >= sinceMs) found.push(instance.id)
    }
    return found
  }
}

function extraOf<C extends object>({ running, fleet }: PoolInstance<C>): number {
  return Math.max(0, running - fleet.demand.concurrency)
}
