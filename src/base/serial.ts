/** Ways to keep asynchronous work from overlapping. */

/** Runs tasks one after the other. One that fails does not stop the next. */
export class Serial {
  #last: Promise<unknown> = Promise.resolve()
  #taskCount = 0

  /** Whether a task runs or waits. It is always true inside a task, which assertions rely on. */
  get isBusy(): boolean {
    return this.#taskCount > 0
  }

  run<T>(task: () => Promise<T>): Promise<T> {
    const done = Promise.withResolvers<void>()
    this.#taskCount += 1
    const result = this.#last.then(task).finally(() => {
      this.#taskCount -= 1
      done.resolve()
    })
    this.#last = done.promise
    return result
  }

  /** Resolves when the tasks given so far have ended. */
  async settled(): Promise<void> {
    await this.#last
  }
}

/** Runs at most `count` tasks at a time. The others start in order, when any lane is free. */
export class Lanes {
  readonly #waiting: (() => void)[] = []
  #freeCount: number

  constructor(count: number) {
    this.#freeCount = count
  }

  async run<T>(task: () => Promise<T>): Promise<T> {
    await this.#take()
    try {
      return await task()
    } finally {
      const next = this.#waiting.shift()
      if (next === undefined) this.#freeCount += 1
      else next()
    }
  }

  #take(): Promise<void> | undefined {
    if (this.#freeCount === 0) return new Promise(resolve => this.#waiting.push(resolve))
    this.#freeCount -= 1
    return undefined
  }
}

/** One task whose callers share a run. */
export class SingleFlight<T> {
  readonly #task: () => Promise<T>
  #running: Promise<T> | undefined
  #next: Promise<T> | undefined

  constructor(task: () => Promise<T>) {
    this.#task = task
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  /** Joins the run in progress, or starts one. */
  run(): Promise<T> {
    this.#running ??= this.#task().finally(() => {
      this.#running = undefined
    })
    return this.#running
  }

  /** Shares a run that starts no earlier than this call. */
  runFresh(): Promise<T> {
    if (this.#running === undefined) return this.run()
    const again = (): Promise<T> => {
      this.#next = undefined
      return this.run()
    }
    this.#next ??= this.#running.then(again, again)
    return this.#next
  }

  /** Resolves when the runs requested so far have ended. */
  async settled(): Promise<void> {
    await Promise.allSettled([this.#running, this.#next])
  }
}

/** A single flight for each key. `running` holds those in progress. */
export function joinOrRun<K, T>(
  running: Map<K, Promise<T>>,
  key: K,
  task: () => Promise<T>,
): Promise<T> {
  const work = running.get(key) ?? task().finally(() => running.delete(key))
  running.set(key, work)
  return work
}
