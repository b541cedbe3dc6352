/** The source of time, injected so that tests and the simulation can control it. */
export interface Clock {
  /** Milliseconds since the epoch, for timestamps. May jump. */
  nowMs(): number
  /** Milliseconds since an arbitrary start, for durations and deadlines. Never decreases. */
  monotonicMs(): number
}

/** A clock that also runs callbacks. Starting a timer returns the function that cancels it. */
export interface TimerClock extends Clock {
  /** Runs `run` in a later turn, after pending I/O. */
  soon(run: () => void): void
  after(delayMs: number, run: () => void): () => void
  repeat(intervalMs: number, run: () => void): () => void
}

export const systemClock: TimerClock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  soon: run => void setImmediate(run),
  after: (delayMs, run) => cancelOf(setTimeout(run, delayMs)),
  repeat: (intervalMs, run) => cancelOf(setInterval(run, intervalMs)),
}

/** Its timers do not keep the process alive. */
export const backgroundClock: TimerClock = {
  ...systemClock,
  after: (delayMs, run) => cancelOf(setTimeout(run, delayMs).unref()),
  repeat: (intervalMs, run) => cancelOf(setInterval(run, intervalMs).unref()),
}

function cancelOf(timer: ReturnType<typeof setTimeout>): () => void {
  return () => clearTimeout(timer)
}
