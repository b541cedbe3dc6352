/**
 * The event loop's client for the history's thread. It does not share the store's disk thread,
 * where a long query would delay a checkpoint.
 */
import type { Task, TaskResult } from './file.ts'
import { threadUrl } from './thread-source.ts'

/** An idle thread is stopped after this time, to save its memory. */
const idleMs = 5000

export class HistoryThread implements Disposable {
  #thread: Worker | undefined
  #idleTimer: Timer | undefined

  /** Takes one task at a time. Never rejects. */
  async run(task: Task): Promise<TaskResult> {
    clearTimeout(this.#idleTimer)
    const result = await new Promise<TaskResult>(resolve => {
      this.#thread ??= new Worker(threadUrl())
      this.#thread.onmessage = (event: MessageEvent<TaskResult>) => resolve(event.data)
      this.#thread.onerror = ({ message }) => {
        this[Symbol.dispose]()
        resolve({ rows: '', failure: message })
      }
      this.#thread.postMessage(task)
    }).catch((cause: Error) => ({ rows: '', failure: cause.message }))
    this.#idleTimer = setTimeout(() => this[Symbol.dispose](), idleMs).unref()
    return result
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#idleTimer)
    this.#thread?.terminate()
    this.#thread = undefined
  }
}
