/**
 * The event loop's client for the history's thread. It does not share the store's disk thread,
 * where a long query would delay a checkpoint.
 */
import { startThread } from '../base/thread.ts'
import type { Task, TaskResult } from './file.ts'
import { threadUrl } from './thread-source.ts'

/** An idle thread is stopped to save its memory, but not between the writes of a busy node. */
const idleMs = 75_000

export class HistoryThread implements Disposable {
  #thread: Worker | undefined
  #idleTimer: Timer | undefined

  /** Takes one task at a time. Never rejects. */
  async run(task: Task): Promise<TaskResult> {
    clearTimeout(this.#idleTimer)
    const result = await new Promise<TaskResult>(resolve => {
      this.#thread ??= startThread(threadUrl())
      this.#thread.onmessage = (event: MessageEvent<TaskResult>) => resolve(event.data)
      this.#thread.onerror = ({ message }) => {
        this[Symbol.dispose]()
        resolve({ failure: message })
      }
      this.#thread.postMessage(task)
    }).catch((cause: Error) => ({ failure: cause.message }))
    this.#idleTimer = setTimeout(() => this[Symbol.dispose](), idleMs).unref()
    return result
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#idleTimer)
    this.#thread?.terminate()
    this.#thread = undefined
  }
}
