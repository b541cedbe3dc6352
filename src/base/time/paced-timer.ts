import { every } from '../faults.ts'
import type { TimerClock } from './clock.ts'

export interface Pace {
  readonly busyMs: number
  /** Absent: the task does not run while it rests. */
  readonly restMs?: number
}

/** Runs a task often while it has work, and rarely or never while it has none. */
export class PacedTimer implements Disposable {
  readonly #start: (intervalMs: number) => Disposable
  readonly #pace: Pace
  #timer: Disposable | undefined
  #state: 'busy' | 'resting' | 'closed' = 'resting'
  #wasWoken = false

  /** The timer begins at rest. `run` returns whether work is left. */
  constructor(clock: TimerClock, operation: string, pace: Pace, run: () => boolean) {
    this.#pace = pace
    this.#start = intervalMs => every(clock, operation, intervalMs, () => this.#afterRun(run()))
    this.#enter('resting')
  }

  get isResting(): boolean {
    return this.#state === 'resting'
  }

  /** The task runs within `busyMs`. Cheap enough for the call path. */
  wake(): void {
    this.#wasWoken = true
    if (this.#state === 'resting') this.#enter('busy')
  }

  [Symbol.dispose](): void {
    this.#state = 'closed'
    this.#timer?.[Symbol.dispose]()
  }

  #afterRun(hasWork: boolean): void {
    // Work that comes and goes between two runs must not replace the timer each time.
    const state = hasWork || this.#wasWoken ? 'busy' : 'resting'
    this.#wasWoken = false
    if (this.#state !== 'closed' && this.#state !== state) this.#enter(state)
  }

  #enter(state: 'busy' | 'resting'): void {
    const intervalMs = state === 'busy' ? this.#pace.busyMs : this.#pace.restMs
    this.#state = state
    this.#timer?.[Symbol.dispose]()
    this.#timer = intervalMs === undefined ? undefined : this.#start(intervalMs)
  }
}
