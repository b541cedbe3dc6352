/** Follows what the instances of functions really use, to tell it from what other programs use. */
import type { RunningInstance } from '../calls/active-call.ts'
import type { InstanceId } from '../pool/pool.ts'

/** Each reading costs a file read, and a node may have hundreds of instances, so they rotate. */
const readsMax = 16

export class FunctionUse {
  /** The size of each instance, the oldest reading first. */
  readonly #sizesMb = new Map<InstanceId, number>()

  get isEmpty(): boolean {
    return this.#sizesMb.size === 0
  }

  get sumMb(): number {
    return this.#sizesMb.values().reduce((sum, mb) => sum + mb, 0)
  }

  mbOf(id: InstanceId): number {
    return this.#sizesMb.get(id) ?? 0
  }

  /** Reads the new instances, and if memory `hasMoved`, those with the oldest readings. */
  update(all: Iterable<RunningInstance>, hasMoved: boolean): void {
    const due = new Set(this.#sizesMb.keys().take(hasMoved ? readsMax : 0))
    const live = new Set<InstanceId>()
    for (const { id, spec, instance } of all) {
      if (spec.isService || instance === null) continue
      live.add(id)
      if (this.#sizesMb.has(id) && !due.has(id)) continue
      const bytes = instance.memoryBytes()
      const usedMb = bytes === undefined ? this.mbOf(id) : bytes / 2 ** 20
      this.#sizesMb.delete(id)
      this.#sizesMb.set(id, usedMb)
    }
    for (const id of this.#sizesMb.keys()) if (!live.has(id)) this.#sizesMb.delete(id)
  }
}
