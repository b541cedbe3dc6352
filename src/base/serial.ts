/** Ways to keep asynchronous work from overlapping. */

/** Runs tasks one after the other. One that fails does not stop the next. */
export class Serial {
  #last: Promise<unknown> = Promise.resolve()

  run<T>(task: () => Promise<T>): Promise<T> {
    const done = Promise.withResolvers<void>()
    const result = this.#last.then(task).finally(done.resolve)
    this.#last = done.promise
    return result
  }

  /** Resolves when the tasks given so far have ended. */
  async settled(): Promise<void> {
    await this.#last
  }
}

/** Runs at most `count` tasks at a time, by giving them to that many queues in turn. */
export class Lanes {
  readonly #lanes: readonly Serial[]
  #turn = 0

  constructor(count: number) {
    this.#lanes = Array.from({ length: count }, () => new Serial())
  }

  run<T>(task: () => Promise<T>): Promise<T> {
    this.#turn = (this.#turn + 1) % this.#lanes.length
    return (this.#lanes[this.#turn] as Serial).run(task)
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
