/**
 * The event loop's client for the history's thread. It does not share the store's disk thread,
 * where a long query would delay a checkpoint.
 */
import { TaskThread } from '../base/threads/task-thread.ts'
import type { Task, TaskResult } from './file.ts'
import { threadUrl } from './thread-source.ts'

/** An idle thread is stopped to save its memory, but not between the writes of a busy node. */
const idleMs = 75_000

export class HistoryThread extends TaskThread<Task, TaskResult> {
  constructor() {
    super({ url: threadUrl, idleMs })
  }

  /** Never rejects. */
  override run(task: Task): Promise<TaskResult> {
    return super.run(task).catch((cause: Error) => ({ failure: cause.message }))
  }
}
