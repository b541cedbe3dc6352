/** The source of time, injected so that tests and the simulation can control it. */
export interface Clock {
  /** Milliseconds since the epoch, for timestamps. May jump. */
  nowMs(): number
  /** Milliseconds since an arbitrary start, for durations and deadlines. Never decreases. */
  monotonicMs(): number
}

export const systemClock: Clock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
}
