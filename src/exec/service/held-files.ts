/** Keeps the files of a process readable after its exit, so that a volume can get them. */
import { closeSync, constants, openSync } from 'node:fs'
import { join, relative } from 'node:path'
import { assert } from '../../base/errors.ts'
import { isSystemError } from '../../linux/errors.ts'
import { isWithin } from '../../model/volumes/volume-settings.ts'
import { findWritten, type WritableDir, type Written } from './written.ts'

/** A directory of the process. The process may have replaced any of the names with a link. */
export interface HeldDir {
  readonly root: string
  readonly names: readonly string[]
}

const directoryOnly = constants.O_DIRECTORY | constants.O_NOFOLLOW

/** The methods take a path as `--volume` does. */
export class HeldFiles implements Disposable {
  readonly #dirs: readonly WritableDir[]
  readonly #cwd: string
  readonly #overlays = new Map<WritableDir, string>()
  readonly #resources = new DisposableStack()

  /** The process must still be running. `release` allows the removal of its workspace. */
  constructor(dirs: readonly WritableDir[], cwd: string, release: () => void) {
    this.#dirs = dirs
    this.#cwd = cwd
    this.#resources.defer(release)
    for (const dir of dirs) {
      // An open descriptor keeps the overlay alive when its mount namespace has ended.
      const overlay = dir.overlay && openDirectory(dir.overlay, this.#resources)
      if (overlay) this.#overlays.set(dir, overlay)
    }
  }

  /** Undefined if the process has written no file there. */
  async measure(path: string): Promise<Written | undefined> {
    const place = this.#placeOf(path)
    if (place === undefined) return undefined
    using opened = new DisposableStack()
    let found: string | undefined = place.dir.path
    for (const name of place.names) found &&= openDirectory(`${found}/${name}`, opened)
    if (found === undefined) return undefined
    const written = await findWritten([{ ...place.dir, path: found }])
    return written.changedMs > 0 ? written : undefined
  }

  /** The directory as the process saw it, which includes the deployed files that it has left. */
  locate(path: string): HeldDir {
    const place = this.#placeOf(path)
    assert(place !== undefined, 'the process can write at the path')
    // If the overlay could not be opened, its upper layer still has all that was written.
    return { root: this.#overlays.get(place.dir) ?? place.dir.path, names: place.names }
  }

  [Symbol.dispose](): void {
    this.#resources.dispose()
  }

  #placeOf(path: string): { dir: WritableDir; names: string[] } | undefined {
    assert(!this.#resources.disposed, 'the files are still held')
    const joined = path.startsWith('/') ? path : join(this.#cwd, path)
    const full = joined.startsWith('/') ? joined : `./${joined}`
    for (const dir of this.#dirs) {
      if (dir.seenAt === undefined) continue
      if (dir.seenAt !== '/' && !isWithin(full, dir.seenAt)) continue
      return { dir, names: relative(dir.seenAt, full).split('/').filter(Boolean) }
    }
    return undefined
  }
}

/** Returns a path that stays valid until `owner` is disposed of, or undefined if there is none. */
export function openDirectory(path: string, owner: DisposableStack): string | undefined {
  try {
    return `/proc/self/fd/${owner.adopt(openSync(path, directoryOnly), closeSync)}/.`
  } catch (cause) {
    if (!isSystemError(cause) || /E[MN]FILE/.test(cause.message)) throw cause
    return undefined
  }
}
