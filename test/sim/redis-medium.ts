/** The Redis rows on a simulated disk. A crash may or may not keep the transaction in progress. */
import { SortedKeys } from '../../src/base/sorted-keys.ts'
import type { StoredRows } from '../../src/redis/replication/rows/stored-runs.ts'
import type { Bytes } from '../../src/store/redis/codec.ts'
import type { RowChanges } from '../../src/store/redis/records.ts'
import type { Prng } from './prng.ts'

/** Undefined if Redis was never used. */
export type RedisImage = ReadonlyMap<Bytes, Bytes> | undefined

export class RedisMedium implements StoredRows {
  /** Whether the file exists. */
  isCreated = false
  rows = new Map<Bytes, Bytes>()
  pending: RowChanges | undefined
  #sorted = new SortedKeys()

  get(key: Bytes): Bytes | undefined {
    return this.rows.get(key)
  }

  *keys(start: Bytes, end: Bytes, isReverse: boolean): Generator<Bytes> {
    const sorted = this.#sorted
    let key = isReverse ? sorted.previous(end) : sorted.next(start)
    while (key !== undefined && key >= start && key < end) {
      yield key
      key = isReverse ? sorted.previous(key) : sorted.next(`${key}\0`)
    }
  }

  refresh(): void {}

  commit(): void {
    for (const [key, value] of this.pending ?? []) {
      if (this.rows.delete(key)) this.#sorted.remove(key)
      if (value === undefined) continue
      this.rows.set(key, value)
      this.#sorted.add(key)
    }
    this.pending = undefined
  }

  crash(prng: Prng): void {
    if (this.pending !== undefined && prng.chance(0.5)) this.commit()
    this.pending = undefined
  }

  replace(image: RedisImage): void {
    this.isCreated = image !== undefined
    this.rows = new Map()
    this.#sorted = new SortedKeys()
    this.pending = image
    this.commit()
  }
}
