/** The event loop's client for the search thread (thread.ts). */
import { FndError } from '../../base/errors.ts'
import { startThread } from '../../base/thread.ts'
import type { ScanRequest, ScanResponse } from './thread.ts'
import { searchThreadUrl } from './thread-source.ts'

/** An idle thread is stopped after this time, to save its memory. */
const idleMs = 5000

function searchFailure(reason: string): FndError {
  return new FndError('internal', { detail: `the search of the logs failed: ${reason}` })
}

export class SearchThread implements Disposable {
  #thread: Worker | undefined
  #turn: Promise<unknown> = Promise.resolve()
  #pending: PromiseWithResolvers<ScanResponse> | undefined
  #idleTimer: Timer | undefined
  #isClosed = false

  /**
   * Scans run one at a time. `plan` is called when it is this one's turn, so that those which wait
   * hold no blocks. Rejects with `FndError`.
   */
  scan(plan: () => ScanRequest): Promise<ScanResponse> {
    const response = this.#turn.then(() => this.#run(plan()))
    this.#turn = response.catch(() => undefined)
    return response
  }

  async #run(request: ScanRequest): Promise<ScanResponse> {
    if (this.#isClosed) throw new FndError('shutting-down')
    if (request.parts.length === 0) return { lines: [], done: request.range, damaged: [] }
    clearTimeout(this.#idleTimer)
    this.#thread ??= this.#start()
    this.#pending = Promise.withResolvers()
    this.#thread.postMessage(request)
    try {
      return await this.#pending.promise
    } finally {
      this.#pending = undefined
      this.#idleTimer = setTimeout(() => this.#stop(), idleMs).unref()
    }
  }

  #start(): Worker {
    let thread: Worker
    try {
      // `smol` collects garbage sooner, which keeps the heap of a long search small.
      thread = startThread(searchThreadUrl(), { smol: true })
    } catch (cause) {
      throw searchFailure((cause as Error).message)
    }
    thread.onmessage = (event: MessageEvent<ScanResponse>) => this.#pending?.resolve(event.data)
    thread.onerror = ({ message }) => {
      this.#stop()
      this.#pending?.reject(searchFailure(message))
    }
    return thread
  }

  #stop(): void {
    clearTimeout(this.#idleTimer)
    this.#thread?.terminate()
    this.#thread = undefined
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#stop()
    this.#pending?.reject(new FndError('shutting-down'))
  }
}
