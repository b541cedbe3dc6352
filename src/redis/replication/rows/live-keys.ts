/** A set of keys that are sorted only when a range is read. Most reach the disk before that. */
import { type KeySlice, SortedKeys } from '../../../base/sorted-keys.ts'
import type { Bytes } from '../../../store/redis/codec.ts'

/** This bounds the work that one app's writes can leave to another app's read. */
const unsortedMax = 4096

export class LiveKeys {
  readonly #sorted = new SortedKeys()
  readonly #unsorted = new Set<Bytes>()

  /** `key` must not be in the set. */
  add(key: Bytes): void {
    if (this.#unsorted.size < unsortedMax) this.#unsorted.add(key)
    else this.#sorted.add(key)
  }

  /** `key` must be in the set. */
  remove(key: Bytes): void {
    if (!this.#unsorted.delete(key)) this.#sorted.remove(key)
  }

  first(start: Bytes, end: Bytes, isReverse: boolean): KeySlice | undefined {
    return this.#sort().first(start, end, isReverse)
  }

  #sort(): SortedKeys {
    if (this.#unsorted.size === 0) return this.#sorted
    for (const key of this.#unsorted) this.#sorted.add(key)
    this.#unsorted.clear()
    return this.#sorted
  }
}
