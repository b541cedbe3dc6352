/**
 * Remembers how large everything was when the node had more room, to tell what has filled it. The
 * past is measured in memory and not in time, so a leak looks the same at any speed. Pure.
 */

/** Growth is recent if it is part of the last this many MiB that the node has lost. */
export const recentMb = 256
const stepMb = 4
/**
 * A fall in use that is smaller than this keeps the samples. Samples are then taken only at new
 * peaks, so the rise and fall of a garbage-collected heap does not count as growth.
 */
const fallMb = 64
/** After this long without a new peak, the node no longer counts as filling up. */
const risingMs = 30_000

export interface Sample<K> {
  /** What the processes may use together. The total falls when other programs grow. */
  readonly totalMb: number
  /** `totalMb` less what the processes use. */
  readonly roomMb: number
  readonly sizesMb: ReadonlyMap<K, number>
}

export class Growth<K> {
  /** In the order of falling room. */
  #samples: Sample<K>[] = []
  #risingUntilMs = 0

  record(totalMb: number, roomMb: number, sizesOf: () => Map<K, number>, nowMs: number): void {
    const lostMb = (this.#samples.at(-1)?.roomMb ?? Number.POSITIVE_INFINITY) - roomMb
    if (lostMb < stepMb && lostMb > -fallMb) return
    if (lostMb > 0) this.#risingUntilMs = nowMs + risingMs
    const oldest = this.#samples.findLastIndex(one => one.roomMb >= roomMb + recentMb + fallMb)
    this.#samples = this.#samples.slice(Math.max(0, oldest)).filter(one => one.roomMb > roomMb)
    this.#samples.push({ totalMb, roomMb, sizesMb: sizesOf() })
  }

  /** A figure as it was when the node last had this much room, or else in the oldest sample. */
  valueAt(roomMb: number, read: (sample: Sample<K>) => number): number {
    const at = this.#samples.findLastIndex(one => one.roomMb >= roomMb)
    const [before, after] = [this.#samples[Math.max(0, at)], this.#samples[at + 1]]
    if (before === undefined) return 0
    if (after === undefined || after === before) return read(before)
    const share = (before.roomMb - roomMb) / (before.roomMb - after.roomMb)
    return read(before) + share * (read(after) - read(before))
  }

  isRising(nowMs: number): boolean {
    return nowMs < this.#risingUntilMs
  }
}
