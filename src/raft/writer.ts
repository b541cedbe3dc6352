/** Makes a `Ready` durable: writes it to the log, then installs its snapshot if it has one. */
import { critical } from '../base/faults.ts'
import type { LogCache } from './cache.ts'
import type { LogCompactor } from './compaction.ts'
import type { Entry, HardState, Ready } from './core/types.ts'
import type { MemberOptions } from './member-options.ts'

interface WriterOptions extends Pick<MemberOptions, 'log' | 'machine' | 'scheduler' | 'observer'> {
  readonly cache: LogCache
  readonly compactor: LogCompactor
  readonly retryMs: number
  /** A write succeeded, so the disk is no longer full. */
  readonly onWritten: () => void
  /** The disk is full; the write is retried until the writer is closed. */
  readonly onDiskFull: () => void
  readonly onDurable: (ready: Ready, late: readonly Entry[]) => void
  readonly onFail: (error: Error) => void
}

export class Writer {
  /** Goes to the disk with the next write. */
  hardState: HardState
  readonly #options: WriterOptions
  /** The log has not yet recorded that the last snapshot was installed. */
  #isInstallUnrecorded: boolean
  #isClosed = false

  constructor(options: WriterOptions) {
    this.#options = options
    this.hardState = options.log.hardState
    this.#isInstallUnrecorded = options.log.installing !== ''
  }

  /** `late` are the committed entries that must wait for this write. */
  write(ready: Ready, late: readonly Entry[]): void {
    if (this.#isClosed) return
    const { log, compactor, scheduler, observer } = this.#options
    const startedMs = scheduler.monotonicMs()
    const { entries, snapshot: reset } = ready
    const { hardState } = this
    const isInstalled = this.#isInstallUnrecorded && reset === undefined
    const dropThrough = compactor.droppableIndex
    log.write({ entries, hardState, dropThrough, reset, isInstalled }, error => {
      if (this.#isClosed) return
      if (error === undefined) {
        observer.fsync(scheduler.monotonicMs() - startedMs)
        if (isInstalled) this.#isInstallUnrecorded = false
        this.#options.onWritten()
        this.#install(ready, late)
      } else if ((error as { code?: unknown }).code === 'disk-full') {
        this.#options.onDiskFull()
        if (!this.#isClosed) scheduler.after(this.#options.retryMs, () => this.write(ready, late))
      } else this.#options.onFail(error)
    })
  }

  close(): void {
    this.#isClosed = true
  }

  #install(ready: Ready, late: readonly Entry[]): void {
    const { snapshot } = ready
    if (snapshot === undefined) return this.#finish(ready, late)
    const { cache, compactor, machine, observer, scheduler } = this.#options
    this.#isInstallUnrecorded = true
    cache.reset()
    compactor.reset(snapshot.index)
    const startedMs = scheduler.monotonicMs()
    machine.install(
      snapshot.data,
      critical((error: Error | undefined) => {
        if (this.#isClosed) return
        const event = error === undefined ? 'installed' : 'install-failed'
        observer.snapshot(event, 0, 0, scheduler.monotonicMs() - startedMs)
        if (error === undefined) this.#finish(ready, late)
        else this.#options.onFail(error)
      }),
    )
  }

  #finish(ready: Ready, late: readonly Entry[]): void {
    this.#options.cache.append(ready.entries)
    this.#options.compactor.append(ready.entries)
    this.#options.onDurable(ready, late)
  }
}
