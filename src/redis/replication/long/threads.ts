/** The threads that run an epoch's long requests. One that is idle ends, which frees its memory. */
import { backgroundClock } from '../../../base/time/clock.ts'
import { type RedisThread, startRedisThread, type ThreadOptions } from '../thread-client.ts'
import type { LongInput, LongResult } from './run.ts'

interface PooledThread {
  readonly thread: RedisThread
  /** The id of its request. */
  running: number | undefined
  cancelTimer: () => void
}

const idleMs = 3000
/** A request that takes this long has escaped its limits. */
const stuckMs = 180_000

export class LongThreads {
  readonly #options: ThreadOptions
  readonly #onResult: (result: LongResult) => void
  readonly #pool = new Set<PooledThread>()

  constructor(options: ThreadOptions, onResult: (result: LongResult) => void) {
    this.#options = options
    this.#onResult = onResult
  }

  run(input: LongInput): void {
    let pooled = this.#pool.values().find(one => one.running === undefined)
    try {
      pooled ??= this.#start()
    } catch (cause) {
      return this.#onResult({ id: input.id, fault: `no thread could be started: ${cause}` })
    }
    this.#assign(pooled, input.id)
    pooled.thread.post(input)
  }

  stop(): void {
    for (const pooled of this.#pool) this.#end(pooled, 'its epoch ended')
  }

  #start(): PooledThread {
    const thread = startRedisThread<LongResult>(this.#options, undefined, {
      output: result => {
        if (!this.#pool.has(pooled)) return
        this.#assign(pooled, undefined)
        this.#onResult(result)
      },
      died: reason => this.#end(pooled, reason),
    })
    const pooled: PooledThread = { thread, running: undefined, cancelTimer: () => undefined }
    this.#pool.add(pooled)
    return pooled
  }

  #assign(pooled: PooledThread, id: number | undefined): void {
    pooled.running = id
    pooled.cancelTimer()
    pooled.cancelTimer = backgroundClock.after(id === undefined ? idleMs : stuckMs, () =>
      this.#end(pooled, `it was busy for ${stuckMs / 1000} s`),
    )
  }

  #end(pooled: PooledThread, reason: string): void {
    if (!this.#pool.delete(pooled)) return
    pooled.cancelTimer()
    pooled.thread.stop()
    if (pooled.running === undefined) return
    this.#onResult({ id: pooled.running, fault: `the thread stopped: ${reason}` })
  }
}
