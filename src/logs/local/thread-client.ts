/** The event loop's client for the search thread (thread.ts). */

import { FndError } from '../../base/errors.ts'
import { Serial } from '../../base/serial.ts'
import { TaskThread } from '../../base/threads/task-thread.ts'
import type { ScanRequest, ScanResponse } from './thread.ts'
import { searchThreadUrl } from './thread-source.ts'

export class SearchThread implements Disposable {
  readonly #thread = new TaskThread<ScanRequest, ScanResponse>({
    url: searchThreadUrl,
    idleMs: 5000,
    smol: true,
  })
  readonly #scans = new Serial()
  #isClosed = false

  /**
   * Scans run one at a time. `plan` is called when this scan begins, so that those which wait
   * hold no blocks. Rejects with `FndError`.
   */
  scan(plan: () => ScanRequest): Promise<ScanResponse> {
    return this.#scans.run(() => this.#run(plan()))
  }

  async #run(request: ScanRequest): Promise<ScanResponse> {
    if (this.#isClosed) throw new FndError('shutting-down')
    if (request.parts.length === 0) return { lines: [], done: request.range, damaged: [] }
    return await this.#thread.run(request).catch(({ message }: Error) => {
      if (this.#isClosed) throw new FndError('shutting-down')
      throw new FndError('internal', { detail: `the search of the logs failed: ${message}` })
    })
  }

  [Symbol.dispose](): void {
    this.#isClosed = true
    this.#thread.stop()
  }
}
