/**
 * Detects an instance whose event loop is blocked by a CPU-bound call: its free slots are useless
 * until that call finishes. A share of CPU time would not show this on a busy host, so the test is
 * whether its main thread stays runnable while no call finishes.
 */

/** The main thread of an instance, read from outside. */
export interface ThreadReading {
  /** On a core, or waiting for one. */
  readonly isRunnable: boolean
  readonly cpuMs: number
}

/** An instance is checked when no call has finished on it for this long. */
export const suspectMs = 25
/** CPU time across the checks; a thread that has used less may only be waiting for a core. */
const computedMsMin = 20
/** Delay after a check that found the thread asleep, as it is during most long calls. */
const asleepMs = 100
/** Beyond this many instances for each core, more of them only slow each other down. */
export const instancesPerCoreMax = 4

export class BlockWatch {
  dueMs = 0
  /** CPU time at the first of the consecutive checks that found the thread runnable. */
  #fromCpuMs: number | undefined
  #progressMs = 0
  #sleeps = 0
  #wasBlocked = false

  /** Whether the instance is blocked. `progressMs` changes whenever one of its calls finishes. */
  check(thread: ThreadReading | undefined, progressMs: number, nowMs: number): boolean {
    this.#wasBlocked = false
    if (progressMs !== this.#progressMs) this.#fromCpuMs = undefined
    this.#progressMs = progressMs
    this.#sleeps = thread?.isRunnable === true ? 0 : this.#sleeps + 1
    // One sleep amid a computation may be a wait for the garbage collector.
    const sleepsMax = this.#fromCpuMs === undefined ? 0 : 1
    if (thread === undefined || this.#sleeps > sleepsMax) {
      this.#fromCpuMs = undefined
      this.dueMs = nowMs + asleepMs
      return false
    }
    this.#fromCpuMs ??= thread.cpuMs
    this.#wasBlocked = thread.cpuMs - this.#fromCpuMs >= computedMsMin
    return this.#wasBlocked
  }

  /** Whether the last check found the instance blocked, and no call has finished since. */
  isStillBlocked(progressMs: number): boolean {
    return this.#wasBlocked && progressMs === this.#progressMs
  }
}
