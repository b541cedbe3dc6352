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

const alignedMsMin = 200

export const systemClock: TimerClock = {
  nowMs: () => Date.now(),
  monotonicMs: () => performance.now(),
  soon: run => void setImmediate(run),
  after: (delayMs, run) => cancelOf(startTimer(delayMs, run)),
  repeat: (intervalMs, run) =>
    intervalMs >= alignedMsMin
      ? repeatAligned(intervalMs, run)
      : cancelOf(setInterval(run, intervalMs)),
}

/** A clock whose timers do not keep the process alive. */
export const backgroundClock: TimerClock = {
  ...systemClock,
  after: (delayMs, run) => cancelOf(startTimer(delayMs, run).unref()),
  repeat: (intervalMs, run) => cancelOf(setInterval(run, intervalMs).unref()),
}

/**
 * Waking the process costs more than most periodic tasks do. So each task moves towards a beat that
 * it shares with the others, by running up to a tenth of that beat early.
 */
export function alignedDelayMs(intervalMs: number, nowMs: number): number {
  const beatMs = Math.min(intervalMs, 1000)
  const lateMs = (nowMs + intervalMs) % beatMs
  // A timer may fire just before its beat.
  if (beatMs - lateMs < 2) return Math.ceil(intervalMs + beatMs - lateMs)
  return Math.ceil(intervalMs - Math.min(lateMs, beatMs / 10))
}

function repeatAligned(intervalMs: number, run: () => void): () => void {
  const fire = (): void => {
    timer = setTimeout(fire, alignedDelayMs(intervalMs, performance.now()))
    run()
  }
  let timer = setTimeout(fire, intervalMs)
  return () => clearTimeout(timer)
}

/** A deadline can pass during a stall, and Bun prints a warning for a negative delay. */
function startTimer(delayMs: number, run: () => void): Timer {
  return setTimeout(run, Math.max(0, delayMs))
}

function cancelOf(timer: Timer): () => void {
  return () => clearTimeout(timer)
}
