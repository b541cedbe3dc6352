/**
 * Simulates a node's clock and process. The clock is monotonic, but has an offset and a varying
 * drift. While the process is paused (a long garbage collection, a stopped virtual machine) nothing
 * runs; all events that became due then run in one burst.
 */

import type { TimerClock } from '../../src/base/time/clock.ts'
import type { Scheduler } from '../../src/raft/ports.ts'
import type { Prng } from './prng.ts'
import type { World } from './world.ts'

export class NodeClock {
  readonly #world: World
  #rate = 1
  #sinceMs: number
  #baseMs: number

  constructor(world: World, prng: Prng) {
    this.#world = world
    this.#sinceMs = world.nowMs
    this.#baseMs = prng.below(1_000_000)
  }

  monotonicMs(): number {
    return this.#baseMs + (this.#world.nowMs - this.#sinceMs) * this.#rate
  }

  set rate(rate: number) {
    this.#baseMs = this.monotonicMs()
    this.#sinceMs = this.#world.nowMs
    this.#rate = rate
  }

  get rate(): number {
    return this.#rate
  }
}

/** The minimum delay, which makes sure that the floating-point time advances. */
const timerMsMin = 0.001

/** Runs the events of one process, and drops them once it has exited. */
export class Process implements Scheduler {
  readonly #world: World
  readonly #clock: NodeClock
  readonly #prng: Prng
  readonly #run: (event: () => void) => void
  #isOver = false
  #isPaused = false
  #backlog: (() => void)[] = []

  /** `run` is called with every event of this process, and runs it. */
  constructor(world: World, clock: NodeClock, prng: Prng, run: (event: () => void) => void) {
    this.#world = world
    this.#clock = clock
    this.#prng = prng
    this.#run = run
  }

  get isOver(): boolean {
    return this.#isOver
  }

  get isPaused(): boolean {
    return this.#isPaused
  }

  end(): void {
    this.#isOver = true
    this.#backlog = []
  }

  pause(): void {
    this.#isPaused = true
  }

  /** Runs the events that arrived during the pause, in order. */
  resume(): void {
    this.#isPaused = false
    const backlog = this.#backlog
    this.#backlog = []
    for (const event of backlog) this.#world.after(0, () => this.dispatch(event))
  }

  /** Runs the action now, as an event of this process. */
  dispatch(event: () => void): void {
    if (this.#isOver) return
    if (this.#isPaused) this.#backlog.push(event)
    else this.#run(event)
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs()
  }

  soon(run: () => void): void {
    this.#world.after(this.#prng.real() * 0.05, () => this.dispatch(run))
  }

  after(delayMs: number, run: () => void): () => void {
    let isCancelled = false
    this.#world.after(Math.max(delayMs, timerMsMin) / this.#clock.rate, () => {
      if (!isCancelled) this.dispatch(() => (isCancelled ? undefined : run()))
    })
    return () => {
      isCancelled = true
    }
  }
}

/** The clock of one process, for code that takes a `TimerClock`. */
export function timerClockOf(process: Process, nowMs: () => number): TimerClock {
  return {
    nowMs,
    monotonicMs: () => process.monotonicMs(),
    soon: run => process.soon(run),
    after: (delayMs, run) => process.after(delayMs, run),
    repeat(intervalMs, run) {
      const tick = (): void => {
        cancel = process.after(intervalMs, tick)
        run()
      }
      let cancel = process.after(intervalMs, tick)
      return () => cancel()
    },
  }
}
