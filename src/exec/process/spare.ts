/**
 * Spare workers are started and sandboxed in advance, so that most of a cold start is done before
 * a function needs it. A spare holds no data of any function and is used once.
 */

import { isSystemError } from './libc.ts'
import type { SandboxedProcess } from './sandboxed-process.ts'

export interface SpareOptions {
  readonly count: number
  /** Starts a spare. Throws a system error if the host refuses. */
  readonly start: () => SandboxedProcess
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
  #timer: ReturnType<typeof setTimeout> | undefined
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
    return this.#waiting.reduce((sum, worker) => sum + worker.memoryBytes(), 0)
  }

  /** Takes the oldest spare, if there is one. */
  claim(): SandboxedProcess | undefined {
    const worker = this.#waiting.shift()
    if (worker !== undefined) this.#refillIn(refillMs)
    return worker
  }

  async close(): Promise<void> {
    this.#isClosed = true
    clearTimeout(this.#timer)
    const workers = this.#waiting.splice(0)
    await Promise.all(workers.map(worker => worker.stop(0)))
  }

  #refillIn(delayMs: number): void {
    if (this.#isClosed || (this.#failures >= failuresMax && delayMs < retryMs)) return
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#refill(), delayMs)
    this.#timer.unref()
  }

  #refill(): void {
    if (this.#waiting.length >= this.#options.count) return
    const worker = this.#start()
    if (worker === undefined) return
    this.#waiting.push(worker)
    void worker.released.then(() => this.#onExit(worker))
    this.#refillIn(refillMs)
  }

  #start(): SandboxedProcess | undefined {
    try {
      return this.#options.start()
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      this.#recordFailure(cause.message)
      return undefined
    }
  }

  /** An exit is normal for a spare that was claimed, and a failure for one that was waiting. */
  #onExit(worker: SandboxedProcess): void {
    const at = this.#waiting.indexOf(worker)
    if (at < 0) {
      this.#failures = 0
      return
    }
    this.#waiting.splice(at, 1)
    this.#recordFailure(worker.child.tail)
  }

  #recordFailure(detail: string): void {
    this.#failures += 1
    if (this.#failures === failuresMax) this.#options.onGivenUp(detail)
    this.#refillIn(this.#failures >= failuresMax ? retryMs : refillMs)
  }
}
