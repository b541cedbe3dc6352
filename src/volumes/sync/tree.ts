/**
 * Reads and changes files below a directory without following a link. Whatever can write there must
 * be frozen, because it could replace a directory with a link after that has been checked.
 *
 * Paths are in Latin-1, one character for each byte, since an app's names need not be UTF-8.
 */

import {
  chmodSync,
  closeSync,
  ftruncateSync,
  lchownSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readlinkSync,
  readSync,
  renameSync,
  rmdirSync,
  type Stats,
  unlinkSync,
  writeFileSync,
} from 'node:fs'
import { assert } from '../../base/errors.ts'
import { hashFile } from '../../base/files/hash-file.ts'
import { sqliteLogSuffixes } from '../../base/files/sqlite-file.ts'
import type { Ids } from '../../model/images/file-modes.ts'
import { parentOf } from '../../store/bundles/trees/entries.ts'
import { isPlaceholder } from '../mounting/filling.ts'
import { type Content, directory, foreign, joinPath, linkPrefix } from './decide.ts'

const isRoot = process.geteuid?.() === 0
const nameBytesMax = 255

export function nameOfText(text: string): string {
  return Buffer.from(text).toString('latin1')
}

export function textOfName(name: string): string {
  return Buffer.from(name, 'latin1').toString()
}

export function setOwner(file: string | Buffer, { uid, gid }: Ids): void {
  if (isRoot) lchownSync(file, uid, gid)
}

export class FileTree {
  readonly #top: string
  /** The paths that are known to be directories, as are all above them. */
  readonly #directories = new Set<string>()

  constructor(top: string) {
    this.#top = nameOfText(top)
  }

  /** Use the result only after `statsOf` has found the path, or its parent. */
  fileOf(path: string): Buffer {
    return Buffer.from(joinPath(this.#top, path), 'latin1')
  }

  /** Undefined if the path does not exist, or lies behind a link. */
  statsOf(path: string): Stats | undefined {
    if (path !== '' && !this.isDirectory(parentOf(path))) return undefined
    if (path.length - path.lastIndexOf('/') - 1 > nameBytesMax) return undefined
    return lstatSync(this.fileOf(path), { throwIfNoEntry: false })
  }

  isDirectory(path: string): boolean {
    if (!this.#directories.has(path) && this.statsOf(path)?.isDirectory())
      this.#directories.add(path)
    return this.#directories.has(path)
  }

  /** Whether a file or a link is where a directory above the path would have to be. */
  isBlocked(path: string): boolean {
    const parent = parentOf(path)
    if (path === '' || this.isDirectory(parent)) return false
    return this.statsOf(parent) !== undefined || this.isBlocked(parent)
  }

  contentOf(path: string): Content {
    const stats = this.statsOf(path)
    if (stats === undefined) return this.isBlocked(path) ? foreign : undefined
    if (stats.isDirectory()) return directory
    if (stats.isSymbolicLink()) return linkPrefix + readlinkSync(this.fileOf(path))
    if (!stats.isFile()) return foreign
    if (stats.size === 0 && isPlaceholder(stats)) return undefined
    // SQLite keeps its latest writes beside the database, which itself may still be unchanged.
    if (sqliteLogSuffixes.some(suffix => this.statsOf(path + suffix)?.size)) return foreign
    return hashFile(this.fileOf(path)).sha256
  }

  /** Yields the path and everything below it, each directory before its content. */
  *walk(path: string): Generator<[path: string, stats: Stats]> {
    const stats = this.statsOf(path)
    if (stats === undefined) return
    yield [path, stats]
    if (!stats.isDirectory()) return
    for (const name of readdirSync(this.fileOf(path), 'latin1').sort())
      yield* this.walk(joinPath(path, name))
  }

  /** Creates what is missing of the path. A new directory gets the owner of its parent. */
  makeDirectory(path: string): Stats {
    if (!this.isDirectory(path)) {
      const parent = path === '' ? undefined : this.makeDirectory(parentOf(path))
      mkdirSync(this.fileOf(path))
      chmodSync(this.fileOf(path), 0o755)
      if (parent !== undefined) setOwner(this.fileOf(path), parent)
    }
    return lstatSync(this.fileOf(path))
  }

  /** Returns false for a directory that is not empty, which stays. */
  remove(path: string): boolean {
    assert(path !== '', 'the top of a volume is never removed')
    if (this.statsOf(path) === undefined) return true
    if (!this.isDirectory(path)) unlinkSync(this.fileOf(path))
    else if (readdirSync(this.fileOf(path)).length > 0) return false
    else rmdirSync(this.fileOf(path))
    this.#directories.delete(path)
    return true
  }

  /**
   * Moves a file or link to the path. A container that mounts a single file would go on using the
   * replaced one, so with `isMounted` the file is overwritten in place instead.
   */
  put(draft: string, path: string, isMounted = false): void {
    this.makeDirectory(parentOf(path))
    const canOverwrite = isMounted && this.statsOf(path)?.isFile() && lstatSync(draft).isFile()
    if (!canOverwrite) return renameSync(draft, this.fileOf(path))
    overwrite(draft, this.fileOf(path))
    unlinkSync(draft)
  }
}

function overwrite(from: string, to: Buffer): void {
  using resources = new DisposableStack()
  const input = resources.adopt(openSync(from, 'r'), closeSync)
  const output = resources.adopt(openSync(to, 'r+'), closeSync)
  const chunk = Buffer.allocUnsafe(2 ** 18)
  for (let count = readSync(input, chunk); count > 0; count = readSync(input, chunk))
    writeFileSync(output, chunk.subarray(0, count))
  ftruncateSync(output, lstatSync(from).size)
}
