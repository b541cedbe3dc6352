/**
 * Shares the event loop between the Redis work of the apps and everything else. After a slice of
 * time, further tasks wait for a later turn of the loop, and the apps then get a slice each.
 */
import type { OnFault } from './types.ts'

/** Long work. It yields wherever it can be interrupted. */
export type Work<T> = Generator<void, T>

type Task = () => void

const sliceMs = 2

export class TimeShare {
  readonly #onFault: OnFault
  readonly #monotonicMs: () => number
  /** The waiting tasks by app. The first app is next. */
  readonly #queues = new Map<string, Task[]>()
  /** The time that tasks have taken since the slice began. */
  #spentMs = 0
  /** The end of the slice, or 0 while no task runs. */
  #deadlineMs = 0
  #isScheduled = false

  constructor(onFault: OnFault, monotonicMs = () => performance.now()) {
    this.#onFault = onFault
    this.#monotonicMs = monotonicMs
  }

  /** Whether the running task should stop, and continue in a later one. */
  get isOver(): boolean {
    return this.#monotonicMs() >= this.#deadlineMs
  }

  /** Runs the task at once if the slice has time left. */
  run(appId: string, task: Task): void {
    if (this.#deadlineMs > 0 || this.#spentMs >= sliceMs) return this.runLater(appId, task)
    const startMs = this.#monotonicMs()
    this.#deadlineMs = startMs + sliceMs - this.#spentMs
    this.#runTask(appId, task)
    this.#deadlineMs = 0
    this.#spentMs += this.#monotonicMs() - startMs
  }

  /** Runs the task after the app's waiting ones, at the earliest at the end of this turn. */
  runLater(appId: string, task: Task): void {
    this.#queueOf(appId).push(task)
  }

  /** Continues a task that found the slice over, before the app's other tasks. */
  runNext(appId: string, task: Task): void {
    this.#queueOf(appId).unshift(task)
  }

  /**
   * Does the work over as many slices as it needs. The app's other tasks wait meanwhile, so that to
   * them it is one step. Returns the result itself if it fits into the running task.
   */
  perform<T>(appId: string, work: Work<T>): T | Promise<T> {
    const isInTask = this.#deadlineMs > 0
    const first = isInTask ? this.#advance(work) : undefined
    if (first?.done) return first.value
    return new Promise((resolve, reject) => {
      const task = () => {
        try {
          const step = this.#advance(work)
          if (step.done) resolve(step.value)
          else this.runNext(appId, task)
        } catch (cause) {
          reject(cause)
        }
      }
      if (isInTask) this.runNext(appId, task)
      else this.run(appId, task)
    })
  }

  /** Like `run`, for a task with a result. */
  call<T>(appId: string, task: () => T | Promise<T>): Promise<T> {
    return new Promise(resolve => this.run(appId, () => resolve(Promise.try(task))))
  }

  /** Like `perform`, for work whose result nobody waits for. */
  start(appId: string, operation: string, work: Work<unknown>): void {
    const report = (cause: unknown) => this.#onFault(cause, operation, appId)
    try {
      const result = this.perform(appId, work)
      if (result instanceof Promise) result.catch(report)
    } catch (cause) {
      report(cause)
    }
  }

  #advance<T>(work: Work<T>): IteratorResult<void, T> {
    let step = work.next()
    while (!step.done && !this.isOver) step = work.next()
    return step
  }

  #queueOf(appId: string): Task[] {
    this.#schedule()
    let queue = this.#queues.get(appId)
    if (queue === undefined) {
      queue = []
      this.#queues.set(appId, queue)
    }
    return queue
  }

  #schedule(): void {
    if (!this.#isScheduled) setImmediate(this.#runSlice)
    this.#isScheduled = true
  }

  readonly #runSlice = (): void => {
    const startMs = this.#monotonicMs()
    this.#deadlineMs = startMs + sliceMs
    for (const [appId, queue] of this.#queues) {
      do this.#runTask(appId, queue.shift())
      while (queue.length > 0 && !this.isOver)
      this.#queues.delete(appId)
      if (queue.length > 0) this.#queues.set(appId, queue)
      if (this.isOver) break
    }
    this.#deadlineMs = 0
    this.#spentMs = this.#monotonicMs() - startMs
    this.#isScheduled = false
    if (this.#queues.size > 0) this.#schedule()
  }

  #runTask(appId: string, task: Task | undefined): void {
    try {
      task?.()
    } catch (cause) {
      this.#onFault(cause, 'Redis task', appId)
    }
  }
}
