/** Decides how fast the leader starts queued calls, from the pressure on the nodes. Pure. */

/** The mean number of callers whom the busiest node may keep waiting. */
const pressureMax = 0.1
/** However busy the nodes are, the queue advances at this rate. */
const perSecondMin = 200
const perSecondMax = 50_000
const pauseMsMax = 20
/** The bursts take time besides their pauses, so the real rate is about two thirds of a limit. */
const limitPerRateMax = 1.5
const rateDecay = 0.8

/** Calls a second. */
export const unlimited = Number.POSITIVE_INFINITY

/** The calls that the leader grants at once. */
export interface Burst {
  /** The wait before the burst. */
  readonly pauseMs: number
  readonly grantsMax: number
}

/**
 * The limit after a tick. `pressure` is the highest of any node that has synchronous calls, and
 * `perSecond` the recent rate of grants.
 */
export function nextLimit(limit: number, pressure: number | undefined, perSecond: number): number {
  if (pressure === undefined) return unlimited
  // The pressure of one tick is noisy. Larger steps would swing between a full and an idle node.
  const factor = Math.min(1.04, Math.max(0.5, (pressureMax / pressure) ** 0.1))
  // Lowering a limit that is far above the real rate would relieve no caller for seconds.
  const from = factor < 1 ? Math.min(limit, limitPerRateMax * perSecond) : limit
  return Math.max(perSecondMin, Math.min(perSecondMax, from * factor))
}

/** A burst delays the callers that arrive during it, so a low limit has small bursts. */
export function burstAt(limit: number): Burst {
  if (limit >= perSecondMax) return { pauseMs: 0, grantsMax: 256 }
  const pauseMs = Math.round(pauseMsMax * Math.sqrt(perSecondMin / limit))
  return { pauseMs, grantsMax: Math.round((limit * pauseMs) / 1000) }
}

/** Events a second, over about the last five ticks. */
export class RecentRate {
  #count = 0
  #durationMs = 0
  #tickedMs: number

  constructor(nowMs: number) {
    this.#tickedMs = nowMs
  }

  add(count: number): void {
    this.#count += count
  }

  tick(nowMs: number): number {
    this.#durationMs += nowMs - this.#tickedMs
    this.#tickedMs = nowMs
    const perSecond = (1000 * this.#count) / Math.max(this.#durationMs, 1)
    this.#count *= rateDecay
    this.#durationMs *= rateDecay
    return perSecond
  }
}
