/** The event loop's client for the disk thread (thread.ts). */

import { critical } from '../../base/faults.ts'
import { TaskThread } from '../../base/threads/task-thread.ts'
import { isOutOfFiles } from '../../base/threads/thread.ts'
import type { DiskRequest, DiskResponse } from './tasks.ts'
import { diskThreadUrl } from './thread-source.ts'

export type DiskDone = (response: DiskResponse) => void

export interface DiskWork {
  /** Requests run one at a time, in order of submission. */
  submit(request: DiskRequest, done: DiskDone): void
}

const retryMs = 100

export class DiskThread implements DiskWork, Disposable {
  readonly #thread = new TaskThread<DiskRequest, DiskResponse>({ url: diskThreadUrl, idleMs: 5000 })
  readonly #unsent: { readonly request: DiskRequest; readonly done: DiskDone }[] = []
  #retryTimer: Timer | undefined

  /** Calls `done` in a later turn, or during disposal. */
  submit(request: DiskRequest, done: DiskDone): void {
    // Between `swap` and `release` the thread holds the replaced file open, and must not stop.
    if (request.kind === 'swap') this.#thread.isPinned = true
    if (request.kind === 'release') this.#thread.isPinned = false
    this.#unsent.push({ request, done: critical(done) })
    this.#send()
  }

  /** Without free file descriptors no thread can start, and the requests wait for one. */
  #send(): void {
    clearTimeout(this.#retryTimer)
    try {
      for (const { request, done } of [...this.#unsent]) {
        this.#thread.submit(request, { resolve: done, reject: cause => done(failureOf(cause)) })
        this.#unsent.shift()
      }
    } catch (cause) {
      if (!isOutOfFiles(cause)) throw cause
      this.#retryTimer = setTimeout(
        critical(() => this.#send()),
        retryMs,
      )
    }
  }

  run(request: DiskRequest): Promise<DiskResponse> {
    return new Promise(resolve => this.submit(request, resolve))
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#retryTimer)
    const cause = new Error('the store is being closed')
    this.#thread.stop(cause)
    for (const { done } of this.#unsent.splice(0)) done(failureOf(cause))
  }
}

function failureOf({ message }: Error): DiskResponse {
  return { ok: false, code: undefined, message }
}
