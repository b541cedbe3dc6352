/** Runs the queue's periodic tasks while one of them has work, and sleeps until the next is due. */

import { every } from '../base/faults.ts'
import type { TimerClock } from '../base/time/clock.ts'

const tickMs = 50
/** Pressure is measured over several ticks, so they go on between calls that follow each other. */
const lingerTicks = 10
/** Work is due by the wall clock, which may jump while a timer runs. */
const sleepMsMax = 5000

export interface TickerDeps {
  readonly clock: TimerClock
  /** By the name under which a fault is reported. */
  readonly tasks: Readonly<Record<string, () => unknown>>
  /** How long no task has work, unless `wake` is called. May be negative or infinite. */
  readonly idleMs: () => number
  readonly onSleep: () => void
}

export class Ticker implements Disposable {
  readonly #deps: TickerDeps
  #timers: Disposable[] = []
  #cancelAlarm: (() => void) | undefined
  #ticksLeft = 0
  #isDisposed = false

  constructor(deps: TickerDeps) {
    this.#deps = deps
  }

  /** Call it after any event that may have shortened `idleMs`. */
  wake(): void {
    this.#ticksLeft = lingerTicks
    this.#start()
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true
    this.#stop()
  }

  #start(): void {
    if (this.#timers.length > 0 || this.#isDisposed) return
    this.#cancelAlarm?.()
    const { clock, tasks } = this.#deps
    const all = { ...tasks, 'waiting for queued calls': () => this.#sleepIfIdle() }
    this.#timers = Object.entries(all).map(([name, run]) => every(clock, name, tickMs, run))
  }

  #sleepIfIdle(): void {
    const { clock, idleMs, onSleep } = this.#deps
    this.#ticksLeft -= 1
    if (this.#ticksLeft > 0) return
    // The first tick comes one interval after the alarm.
    const sleepMs = idleMs() - tickMs
    if (sleepMs <= 0) return
    this.#stop()
    if (Number.isFinite(sleepMs))
      this.#cancelAlarm = clock.after(Math.min(sleepMs, sleepMsMax), () => this.#start())
    onSleep()
  }

  #stop(): void {
    this.#cancelAlarm?.()
    for (const timer of this.#timers.splice(0)) timer[Symbol.dispose]()
  }
}
