/** The event loop's client for the disk thread (thread.ts). */

import { critical } from '../../base/faults.ts'
import { isOutOfFiles, startThread } from '../../base/thread.ts'
import type { DiskRequest, DiskResponse } from './tasks.ts'
import { diskThreadUrl } from './thread-source.ts'

export type DiskDone = (response: DiskResponse) => void

export interface DiskWork {
  /** Requests run one at a time, in order of submission. */
  submit(request: DiskRequest, done: DiskDone): void
}

/** An idle thread is stopped after this time, to save its memory. */
const idleMs = 5000
const retryMs = 100

export class DiskThread implements DiskWork, Disposable {
  #thread: Worker | undefined
  readonly #waiting: DiskDone[] = []
  readonly #unsent: DiskRequest[] = []
  #retryTimer: Timer | undefined
  #idleTimer: Timer | undefined
  #isPinned = false

  /** Calls `done` in a later turn, or during disposal. */
  submit(request: DiskRequest, done: DiskDone): void {
    clearTimeout(this.#idleTimer)
    // Between `swap` and `release` the thread holds the replaced file open, and must not stop.
    if (request.kind === 'swap') this.#isPinned = true
    if (request.kind === 'release') this.#isPinned = false
    this.#waiting.push(done)
    this.#unsent.push(request)
    this.#send()
  }

  /** Without free file descriptors no thread can start, and the requests wait for one. */
  #send(): void {
    clearTimeout(this.#retryTimer)
    try {
      this.#thread ??= this.#start()
    } catch (cause) {
      if (!isOutOfFiles(cause)) throw cause
      this.#retryTimer = setTimeout(
        critical(() => this.#send()),
        retryMs,
      )
      return
    }
    for (const request of this.#unsent.splice(0)) this.#thread.postMessage(request)
  }

  run(request: DiskRequest): Promise<DiskResponse> {
    return new Promise(resolve => this.submit(request, resolve))
  }

  #start(): Worker {
    const thread = startThread(diskThreadUrl())
    thread.onmessage = critical((event: MessageEvent<DiskResponse>) =>
      this.#handleResponse(event.data),
    )
    // The thread catches the errors of its tasks, so this means that the thread itself broke.
    thread.onerror = critical(({ message }: ErrorEvent) => {
      this.#stop()
      for (const done of this.#waiting.splice(0)) done({ ok: false, code: undefined, message })
    })
    return thread
  }

  #handleResponse(response: DiskResponse): void {
    this.#waiting.shift()?.(response)
    if (this.#waiting.length > 0 || this.#isPinned) return
    clearTimeout(this.#idleTimer)
    this.#idleTimer = setTimeout(() => this.#stop(), idleMs)
    this.#idleTimer.unref()
  }

  #stop(): void {
    clearTimeout(this.#idleTimer)
    const thread = this.#thread
    this.#thread = undefined
    thread?.terminate()
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#retryTimer)
    this.#unsent.length = 0
    this.#stop()
    const response = { ok: false, code: undefined, message: 'the store is being closed' } as const
    for (const done of this.#waiting.splice(0)) done(response)
  }
}
