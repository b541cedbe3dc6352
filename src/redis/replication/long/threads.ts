/** The threads that run an epoch's long requests. One that is idle ends, which frees its memory. */
import { backgroundClock } from '../../../base/time/clock.ts'
import { type RedisThread, startRedisThread, type ThreadOptions } from '../thread-client.ts'
import type { LongInput, LongResult } from './run.ts'

interface Runner {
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
  readonly #runners = new Set<Runner>()

  constructor(options: ThreadOptions, onResult: (result: LongResult) => void) {
    this.#options = options
    this.#onResult = onResult
  }

  run(input: LongInput): void {
    let runner = this.#runners.values().find(one => one.running === undefined)
    try {
      runner ??= this.#start()
    } catch (cause) {
      return this.#onResult({ id: input.id, fault: `no thread could be started: ${cause}` })
    }
    this.#assign(runner, input.id)
    runner.thread.post(input)
  }

  stop(): void {
    for (const runner of this.#runners) this.#end(runner, 'its epoch ended')
  }

  #start(): Runner {
    const thread = startRedisThread<LongResult>(this.#options, undefined, {
      output: result => {
        if (!this.#runners.has(runner)) return
        this.#assign(runner, undefined)
        this.#onResult(result)
      },
      died: reason => this.#end(runner, reason),
    })
    const runner: Runner = { thread, running: undefined, cancelTimer: () => undefined }
    this.#runners.add(runner)
    return runner
  }

  #assign(runner: Runner, id: number | undefined): void {
    runner.running = id
    runner.cancelTimer()
    runner.cancelTimer = backgroundClock.after(id === undefined ? idleMs : stuckMs, () =>
      this.#end(runner, `it was busy for ${stuckMs / 1000} s`),
    )
  }

  #end(runner: Runner, reason: string): void {
    if (!this.#runners.delete(runner)) return
    runner.cancelTimer()
    runner.thread.stop()
    if (runner.running === undefined) return
    this.#onResult({ id: runner.running, fault: `the thread stopped: ${reason}` })
  }
}
