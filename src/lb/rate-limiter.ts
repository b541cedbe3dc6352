/**
 * Token buckets for request rate limits. Pure: time is an argument.
 *
 * Every node has its own copy of a bucket, and charges it with what the other nodes report. A copy
 * may go into debt, so what several nodes accept before they hear of each other is repaid. A bucket
 * is stored as the time at which it is full again, and a full one needs no entry.
 */
import type { Rate } from '../model/settings/setting-types.ts'

/** Calls that a node has accepted: the function's id, the caller's key, and their number. */
export type RateCount = readonly [fnId: string, caller: number, calls: number]

export interface RateLimiterLimits {
  /** Buckets of all functions. */
  readonly bucketsMax: number
  /** Buckets in one report. */
  readonly countsMax: number
}

export const rateLimiterLimits: RateLimiterLimits = { bucketsMax: 50_000, countsMax: 5000 }

/** The longest that a node keeps its counts to itself. */
export const rateReportMs = 100
/** The share of the buckets that is freed at once, so that the search for them is rare. */
const freedShare = 0.1
/** Keeps a rounding error from refusing the last call of a burst. */
const toleranceCalls = 0.001

export class RateLimiter {
  readonly #limits: RateLimiterLimits
  /** By function and caller: when the bucket is full. */
  readonly #fullAtMs = new Map<string, Map<number, number>>()
  readonly #unreported = new Map<string, Map<number, number>>()
  #size = 0
  #unreportedSize = 0

  constructor(limits = rateLimiterLimits) {
    this.#limits = limits
  }

  get size(): number {
    return this.#size
  }

  /** How long it takes until the bucket has enough for `calls`; 0 if it has now. */
  waitMs(fnId: string, caller: number, rate: Rate, calls: number, nowMs: number): number {
    const usedMs = Math.max(0, (this.#fullAtMs.get(fnId)?.get(caller) ?? nowMs) - nowMs)
    const intervalMs = rate.periodMs / rate.count
    const waitMs = usedMs + (calls - toleranceCalls) * intervalMs - rate.periodMs
    return waitMs > 0 ? waitMs + toleranceCalls * intervalMs : 0
  }

  /** Takes calls out of a bucket, whether this node or another has accepted them. */
  charge(fnId: string, caller: number, rate: Rate, calls: number, nowMs: number): void {
    const beforeMs = this.#fullAtMs.get(fnId)?.get(caller)
    if (beforeMs === undefined) {
      if (this.#size >= this.#limits.bucketsMax) this.#makeRoom(nowMs)
      this.#size += 1
    }
    const fullAtMs = Math.max(beforeMs ?? nowMs, nowMs) + (calls * rate.periodMs) / rate.count
    tableOf(this.#fullAtMs, fnId).set(caller, fullAtMs)
  }

  /** Adds calls that this node has accepted to the next report. */
  note(fnId: string, caller: number, calls: number): void {
    const before = this.#unreported.get(fnId)?.get(caller)
    if (before === undefined) {
      // A function's first caller always fits, so that a flood at another cannot hide it.
      if (this.#unreportedSize >= this.#limits.countsMax && this.#unreported.has(fnId)) return
      this.#unreportedSize += 1
    }
    tableOf(this.#unreported, fnId).set(caller, (before ?? 0) + calls)
  }

  takeReport(): RateCount[] {
    const report = [...this.#unreported].flatMap(([fnId, counts]) =>
      Array.from(counts, ([caller, calls]): RateCount => [fnId, caller, calls]),
    )
    this.#unreported.clear()
    this.#unreportedSize = 0
    return report
  }

  /** The function was deleted, or has another limit. */
  forget(fnId: string): void {
    this.#size -= this.#fullAtMs.get(fnId)?.size ?? 0
    this.#fullAtMs.delete(fnId)
    this.#unreported.delete(fnId)
  }

  /**
   * Drops the full buckets, and then the fullest of the function that has the most. So a flood of
   * new callers frees neither a heavy caller nor the callers of other functions.
   */
  #makeRoom(nowMs: number): void {
    const wantedSize = this.#limits.bucketsMax * (1 - freedShare)
    for (const [fnId, buckets] of this.#fullAtMs) this.#drop(fnId, buckets, nowMs)
    const largestFirst = [...this.#fullAtMs].sort(([, a], [, b]) => b.size - a.size)
    for (const [fnId, buckets] of largestFirst) {
      if (this.#size <= wantedSize) return
      const times = Float64Array.from(buckets.values()).sort()
      this.#drop(fnId, buckets, times[(times.length - 1) >> 1] ?? nowMs)
    }
  }

  #drop(fnId: string, buckets: Map<number, number>, untilMs: number): void {
    this.#size -= buckets.size
    for (const [caller, fullAtMs] of buckets) if (fullAtMs <= untilMs) buckets.delete(caller)
    this.#size += buckets.size
    if (buckets.size === 0) this.#fullAtMs.delete(fnId)
  }
}

function tableOf(tables: Map<string, Map<number, number>>, fnId: string): Map<number, number> {
  let table = tables.get(fnId)
  if (table === undefined) {
    table = new Map()
    tables.set(fnId, table)
  }
  return table
}

/** Validates a report from another node. */
export function isRateReport(value: unknown): value is RateCount[] {
  const isCount = (one: unknown) =>
    Array.isArray(one) &&
    typeof one[0] === 'string' &&
    Number.isSafeInteger(one[1]) &&
    Number.isSafeInteger(one[2]) &&
    one[2] > 0
  return Array.isArray(value) && value.every(isCount)
}
