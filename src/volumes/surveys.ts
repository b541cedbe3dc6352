/** Walks the files of this node's volumes, and watches those that have stopped changing. */

import { lstatSync } from 'node:fs'
import { Serial } from '../base/serial.ts'
import { DirectoryWatches } from '../exec/files/directory-watches.ts'
import { TreeWatch } from '../exec/files/tree-watch.ts'
import { isSystemError } from '../linux/errors.ts'
import { latestTimeOf } from './disk/system.ts'
import { type Survey, volumeDirsWatchedMax } from './disk/walk.ts'

interface Watched {
  readonly tree: TreeWatch
  readonly scans: Serial
  /** The paths that were open for writing at the last frequent snapshot. */
  openFiles?: readonly string[]
  last?: { readonly survey: Survey; readonly atMs: number }
}

/** Each method takes the directory that holds a volume's files. */
export class Surveys implements Disposable {
  /** Called at the first change in a volume that was unchanged. */
  onChange: (() => void) | undefined
  readonly #walk: (files: string) => Promise<Survey>
  readonly #watches = new DirectoryWatches()
  readonly #watched = new Map<string, Watched>()

  constructor(walk: (files: string) => Promise<Survey>) {
    this.#walk = walk
  }

  /** Rejects with `FndError`. */
  take(files: string): Promise<Survey> {
    const watched = this.#watchedAt(files)
    return watched.scans.run(() =>
      watched.tree.scan(async () => {
        const survey = await this.#walk(files)
        watched.last = { survey, atMs: performance.now() }
        return survey
      }),
    )
  }

  /** The last survey, if the kernel has reported no change since it began. */
  unchanged(files: string, ageMsMax = Infinity): Survey | undefined {
    const { tree, last } = this.#watched.get(files) ?? {}
    if (!tree?.isUnchanged || last === undefined) return undefined
    // A write that has just happened counts too, although the event loop has not seen it yet.
    this.#watches.readEvents()
    return tree.isUnchanged && performance.now() - last.atMs <= ageMsMax ? last.survey : undefined
  }

  /**
   * Like `unchanged`, but returns the time of the last change. The kernel reports no write through
   * a memory map, so this also reads the times of the files that were open for writing. A service
   * can open others without a trace, so it adds the largest, among which a database usually is.
   */
  changedMs(files: string): number | undefined {
    const survey = this.unchanged(files)
    if (survey === undefined) return undefined
    const { openFiles = [] } = this.#watchedAt(files)
    // SQLite rebuilds its shared memory after a crash, and every reader writes to it.
    const paths = new Set([...openFiles, ...survey.largest.filter(path => !path.endsWith('-shm'))])
    return Math.max(survey.changedMs, ...paths.values().map(path => changedMsOf(files, path)))
  }

  /** `paths` are in Latin-1, and begin with a slash. */
  setOpenFiles(files: string, paths: readonly string[]): void {
    this.#watchedAt(files).openFiles = paths
  }

  forget(files: string): void {
    this.#watched.get(files)?.tree[Symbol.dispose]()
    this.#watched.delete(files)
  }

  [Symbol.dispose](): void {
    this.#watches[Symbol.dispose]()
  }

  #watchedAt(files: string): Watched {
    return this.#watched.getOrInsertComputed(files, () => ({
      tree: new TreeWatch(this.#watches, 'latin1', () => this.onChange?.(), volumeDirsWatchedMax),
      scans: new Serial(),
    }))
  }
}

/** A file that cannot be checked counts as changed. */
function changedMsOf(files: string, path: string): number {
  try {
    const whole = Buffer.concat([Buffer.from(files), Buffer.from(path, 'latin1')])
    return latestTimeOf(lstatSync(whole).ctimeMs)
  } catch (cause) {
    if (!isSystemError(cause)) throw cause
    return Date.now()
  }
}
