import { Serial } from '../../base/serial.ts'

/**
 * A lock that is held exclusively by one task, or shared by several. A sharing task joins the
 * current holders even if an exclusive task is waiting, because they may be waiting for it.
 */
export class SharedLock {
  readonly #queue = new Serial()
  #sharerCount = 0
  #sharedHold: Promise<() => void> | undefined

  runAlone<T>(task: () => Promise<T>): Promise<T> {
    return this.#queue.run(task)
  }

  async runShared<T>(task: () => Promise<T>): Promise<T> {
    this.#sharerCount += 1
    this.#sharedHold ??= this.#acquire()
    const release = await this.#sharedHold
    try {
      return await task()
    } finally {
      this.#sharerCount -= 1
      if (this.#sharerCount === 0) {
        this.#sharedHold = undefined
        release()
      }
    }
  }

  #acquire(): Promise<() => void> {
    return new Promise(acquired => {
      void this.#queue.run(() => new Promise<void>(release => acquired(release)))
    })
  }
}
