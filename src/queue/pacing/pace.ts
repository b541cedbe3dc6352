/** Decides how fast the leader starts queued calls, from the pressure on the nodes. Pure. */

/** The mean number of callers whom the busiest node may keep waiting. */
const pressureMax = 0.1
/** However busy the nodes are, the queue advances at this rate. */
const perSecondMin = 200
const perSecondMax = 50_000
const pauseMsMax = 20

/** Calls a second. */
export const unlimited = Number.POSITIVE_INFINITY

/** The calls that the leader grants at once. */
export interface Burst {
  /** The wait before the burst. */
  readonly pauseMs: number
  readonly grantsMax: number
}

/** The limit after a tick. `pressure` is the highest of any node that has synchronous calls. */
export function nextLimit(limit: number, pressure: number | undefined): number {
  if (pressure === undefined) return unlimited
  const factor = Math.min(1.15, Math.max(0.5, (pressureMax / pressure) ** 0.25))
  return Math.max(perSecondMin, Math.min(perSecondMax, limit * factor))
}

/** A burst delays the callers that arrive during it, so a low limit has small bursts. */
export function burstAt(limit: number): Burst {
  if (limit >= perSecondMax) return { pauseMs: 0, grantsMax: 256 }
  const pauseMs = Math.round(pauseMsMax * Math.sqrt(perSecondMin / limit))
  return { pauseMs, grantsMax: Math.round((limit * pauseMs) / 1000) }
}
