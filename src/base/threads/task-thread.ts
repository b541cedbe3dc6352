/** The client of a thread that sends one response to each request, in order. */
import { startThread } from './thread.ts'

interface Options {
  readonly url: () => string
  /** An idle thread is stopped after this time, to save its memory. */
  readonly idleMs: number
  /** Collects garbage sooner, which keeps the heap small. */
  readonly smol?: boolean
}

interface Waiter<Response> {
  readonly resolve: (response: Response) => void
  /** The thread broke or was stopped. */
  readonly reject: (cause: Error) => void
}

export class TaskThread<Request, Response> implements Disposable {
  /** Keeps an idle thread, for one that holds something between two requests. */
  isPinned = false
  readonly #options: Options
  readonly #waiting: Waiter<Response>[] = []
  #thread: Worker | undefined
  #idleTimer: Timer | undefined
  #isDisposed = false

  constructor(options: Options) {
    this.#options = options
  }

  /** Starts the thread if it is not running, and throws if it cannot start. */
  submit(request: Request, waiter: Waiter<Response>): void {
    if (this.#isDisposed) throw new Error('the thread is closed')
    clearTimeout(this.#idleTimer)
    this.#thread ??= this.#start()
    this.#thread.postMessage(request)
    this.#waiting.push(waiter)
  }

  run(request: Request): Promise<Response> {
    return new Promise((resolve, reject) => this.submit(request, { resolve, reject }))
  }

  /** Fails the open requests. A later request starts a new thread. */
  stop(cause = new Error('the thread was stopped')): void {
    clearTimeout(this.#idleTimer)
    this.#thread?.terminate()
    this.#thread = undefined
    for (const waiter of this.#waiting.splice(0)) waiter.reject(cause)
  }

  #start(): Worker {
    const { url, idleMs, smol = false } = this.#options
    const thread = startThread(url(), { smol })
    thread.onmessage = ({ data }: MessageEvent<Response>) => {
      // A late event of a stopped thread must not settle a request to its successor.
      if (thread !== this.#thread) return
      this.#waiting.shift()?.resolve(data)
      if (this.#waiting.length > 0 || this.isPinned) return
      this.#idleTimer = setTimeout(() => this.stop(), idleMs).unref()
    }
    thread.onerror = ({ message }) => {
      if (thread === this.#thread) this.stop(new Error(message))
    }
    return thread
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true
    this.stop()
  }
}
