/** The event loop's client for the thread of one job. */
import { FndError } from '../base/errors.ts'
import { TaskThread } from '../base/threads/task-thread.ts'
import type { OffsiteTarget } from '../model/offsite.ts'
import type { BucketTasks } from './tasks.ts'
import type { BucketRequest, BucketResponse } from './thread.ts'
import { bucketThreadUrl } from './thread-source.ts'

export class BucketThread implements AsyncDisposable {
  readonly #thread = new TaskThread<BucketRequest, BucketResponse>({
    url: bucketThreadUrl,
    idleMs: 0,
    smol: true,
  })
  readonly #target: OffsiteTarget
  readonly #signal: AbortSignal

  constructor(target: OffsiteTarget, signal: AbortSignal) {
    this.#target = target
    this.#signal = signal
    this.#thread.isPinned = true
    signal.addEventListener('abort', () => void this.#cancel())
  }

  /** Rejects with `FndError`, or with the reason of the signal. */
  async call<Name extends keyof BucketTasks>(
    name: Name,
    ...args: Parameters<BucketTasks[Name]>
  ): Promise<Awaited<ReturnType<BucketTasks[Name]>>> {
    this.#signal.throwIfAborted()
    const request = { target: this.#target, name, args }
    const { value, failure } = await this.#thread.run(request).catch(cause => {
      throw new FndError('backup-failed', { detail: cause.message, cause })
    })
    this.#signal.throwIfAborted()
    if (failure !== undefined) throw new FndError(failure.code, { message: failure.message })
    return value as Awaited<ReturnType<BucketTasks[Name]>>
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cancel()
    this.#thread[Symbol.dispose]()
  }

  async #cancel(): Promise<void> {
    // A thread that has broken or ended has nothing left to cancel.
    await this.#thread.run('cancel').catch(() => undefined)
  }
}
