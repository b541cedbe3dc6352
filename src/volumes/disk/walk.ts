/** Walks a directory that a hostile app changes meanwhile. No link is ever followed. */

import {
  chmodSync,
  closeSync,
  constants,
  fstatSync,
  lchownSync,
  lstatSync,
  openSync,
  readSync,
  type Stats,
} from 'node:fs'
import { FndError, ignoreMissing } from '../../base/errors.ts'
import type { TreeListing } from '../../exec/files/tree-watch.ts'
import { O_CLOEXEC, O_PATH } from '../../linux/constants.ts'
import { type Listed, type ListOptions, listDirectory } from './system.ts'

const entriesMax = 1_000_000
const depthMax = 200
/** Leaves room for the data directory within PATH_MAX. */
const pathBytesMax = 3500
/** Each entry counts as at least this size, because empty files take inodes and index space. */
const entryBytesMin = 4096

/** Many apps give each upload its own directory. A watch takes about 1 KiB of kernel memory. */
export const volumeDirsWatchedMax = 100_000

export const isRoot = process.geteuid?.() === 0

/** The low 32 bits of the inode number, as in `Listed`. */
export function inodeOf({ ino }: { readonly ino: bigint }): number {
  return Number(BigInt.asUintN(32, ino))
}

/** Returns less than the buffer's length only at the end of the file. */
export function readFully(fd: number, into: Uint8Array, offset: number): number {
  let length = 0
  for (let count = 1; count > 0 && length < into.length; length += count) {
    count = readSync(fd, into, length, into.length - length, offset + length)
  }
  return length
}

/** Refers to an inode with O_PATH, because really opening a device or a pipe has side effects. */
export class Handle implements Disposable {
  readonly stats: Stats
  readonly inode: number
  readonly #path: string
  readonly #resources = new DisposableStack()

  constructor(path: string | Buffer) {
    const fd = openSync(path, O_PATH | O_CLOEXEC | constants.O_NOFOLLOW)
    this.#resources.adopt(fd, closeSync)
    this.#path = `/proc/self/fd/${fd}`
    this.stats = fstatSync(fd)
    this.inode = inodeOf(fstatSync(fd, { bigint: true }))
  }

  pathOf(name: string): Buffer {
    return Buffer.from(`${this.#path}/${name}`, 'latin1')
  }

  /** Undefined if the entry has been removed. */
  child(name: string): Handle | undefined {
    try {
      return new Handle(this.pathOf(name))
    } catch (cause) {
      return ignoreMissing(Object(cause))
    }
  }

  /** Opens a file or directory for reading, even if the app has removed its read permission. */
  open(): number {
    const mode = this.stats.mode & 0o7777
    const needed = this.stats.isDirectory() ? 0o500 : 0o400
    if (!isRoot && (mode & needed) !== needed) {
      chmodSync(this.#path, mode | needed)
      this.#resources.defer(() => chmodSync(this.#path, mode))
    }
    const flags = constants.O_RDONLY | constants.O_NONBLOCK | O_CLOEXEC
    return this.#resources.adopt(openSync(this.#path, flags), closeSync)
  }

  [Symbol.dispose](): void {
    this.#resources.dispose()
  }
}

/** Counts what one walk lists, and throws `FndError` beyond the limits. */
export class Walk {
  readonly #sizes = new Map<string, number>()
  #entries = 0

  /** Bytes by the path of the volume. */
  get sizes(): Record<string, number> {
    return Object.fromEntries(this.#sizes)
  }

  /** `path` is empty for the top, which has a directory for each path of the volume. */
  list(dir: Handle, path: string, visit: (entry: Listed) => void, options?: ListOptions): void {
    const [, , ...below] = path.split('/')
    if (below.length > depthMax || path.length > pathBytesMax) {
      const detail = `it has a path of more than ${depthMax} levels or ${pathBytesMax} bytes`
      throw new FndError('volume-full', { detail })
    }
    let bytes = 0
    const count = (entry: Listed) => {
      this.#entries += 1
      if (this.#entries > entriesMax) {
        throw new FndError('volume-full', { detail: `it has more than ${entriesMax} files` })
      }
      bytes += Math.max(entry.diskBytes, entryBytesMin)
      visit(entry)
    }
    listDirectory(dir.open(), count, options)
    this.count(path, bytes)
  }

  /** Adds to the size of the volume's path that contains `path`. */
  count(path: string, bytes: number): void {
    const [, top] = path.split('/')
    if (top === undefined) return
    const key = decodeURIComponent(top)
    this.#sizes.set(key, (this.#sizes.get(key) ?? 0) + bytes)
  }

  /** Visits everything below a directory. */
  descend(
    dir: Handle,
    path: string,
    visit?: (parent: Handle, entry: Listed, parentPath: string) => void,
  ): void {
    const names: string[] = []
    this.list(dir, path, entry => {
      if (entry.isDirectory) names.push(entry.name())
      visit?.(dir, entry, path)
    })
    for (const name of names) {
      using child = dir.child(name)
      if (child?.stats.isDirectory()) this.descend(child, `${path}/${name}`, visit)
    }
  }
}

export function measure(files: string): Record<string, number> {
  using top = new Handle(files)
  const walk = new Walk()
  walk.descend(top, '')
  return walk.sizes
}

export interface Survey extends TreeListing {
  readonly sizes: Record<string, number>
  readonly durationMs: number
  /** The paths of the largest files, below `files`. */
  readonly largest: readonly string[]
}

const largestMax = 32

/** Like `measure`, with what is needed to watch the files. Paths are in Latin-1. */
export function survey(files: string): Survey {
  const startMs = performance.now()
  using top = new Handle(files)
  const root = Buffer.from(files).toString('latin1')
  const dirs = [root]
  let changedMs = top.stats.ctimeMs
  let largest: { readonly path: string; readonly bytes: number }[] = []
  const walk = new Walk()
  walk.descend(top, '', (_, entry, parentPath) => {
    changedMs = Math.max(changedMs, entry.changedMs)
    if (entry.isDirectory && dirs.length <= volumeDirsWatchedMax)
      dirs.push(`${root}${parentPath}/${entry.name()}`)
    if (entry.isDirectory || entry.diskBytes <= (largest[largestMax - 1]?.bytes ?? -1)) return
    largest.push({ path: `${parentPath}/${entry.name()}`, bytes: entry.diskBytes })
    largest = largest.sort((a, b) => b.bytes - a.bytes).slice(0, largestMax)
  })
  const durationMs = performance.now() - startMs
  return { sizes: walk.sizes, dirs, changedMs, durationMs, largest: largest.map(one => one.path) }
}

/** The space that deleting the files would free. Unlike in `measure`, hard links count once. */
export function measureOnDisk(files: string): number {
  using top = new Handle(files)
  const seen = new Set<number>()
  let bytes = 0
  new Walk().descend(top, '', (_, { inode, diskBytes }) => {
    if (!seen.has(inode)) bytes += diskBytes
    seen.add(inode)
  })
  return bytes
}

/** The top directory is changed last, so its owner shows whether the work is complete. */
export function changeOwner(path: string, uid: number, gid = uid): void {
  using top = new Handle(path)
  new Walk().descend(top, '/', (dir, entry) => lchownSync(dir.pathOf(entry.name()), uid, gid))
  lchownSync(path, uid, gid)
}

/** A user other than root who owns the directory or one of its entries. */
export function findOwner(path: string): number | undefined {
  using top = new Handle(path)
  let { uid } = top.stats
  listDirectory(top.open(), entry => {
    uid ||= lstatSync(top.pathOf(entry.name())).uid
  })
  return uid || undefined
}
