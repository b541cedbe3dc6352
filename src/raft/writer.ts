/** Makes a `Ready` durable: writes it to the log, then installs its snapshot if it has one. */
import type { LogCache } from './cache.ts'
import type { MemberOptions } from './member-options.ts'
import type { LogTail } from './tail.ts'
import type { Entry, HardState, Ready } from './types.ts'

interface WriterParts extends Pick<MemberOptions, 'log' | 'machine' | 'scheduler' | 'observer'> {
  readonly cache: LogCache
  readonly tail: LogTail
  readonly retryMs: number
  /** The log took a write. */
  readonly onRoom: () => void
  /** The disk is full; the write is tried again until the writer is closed. */
  readonly onFull: () => void
  readonly onDurable: (ready: Ready, late: readonly Entry[]) => void
  readonly onFail: (error: Error) => void
}

export class Writer {
  /** Goes to the disk with the next write. */
  hardState: HardState
  readonly #parts: WriterParts
  /** The log does not say yet that the last snapshot was installed. */
  #isInstallOpen: boolean
  #isClosed = false

  constructor(parts: WriterParts) {
    this.#parts = parts
    this.hardState = parts.log.hardState
    this.#isInstallOpen = parts.log.installing !== ''
  }

  /** `late` are the committed entries that must wait for this write. */
  write(ready: Ready, late: readonly Entry[]): void {
    if (this.#isClosed) return
    const { log, tail, scheduler, observer } = this.#parts
    const startedMs = scheduler.monotonicMs()
    const { entries, snapshot: reset } = ready
    const { hardState } = this
    const isInstalled = this.#isInstallOpen && reset === undefined
    const dropThrough = tail.droppableIndex
    log.write({ entries, hardState, dropThrough, reset, isInstalled }, error => {
      if (this.#isClosed) return
      if (error === undefined) {
        observer.fsync(scheduler.monotonicMs() - startedMs)
        if (isInstalled) this.#isInstallOpen = false
        this.#parts.onRoom()
        this.#install(ready, late)
      } else if ((error as { code?: unknown }).code === 'disk-full') {
        this.#parts.onFull()
        if (!this.#isClosed) scheduler.after(this.#parts.retryMs, () => this.write(ready, late))
      } else this.#parts.onFail(error)
    })
  }

  close(): void {
    this.#isClosed = true
  }

  #install(ready: Ready, late: readonly Entry[]): void {
    const { snapshot } = ready
    if (snapshot === undefined) return this.#finish(ready, late)
    const { cache, tail, machine, observer, scheduler } = this.#parts
    this.#isInstallOpen = true
    cache.reset()
    tail.reset(snapshot.index)
    const startedMs = scheduler.monotonicMs()
    machine.install(snapshot.data, error => {
      if (this.#isClosed) return
      const event = error === undefined ? 'installed' : 'install-failed'
      observer.snapshot(event, 0, 0, scheduler.monotonicMs() - startedMs)
      if (error === undefined) this.#finish(ready, late)
      else this.#parts.onFail(error)
    })
  }

  #finish(ready: Ready, late: readonly Entry[]): void {
    this.#parts.cache.appended(ready.entries)
    this.#parts.tail.appended(ready.entries)
    this.#parts.onDurable(ready, late)
  }
}
