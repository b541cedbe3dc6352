/** The figures of `/1/lb/stats`: calls and wait times for each second of the last minute. */

import * as is from '../../base/shape.ts'

export type Sample = is.Infer<typeof isSample>
export const isSample = is.object({
  timestamp: is.text,
  /** Calls in that second. */
  tp: is.number,
  node: is.text,
  func: is.text,
  /** The mean wait of the calls, in seconds. */
  wait: is.number,
})

interface Bucket {
  readonly second: number
  readonly sums: Map<string, { calls: number; waitMs: number }>
}

const secondsKept = 60
const funcsMax = 200

/** The figures of one node. Times are those of `performance.now()`. */
export class Throughput {
  readonly #buckets: Bucket[] = []
  readonly #originMs = Math.floor(performance.timeOrigin / 1000) * 1000

  count(func: string, waitMs: number, nowMs: number): void {
    const second = Math.floor(nowMs / 1000)
    let bucket = this.#buckets.at(-1)
    if (bucket === undefined || bucket.second < second) {
      bucket = { second, sums: new Map() }
      this.#buckets.push(bucket)
      if (this.#buckets.length > secondsKept) this.#buckets.shift()
    }
    const key = bucket.sums.size < funcsMax || bucket.sums.has(func) ? func : 'others'
    const sum = bucket.sums.get(key)
    if (sum === undefined) bucket.sums.set(key, { calls: 1, waitMs })
    else {
      sum.calls += 1
      sum.waitMs += waitMs
    }
  }

  samples(node: string, nowMs: number): Sample[] {
    const recent = this.#buckets.filter(({ second }) => second > nowMs / 1000 - secondsKept)
    return recent.flatMap(({ second, sums }) => {
      const timestamp = new Date(this.#originMs + second * 1000).toISOString()
      return Array.from(sums, ([func, { calls, waitMs }]) => {
        return { timestamp, tp: calls, node, func, wait: waitMs / calls / 1000 }
      })
    })
  }
}
