/**
 * The event loop's client for the history's thread. It does not share the store's disk thread,
 * where a long query would delay a checkpoint.
 */
import { closeSync, openSync } from 'node:fs'
import type { Task, TaskResult } from './file.ts'
import { threadUrl } from './thread-source.ts'

/** An idle thread is stopped to save its memory, but not between the writes of a busy node. */
const idleMs = 75_000
/** The thread needs two, and connections may take some while it starts. */
const spareFilesMin = 32

/** Bun ends the whole process if a new thread gets no file descriptor, so this throws instead. */
function startThread(): Worker {
  using probes = new DisposableStack()
  for (let count = 0; count < spareFilesMin; count += 1) {
    probes.adopt(openSync('/dev/null', 'r'), closeSync)
  }
  probes.dispose()
  return new Worker(threadUrl())
}

export class HistoryThread implements Disposable {
  #thread: Worker | undefined
  #idleTimer: Timer | undefined

  /** Takes one task at a time. Never rejects. */
  async run(task: Task): Promise<TaskResult> {
    clearTimeout(this.#idleTimer)
    const result = await new Promise<TaskResult>(resolve => {
      this.#thread ??= startThread()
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
