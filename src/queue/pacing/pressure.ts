/**
 * Measures how much a node delays its synchronous calls. Pressure is their rate times the lateness
 * of the event loop, which by Little's law is the mean number of callers who wait for the node.
 */

const sampleEveryMs = 4
/** A timer is about this late on an idle machine. */
const idleLatenessMs = 0.15
/** The part of the measurements that is kept at each tick. */
const decay = 0.6
/** With fewer calls a second, this many are assumed, so that even one caller gets a response. */
const perSecondMin = 20
/** Ticks without a call, after which there is no pressure. */
const idleTicksMin = 20

export function pressureFrom(perSecond: number, lateMs: number): number {
  return (Math.max(perSecond, perSecondMin) / 1000) * Math.max(0, lateMs - idleLatenessMs)
}

export interface PressureDeps {
  /** The number of synchronous calls that have arrived so far. */
  readonly callCount: () => number
  /** Nothing is measured while no queued call waits. */
  readonly hasQueuedCalls: () => boolean
}

export class Pressure implements Disposable {
  readonly #deps: PressureDeps
  readonly #sums = { calls: 0, ms: 0, samples: 0, lateMs: 0 }
  /** Undefined after a pause in the ticks. */
  #count: number | undefined = 0
  #tickedMs = performance.now()
  #idleTicks = Number.POSITIVE_INFINITY
  #timer: Timer | undefined

  constructor(deps: PressureDeps) {
    this.#deps = deps
  }

  /** Undefined if no synchronous call has arrived lately. */
  get value(): number | undefined {
    const { calls, ms, samples, lateMs } = this.#sums
    if (this.#idleTicks >= idleTicksMin) return undefined
    return pressureFrom((1000 * calls) / ms, lateMs / Math.max(samples, 1))
  }

  tick(): void {
    const [count, nowMs, sums] = [this.#deps.callCount(), performance.now(), this.#sums]
    if (this.#count === undefined) {
      this.#count = count
      this.#tickedMs = nowMs
      return
    }
    sums.calls = sums.calls * decay + count - this.#count
    sums.ms = sums.ms * decay + nowMs - this.#tickedMs
    sums.samples *= decay
    sums.lateMs *= decay
    this.#idleTicks = count === this.#count ? this.#idleTicks + 1 : 0
    this.#count = count
    this.#tickedMs = nowMs
    if (this.#idleTicks >= idleTicksMin || !this.#deps.hasQueuedCalls()) this[Symbol.dispose]()
    else if (this.#timer === undefined) this.#sample()
  }

  /** Forgets the measurements, which would be stale when the ticks resume. */
  pause(): void {
    this[Symbol.dispose]()
    Object.assign(this.#sums, { calls: 0, ms: 0, samples: 0, lateMs: 0 })
    this.#count = undefined
    this.#idleTicks = Number.POSITIVE_INFINITY
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer)
    this.#timer = undefined
  }

  #sample(): void {
    const dueMs = performance.now() + sampleEveryMs
    this.#timer = setTimeout(() => {
      this.#sums.samples += 1
      this.#sums.lateMs += Math.max(0, performance.now() - dueMs)
      this.#sample()
    }, sampleEveryMs)
  }
}
