/** A sorted set of strings, in short chunks so that an insertion moves few others. */
const chunkMax = 256

/** The keys from the index `from` to before `to`, of which there is at least one. */
export interface KeySlice {
  readonly keys: readonly string[]
  readonly from: number
  readonly to: number
}

export class SortedKeys {
  readonly #chunks: string[][] = [[]]

  /** `key` must not be in the set. */
  add(key: string): void {
    const at = this.#chunkFor(key)
    const chunk = this.#chunks[at] as string[]
    // Most keys arrive in order.
    if (chunk.length === 0 || (chunk.at(-1) as string) < key) chunk.push(key)
    else chunk.splice(positionOf(chunk, key), 0, key)
    if (chunk.length <= chunkMax) return
    // The last chunk stays full, since the next keys usually follow it.
    const keep = at === this.#chunks.length - 1 ? chunkMax : chunkMax / 2
    this.#chunks.splice(at + 1, 0, chunk.splice(keep))
  }

  /** `key` must be in the set. */
  remove(key: string): void {
    const at = this.#chunkFor(key)
    const chunk = this.#chunks[at] as string[]
    chunk.splice(positionOf(chunk, key), 1)
    if (chunk.length === 0 && this.#chunks.length > 1) this.#chunks.splice(at, 1)
  }

  /** The first key at or after `key`. */
  next(key: string): string | undefined {
    const at = this.#chunkFor(key)
    const chunk = this.#chunks[at] as string[]
    return chunk[positionOf(chunk, key)] ?? this.#chunks[at + 1]?.[0]
  }

  /** Up to `count` keys, from the first at or after `key`. */
  slice(key: string, count: number): string[] {
    const keys: string[] = []
    for (let at = this.#chunkFor(key); at < this.#chunks.length && keys.length < count; at++) {
      const chunk = this.#chunks[at] as string[]
      const start = positionOf(chunk, key)
      keys.push(...chunk.slice(start, start + count - keys.length))
    }
    return keys
  }

  /**
   * Some keys at the start of the range `start <= key < end`, or in reverse at its end. Undefined
   * if it has none.
   */
  first(start: string, end: string, isReverse: boolean): KeySlice | undefined {
    const at = this.#chunkFor(isReverse ? end : start)
    const neighbour = this.#chunks[isReverse ? at - 1 : at + 1]
    const slice =
      sliceOfSorted(this.#chunks[at] as string[], start, end) ??
      (neighbour && sliceOfSorted(neighbour, start, end))
    // The caller gets a copy, which later changes leave alone.
    const keys = slice?.keys.slice(slice.from, slice.to)
    return keys && { keys, from: 0, to: keys.length }
  }

  /** The last key before `key`. */
  previous(key: string): string | undefined {
    const at = this.#chunkFor(key)
    const chunk = this.#chunks[at] as string[]
    return chunk[positionOf(chunk, key) - 1] ?? this.#chunks[at - 1]?.at(-1)
  }

  /** The last chunk that does not begin after `key`. */
  #chunkFor(key: string): number {
    let low = 0
    let high = this.#chunks.length - 1
    while (low < high) {
      const middle = (low + high + 1) >> 1
      if ((this.#chunks[middle]?.[0] as string) <= key) low = middle
      else high = middle - 1
    }
    return low
  }
}

/** The keys with `start <= key < end`. Undefined if there are none. */
export function sliceOfSorted(
  keys: readonly string[],
  start: string,
  end: string,
): KeySlice | undefined {
  if (keys.length === 0) return undefined
  const from = (keys[0] as string) >= start ? 0 : positionOf(keys, start)
  const to = (keys[keys.length - 1] as string) < end ? keys.length : positionOf(keys, end)
  return from < to ? { keys, from, to } : undefined
}

/** The position at which `key` is, or would be inserted. */
function positionOf(chunk: readonly string[], key: string): number {
  let low = 0
  let high = chunk.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((chunk[middle] as string) < key) low = middle + 1
    else high = middle
  }
  return low
}
