/**
 * The processes and containers that have written at a path which their function's volume has got
 * since. Those files would vanish with them, so each such donor goes through these states:
 *
 *   running   The function has a path that the donor does not mount. Its files are held.
 *   exited    It has stopped by itself, or for the first process that mounts the path.
 *   (gone)    Its files have been copied, or the path is no longer wanted.
 *
 * Files are copied only after the exit, so that no acknowledged write comes after the copy. If the
 * copy fails, they stay held for the next attempt.
 */

import { relative } from 'node:path'
import { assert } from '../../base/errors.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { ExecParts } from '../../exec/parts.ts'
import type { HeldFiles } from '../../exec/service/held-files.ts'
import { stopTimeoutMsOf } from '../../model/settings.ts'
import { isWithin, pathsOutside, volumeSettings } from '../../model/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { Directories } from '../directories.ts'
import { type Amount, type FileOwner, runningFileOwners } from './unkept.ts'

export interface DonorsDeps {
  readonly exec: ExecParts
  readonly dirs: Directories
  /** The functions that have a volume, by its name. */
  readonly routes: ReadonlyMap<string, FnRoute>
}

/** What one donor has written at one path. */
export interface Donation extends Amount {
  /** A service in a container wrote the files, so their owners and modes suit its image. */
  readonly isOfImage: boolean
  /** Creates the directory. */
  copyTo(dir: string): Promise<void>
  /** Call it when the copy is durable. */
  markTaken(): void
}

interface Donor {
  state: 'running' | 'exited'
  readonly spec: FnSpec
  readonly files: HeldFiles
  /** The paths that it mounts, and those that have been taken from it. */
  readonly keptPaths: string[]
}

/** Held files take memory, and a process that keeps crashing would add to them without end. */
const exitedDonorsMax = 8
const stopReason = 'its files are moving into a volume'

export class Donors implements Disposable {
  readonly #deps: DonorsDeps
  readonly #onExit: () => void
  readonly #donors = new Map<FileOwner, Donor>()
  /** The functions whose donors are being read, and so must not be released. */
  readonly #copying = new Set<string>()

  constructor(deps: DonorsDeps, onExit: () => void) {
    this.#deps = deps
    this.#onExit = onExit
  }

  /** Holds the files of new donors, and releases those that are no longer needed. */
  update(): void {
    for (const [running, { spec, keptPaths, files }] of this.#donors) {
      if (this.#copying.has(spec.fnId) || this.#lacksPath(spec, keptPaths)) continue
      this.#donors.delete(running)
      files[Symbol.dispose]()
    }
    for (const [running, spec] of runningFileOwners(this.#deps.exec)) {
      if (!this.#donors.has(running) && this.#lacksPath(spec, spec.volume?.paths))
        this.#hold(running, spec)
    }
  }

  hasExited(fnId: string): boolean {
    return this.#exitedDonorsOf(fnId).length > 0
  }

  /** Stops the donors that lack one of the paths, after their calls have finished. */
  async stop(fnId: string, paths: readonly string[]): Promise<void> {
    this.update()
    const stops = Array.from(this.#donors, async ([running, donor]) => {
      const { spec, keptPaths, state } = donor
      if (spec.fnId !== fnId || state === 'exited') return
      if (pathsOutside(paths, keptPaths).length === 0) return
      await this.#deps.exec.runner.evict(({ key }) => key === spec.key, stopReason)
      // Workers are not the runner's.
      if ('sandboxed' in running) running.sandboxed.stopReason ??= stopReason
      await running.stop(stopTimeoutMsOf(spec))
      assert(donor.state === 'exited', 'a donor that was stopped has exited')
    })
    await Promise.all(stops)
  }

  /** Offers what the exited donors have at a path. The donations are valid until `take` ends. */
  async offer(
    fnId: string,
    path: string,
    take: (donations: Donation[]) => Promise<void>,
  ): Promise<void> {
    assert(!this.#copying.has(fnId), "one task at a time reads a function's donors")
    this.#copying.add(fnId)
    try {
      const donations: Donation[] = []
      for (const donor of this.#exitedDonorsOf(fnId)) {
        if (donor.keptPaths.some(kept => isWithin(path, kept))) continue
        const markTaken = () => void donor.keptPaths.push(path)
        const copyTo = (dir: string) => this.#copy(donor, path, dir)
        const written = await donor.files.measure(path)
        const { isService = false, image } = donor.spec
        const isOfImage = isService && !this.#deps.exec.driver.takes(image)
        if (written === undefined) markTaken()
        else donations.push({ ...written, isOfImage, copyTo, markTaken })
      }
      await take(donations)
    } finally {
      this.#copying.delete(fnId)
    }
    if (this.hasExited(fnId)) this.update()
  }

  [Symbol.dispose](): void {
    // A thread that is still copying must not find another file behind a descriptor.
    for (const { spec, files } of this.#donors.values())
      if (!this.#copying.has(spec.fnId)) files[Symbol.dispose]()
    this.#donors.clear()
  }

  #copy({ files, keptPaths, state }: Donor, path: string, dir: string): Promise<void> {
    assert(state === 'exited', 'nothing writes to the files that are copied')
    const inner = keptPaths.filter(one => isWithin(one, path)).map(one => relative(path, one))
    return this.#deps.dirs.run('copyHeldDir', files.locate(path), dir, inner)
  }

  #lacksPath({ appName, fnName, fnId }: FnSpec, keptPaths?: readonly string[]): boolean {
    const fn = this.#deps.routes.get(`${appName}/${fnName}`)?.fn
    if (fn?.id !== fnId) return false
    return pathsOutside(volumeSettings(fn.annotations).paths, keptPaths).length > 0
  }

  #hold(running: FileOwner, spec: FnSpec): void {
    if (this.#exitedDonorsOf(spec.fnId).length >= exitedDonorsMax) return
    const files = running.holdFiles()
    if (files === undefined) return
    const keptPaths = [...(spec.volume?.paths ?? [])]
    const donor: Donor = { state: 'running', spec, files, keptPaths }
    this.#donors.set(running, donor)
    void running.exited.then(() => {
      donor.state = 'exited'
      this.#onExit()
    })
  }

  #exitedDonorsOf(fnId: string): Donor[] {
    return [...this.#donors.values()].filter(
      one => one.spec.fnId === fnId && one.state === 'exited',
    )
  }
}
