/** Verifies files off the event loop. A long check does not delay a short one. */
import { FndError } from '../../base/errors.ts'
import type { Effort } from '../bundles/compare.ts'
import type { Findings } from '../bundles/inspect.ts'
import type { DiskRequest } from './tasks.ts'
import { DiskThread } from './thread-client.ts'

const threadsMax = 4

/** All methods reject with `FndError`. A thread runs only while it has work. */
export class CheckThreads implements Disposable {
  readonly #threads = Array.from({ length: threadsMax }, () => ({
    thread: new DiskThread(),
    load: 0,
  }))
  #isClosed = false

  async inspect(dir: string, hash: string, effort: Effort): Promise<Findings> {
    return (await this.#run({ kind: 'inspect', dir, hash, effort })) as Findings
  }

  async isIntact(path: string, sha256: string, effort: Effort): Promise<boolean> {
    return (await this.#run({ kind: 'verify', path, sha256, effort })) === true
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    for (const { thread } of this.#threads) thread[Symbol.dispose]()
  }

  async #run(request: DiskRequest): Promise<unknown> {
    if (this.#isClosed) throw new FndError('shutting-down')
    const least = this.#threads.reduce((best, one) => (one.load < best.load ? one : best))
    least.load += 1
    const response = await least.thread.run(request).finally(() => {
      least.load -= 1
    })
    if (response.ok) return response.checked
    if (this.#isClosed) throw new FndError('shutting-down')
    throw new FndError('store-failed', { message: 'Cannot check a file', detail: response.message })
  }
}
