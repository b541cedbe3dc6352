/**
 * Spare runtimes are started and sandboxed in advance, so that most of a cold start is done before
 * a function needs it. A spare holds no data of any function and is used once.
 */

import { isSystemError } from '../../linux/errors.ts'
import { spareSizeMb } from './languages/heaps.ts'
import type { SandboxedProcess } from './sandboxed-process.ts'

export interface SpareOptions {
  readonly count: number
  /** Starts a spare with a heap for this memory. Throws a system error if the host refuses. */
  readonly start: (sizeMb: number) => SandboxedProcess
  /** Changes when new processes would see other files of the host than the running ones. */
  readonly filesStamp: () => string
  /** Called once when spares keep exiting or failing to start, and retries become infrequent. */
  readonly onGivenUp: (detail: string) => void
}

/** Delay before a spare is replaced, so that the start that claimed it gets the CPU first. */
const refillMs = 150
const failuresMax = 3
/** Retry delay after the host lacked resources for a spare. */
const retryMs = 30_000

export class Spares {
  readonly #options: SpareOptions
  readonly #waiting: SandboxedProcess[] = []
  readonly #sizesMb = new WeakMap<SandboxedProcess, number>()
  /** The size of the latest claim. A heap cannot be resized, so new spares follow the demand. */
  #nextSizeMb = spareSizeMb()
  #timer: ReturnType<typeof setTimeout> | undefined
  /** The `filesStamp` with which the waiting spares started. */
  #filesStamp = ''
  #failures = 0
  #isClosed = false

  constructor(options: SpareOptions) {
    this.#options = options
    if (options.count > 0) this.#refillIn(0)
  }

  get count(): number {
    return this.#waiting.length
  }

  memoryBytes(): number {
    return this.#waiting.reduce((sum, spare) => sum + spare.memoryBytes(), 0)
  }

  /** Takes the oldest spare of the right size. If a full set has none, the oldest is replaced. */
  claim(memoryMb?: number): SandboxedProcess | undefined {
    this.#nextSizeMb = spareSizeMb(memoryMb)
    if (this.#waiting.length === 0) return undefined
    this.#refillIn(refillMs)
    this.#dropOutdated()
    const at = this.#waiting.findIndex(one => this.#sizesMb.get(one) === this.#nextSizeMb)
    if (at >= 0) return this.#waiting.splice(at, 1)[0]
    if (this.#waiting.length === this.#options.count) void this.#waiting.shift()?.stop(0)
    return undefined
  }

  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#timer)
    const spares = this.#waiting.splice(0)
    await Promise.all(spares.map(spare => spare.stop(0)))
  }

  #dropOutdated(): void {
    const stamp = this.#options.filesStamp()
    if (stamp === this.#filesStamp) return
    this.#filesStamp = stamp
    for (const spare of this.#waiting.splice(0)) void spare.stop(0)
  }

  #refillIn(delayMs: number): void {
    if (this.#isClosed || (this.#failures >= failuresMax && delayMs < retryMs)) return
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#refill(), delayMs)
    this.#timer.unref()
  }

  #refill(): void {
    if (this.#waiting.length >= this.#options.count) return
    const spare = this.#start()
    if (spare === undefined) return
    this.#waiting.push(spare)
    this.#sizesMb.set(spare, this.#nextSizeMb)
    void spare.released.then(() => this.#onExit(spare))
    this.#refillIn(refillMs)
  }

  #start(): SandboxedProcess | undefined {
    try {
      this.#dropOutdated()
      return this.#options.start(this.#nextSizeMb)
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      this.#recordFailure(cause.message)
      return undefined
    }
  }

  /** An exit is normal for a spare that was claimed, and a failure for one that was waiting. */
  #onExit(spare: SandboxedProcess): void {
    const at = this.#waiting.indexOf(spare)
    if (at < 0) {
      this.#failures = 0
      return
    }
    this.#waiting.splice(at, 1)
    this.#recordFailure(spare.child.tail)
  }

  #recordFailure(detail: string): void {
    this.#failures += 1
    if (this.#failures === failuresMax) this.#options.onGivenUp(detail)
    this.#refillIn(this.#failures >= failuresMax ? retryMs : refillMs)
  }
}
