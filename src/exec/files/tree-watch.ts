/**
 * Knows when a tree of files need not be scanned again.
 *
 * Before a scan, it watches the directories that the previous scan found. If the scan finds the
 * same ones, every later write causes an event, except a write through a memory map. A tree that
 * is too large, or that the kernel will not watch, never counts as unchanged.
 */
import type { DirectoryWatches, Watcher } from './directory-watches.ts'

export interface TreeListing {
  /** The directories of the tree, each after its parent. */
  readonly dirs: readonly string[]
  /** The time of the last change to a file. */
  readonly changedMs: number
}

/** A scan need not list more than one directory beyond this. */
export const watchedDirsMax = 5000
/** A tree that has changed this recently is likely to change again, so watching would not pay. */
const calmMs = 2000

export class TreeWatch implements Watcher, Disposable {
  readonly onChange: () => void
  readonly #watches: DirectoryWatches
  readonly #encoding: BufferEncoding
  readonly #dirsMax: number
  #dirs: readonly string[] | undefined
  #isConfirmed = false

  /** `encoding` is that of the paths in a listing. */
  constructor(
    watches: DirectoryWatches,
    encoding: BufferEncoding,
    onChange: () => void,
    dirsMax = watchedDirsMax,
  ) {
    this.#dirsMax = dirsMax
    this.#watches = watches
    this.#encoding = encoding
    this.onChange = onChange
  }

  /** Whether the result of the last scan still holds. If so, `onChange` reports the next change. */
  get isUnchanged(): boolean {
    return this.#isConfirmed && this.#watches.has(this)
  }

  /** Scans must not overlap. */
  async scan<T extends TreeListing>(run: () => Promise<T>): Promise<T> {
    const watched = this.#dirs
    const isWatching = this.isUnchanged
    this.#isConfirmed = isWatching
    if (watched !== undefined && !isWatching) {
      const paths = watched.map(dir => Buffer.from(dir, this.#encoding))
      await this.#watches.add(this, paths)
    }
    const listing = await run().catch(error => {
      this.#isConfirmed = false
      throw error
    })
    const { dirs, changedMs } = listing
    const isCalm = Math.abs(Date.now() - changedMs) >= calmMs
    this.#dirs = isCalm && dirs.length <= this.#dirsMax ? dirs : undefined
    this.#isConfirmed = isCalm && Bun.deepEquals(dirs, watched)
    if (!this.#isConfirmed) this.#watches.remove(this)
    return listing
  }

  [Symbol.dispose](): void {
    this.#dirs = undefined
    this.#watches.remove(this)
  }
}
