/**
 * The processes and containers that have written at a path before it was added to their function's
 * volume. Those files would vanish with them, so each such writer goes through these states:
 *
 *   running   The function has a path that the writer does not mount. Its files are held.
 *   exited    The writer has exited, or was stopped for the first process that mounts the path.
 *   (gone)    The files have been copied, or the path is no longer wanted.
 *
 * Files are copied only after the exit, so that no acknowledged write comes after the copy. If the
 * copy fails, they stay held for the next attempt.
 */

import { relative } from 'node:path'
import { assert } from '../../base/errors.ts'
import type { FnSpec } from '../../exec/driver.ts'
import type { ExecParts } from '../../exec/parts.ts'
import type { HeldFiles } from '../../exec/service/held-files.ts'
import { stopTimeoutMsOf } from '../../model/settings/settings.ts'
import { isWithin, pathsOutside, volumeSettings } from '../../model/volumes/volume-settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { Directories } from '../directories.ts'
import { type Amount, type FileOwner, runningFileOwners } from './outside-files.ts'

export interface OutsideWritersDeps {
  readonly exec: ExecParts
  readonly dirs: Directories
  /** The functions that have a volume, by its name. */
  readonly routes: ReadonlyMap<string, FnRoute>
}

/** What one writer has written at one path. */
export interface WrittenFiles extends Amount {
  /** A service in a container wrote the files, so their owners and modes suit its image. */
  readonly isOfImage: boolean
  /** Copies the files into `dir`, which it creates. */
  copyTo(dir: string): Promise<void>
  /** Must be called once the copy is durable. */
  markTaken(): void
}

interface Writer {
  state: 'running' | 'exited'
  readonly spec: FnSpec
  readonly files: HeldFiles
  /** The paths that the writer mounts, and those whose files have been taken from it. */
  readonly keptPaths: string[]
}

/** Held files take memory, and a process that keeps crashing would add to them without end. */
const exitedWritersMax = 8
const stopReason = 'its files are moving into a volume'

export class OutsideWriters implements Disposable {
  readonly #deps: OutsideWritersDeps
  readonly #onExit: () => void
  readonly #writers = new Map<FileOwner, Writer>()
  /** The functions whose writers are being read, and so must not be released. */
  readonly #copying = new Set<string>()

  constructor(deps: OutsideWritersDeps, onExit: () => void) {
    this.#deps = deps
    this.#onExit = onExit
  }

  /** Holds the files of new writers, and releases those that are no longer needed. */
  update(): void {
    for (const [running, { spec, keptPaths, files }] of this.#writers) {
      if (this.#copying.has(spec.fnId) || this.#lacksPath(spec, keptPaths)) continue
      this.#writers.delete(running)
      files[Symbol.dispose]()
    }
    for (const [running, spec] of runningFileOwners(this.#deps.exec)) {
      if (!this.#writers.has(running) && this.#lacksPath(spec, spec.volume?.paths))
        this.#hold(running, spec)
    }
  }

  hasExited(fnId: string): boolean {
    return this.#exitedWritersOf(fnId).length > 0
  }

  /** Stops the writers that lack one of the paths, after their calls have finished. */
  async stop(fnId: string, paths: readonly string[]): Promise<void> {
    this.update()
    const stops = Array.from(this.#writers, async ([running, writer]) => {
      const { spec, keptPaths, state } = writer
      if (spec.fnId !== fnId || state === 'exited') return
      if (pathsOutside(paths, keptPaths).length === 0) return
      await this.#deps.exec.runner.evict(({ key }) => key === spec.key, stopReason)
      // `evict` stops only instances, because the runner does not manage workers.
      if ('sandboxed' in running) running.sandboxed.stopReason ??= stopReason
      await running.stop(stopTimeoutMsOf(spec))
      assert(writer.state === 'exited', 'a writer that was stopped has exited')
    })
    await Promise.all(stops)
  }

  /** Offers what the exited writers have at a path. The sets are valid until `take` ends. */
  async offer(
    fnId: string,
    path: string,
    take: (fileSets: WrittenFiles[]) => Promise<void>,
  ): Promise<void> {
    assert(!this.#copying.has(fnId), "one task at a time reads a function's writers")
    this.#copying.add(fnId)
    try {
      const fileSets: WrittenFiles[] = []
      for (const writer of this.#exitedWritersOf(fnId)) {
        if (writer.keptPaths.some(kept => isWithin(path, kept))) continue
        const markTaken = () => void writer.keptPaths.push(path)
        const copyTo = (dir: string) => this.#copy(writer, path, dir)
        const written = await writer.files.measure(path)
        const { isService = false, image } = writer.spec
        const isOfImage = isService && !this.#deps.exec.driver.takes(image)
        if (written === undefined) markTaken()
        else fileSets.push({ ...written, isOfImage, copyTo, markTaken })
      }
      await take(fileSets)
    } finally {
      this.#copying.delete(fnId)
    }
    if (this.hasExited(fnId)) this.update()
  }

  [Symbol.dispose](): void {
    // Keep descriptors open while a thread copies from them, or their numbers could be reused.
    for (const { spec, files } of this.#writers.values())
      if (!this.#copying.has(spec.fnId)) files[Symbol.dispose]()
    this.#writers.clear()
  }

  #copy({ files, keptPaths, state }: Writer, path: string, dir: string): Promise<void> {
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
    if (this.#exitedWritersOf(spec.fnId).length >= exitedWritersMax) return
    const files = running.holdFiles()
    if (files === undefined) return
    const keptPaths = [...(spec.volume?.paths ?? [])]
    const writer: Writer = { state: 'running', spec, files, keptPaths }
    this.#writers.set(running, writer)
    void running.exited.then(() => {
      writer.state = 'exited'
      this.#onExit()
    })
  }

  #exitedWritersOf(fnId: string): Writer[] {
    return [...this.#writers.values()].filter(
      one => one.spec.fnId === fnId && one.state === 'exited',
    )
  }
}
