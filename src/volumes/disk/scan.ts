/** One pass over a directory, which brings its catalog up to date and packs the changed chunks. */

import { fstatSync, readlinkSync, type Stats } from 'node:fs'
import { FndError, ignoreMissing } from '../../base/errors.ts'
import { usedLogBytes } from '../snapshots/sqlite-log.ts'
import type { Catalog, FilePart } from './catalog.ts'
import type { ChangeWatch } from './change-watch.ts'
import { type Selection, selectionOf } from './changed-paths.ts'
import {
  type Attributes,
  chunkBytes,
  decodeExtents,
  extentsOf,
  type PackRange,
  partBytes,
} from './format.ts'
import type { PackSink } from './pack-writer.ts'
import { Stamps, type VisitedFile } from './stamps.ts'
import { dropFromCache, type Listed, nextDataOffset, writersOf } from './system.ts'
import { Handle, readFully, Walk } from './walk.ts'

const block = Buffer.allocUnsafe(32 * chunkBytes)
const zeros = Buffer.alloc(chunkBytes)

type Scope = Selection | 'all'

interface Child {
  readonly name: string
  readonly inode: number
  readonly hasChanged: boolean
  readonly below: Scope
}

interface OpenFile {
  readonly fd: number
  readonly path: string
}

/** The bytes to read of a file. `start` is that of a part. */
export interface ReadRange {
  readonly start: number
  /** That of a part too, unless the rest is dropped. */
  readonly end: number
  /** Stores what follows as a hole. Otherwise the catalog keeps what it has there. */
  readonly dropsRest?: boolean
}

export interface ReadResult {
  readonly readBytes: number
  /** Whether a file continues after the range, and may have changed there. */
  readonly hasMore: boolean
}

const wholeFile: ReadRange = { start: 0, end: Infinity }

export interface ScanOptions {
  readonly catalog: Catalog
  readonly writer: PackSink
  /** The packs whose chunks must be copied again. */
  readonly retired: ReadonlySet<number>
  /** Bounds the bytes read: holes and hard links can make a small directory take endlessly long. */
  readonly readBytesMax: number
  /** Packs the files in about the order of a checkout, which then needs few packs at a time. */
  readonly sorts?: boolean
  /** Set for a Btrfs snapshot. The caller has begun the scan in the catalog before it was taken. */
  readonly isOfCopy?: boolean
  /** Directories that stay as the catalog has them. */
  readonly held?: ReadonlySet<string>
  /** Whether the stale end of SQLite's logs may stay as the catalog has it. */
  readonly skipsStaleLogs?: boolean | undefined
  /** Whether no writer runs during the scan. */
  readonly isFrozen?: boolean
  /** Observes each entry that is visited, and so knows of its later changes. */
  readonly watch?: ChangeWatch | undefined
}

export class Scan {
  readonly #options: ScanOptions
  readonly #catalog: Catalog
  readonly #walk = new Walk()
  readonly #stamps: Stamps
  #sinceMs: number
  #range = wholeFile
  #hasMore = false
  /** Paths that have vanished. They are forgotten last, so that a renamed file finds its chunks. */
  readonly #gone: string[] = []
  #readBytes = 0

  constructor(options: ScanOptions) {
    this.#options = options
    this.#catalog = options.catalog
    this.#stamps = new Stamps(options.catalog, options.isFrozen ?? false)
    this.#sinceMs = options.catalog.lastScanMs()
  }

  /** Visits all files, and returns the sizes of the volume's paths. */
  run(files: string): Record<string, number> {
    if (!this.#options.isOfCopy) this.#catalog.beginScan()
    this.#visitTop(files, 'all')
    for (const path of this.#options.held ?? [])
      this.#walk.count(path, this.#catalog.bytesBelow(path))
    return this.#walk.sizes
  }

  /**
   * Visits only some paths. This does not count as a scan in the catalog, so the next `run` finds
   * whatever the selection has left out.
   */
  runOn(files: string, selection: Selection): void {
    this.#visitTop(files, selection)
  }

  /** Like `runOn`, but it trusts no time without a stamp. */
  read(files: string, paths: readonly string[], range = wholeFile): ReadResult {
    this.#sinceMs = 0
    this.#range = range
    this.runOn(files, selectionOf(paths))
    return { readBytes: this.#readBytes, hasMore: this.#hasMore }
  }

  #visitTop(files: string, scope: Scope): void {
    using top = new Handle(files)
    this.#visitDirectory(top, '', scope, true)
    for (const path of this.#gone) this.#catalog.forget(path)
  }

  #visitDirectory(dir: Handle, path: string, scope: Scope, mayHaveOtherNames: boolean): void {
    const known = scope !== 'all' || mayHaveOtherNames ? this.#knownIn(path, scope) : undefined
    const toReadSql = 'SELECT inode FROM entries WHERE must_read = 1 AND parent = ?'
    const toRead = new Set(this.#catalog.rows<[number]>(toReadSql, path).flat())
    const children: Child[] = []
    const collect = ({ name, inode, changedMs, isDirectory }: Listed) => {
      let hasChanged = changedMs >= this.#sinceMs || toRead.has(inode)
      let below: Scope = 'all'
      if (known !== undefined) {
        const own = `${path}/${name()}`
        if (known.get(own) !== inode) hasChanged = true
        else if (scope !== 'all') below = scope.get(name()) ?? 'all'
        known.delete(own)
      }
      if (hasChanged || isDirectory) children.push({ name: name(), inode, hasChanged, below })
    }
    const only = scope === 'all' ? undefined : scope.keys()
    this.#walk.list(dir, path, collect, { only, observe: this.#options.watch?.observe })
    for (const own of known?.keys() ?? []) this.#gone.push(own)
    if (this.#options.sorts) children.sort((a, b) => (a.name < b.name ? -1 : 1))
    for (const child of children) this.#visit(dir, `${path}/${child.name}`, child)
  }

  /** The inodes that the catalog has in a directory, by their paths. */
  #knownIn(dir: string, scope: Scope): Map<string, number> {
    const rowsWhere = (column: 'parent' | 'path', value: string) =>
      this.#catalog.rows<[string, number]>(
        `SELECT path, inode FROM entries WHERE ${column} = ?`,
        value,
      )
    if (scope === 'all') return new Map(rowsWhere('parent', dir))
    return new Map(scope.keys().flatMap(name => rowsWhere('path', `${dir}/${name}`)))
  }

  #visit(parent: Handle, path: string, { name, inode, hasChanged, below }: Child): void {
    if (this.#options.held?.has(path)) return
    using handle = parent.child(name)
    const attributes = handle && attributesOf(handle.stats, parent.pathOf(name))
    // If the name has been replaced since the listing, the next scan finds it as a new one.
    if (handle?.inode !== inode || attributes === undefined) return this.#catalog.forget(path)
    const old = this.#catalog.attributesOf(path)
    if (old !== undefined && JSON.parse(old).type !== attributes.type) this.#catalog.forget(path)
    const isStale = hasChanged || old === undefined
    let mustRead = false
    if (attributes.type === 'directory') this.#visitDirectory(handle, path, below, isStale)
    if (attributes.type === 'file') mustRead = this.#visitFile(handle, path, old)
    if (!isStale) return
    const text = JSON.stringify(attributes)
    this.#catalog.putEntry(path, text, inode, mustRead)
    if (text !== old) this.#catalog.markChanged(path)
  }

  /** Returns whether the file can change without a new time, so that each scan must visit it. */
  #visitFile(handle: Handle, path: string, old: string | undefined): boolean {
    const { stats, inode } = handle
    const fd = handle.open()
    // A writer may have finished between the `stat` and this check, so compare the size too.
    const mayHaveWriters = writersOf(fd) !== 'none' || fstatSync(fd).size !== stats.size
    const file: VisitedFile = { path, fd, stats, mayHaveWriters }
    if (old !== undefined && this.#stamps.isUnchanged(file)) return mayHaveWriters
    const sql = 'SELECT path FROM entries WHERE inode = ? LIMIT 1'
    const formerPath = old === undefined ? this.#catalog.value<string>(sql, inode) : undefined
    this.#hasMore ||= this.#range.end < stats.size
    const range = this.#rangeOf(file, old)
    const { start, end } = range
    const read = () => this.#readFile({ fd, path }, stats.size, range, formerPath ?? path)
    this.#stamps.forget(path)
    // The live file may have changed since its Btrfs snapshot, within the same tick.
    if (start === 0 && end >= stats.size && !this.#options.isOfCopy) this.#stamps.record(file, read)
    else read()
    return mayHaveWriters
  }

  /** A file with writers is visited again, so the next exact snapshot reads what is left out. */
  #rangeOf({ fd, path, stats, mayHaveWriters }: VisitedFile, old: string | undefined): ReadRange {
    const { skipsStaleLogs, retired } = this.#options
    const isLog = skipsStaleLogs && mayHaveWriters && path.endsWith('-wal')
    if (!isLog || this.#range !== wholeFile || retired.size > 0) return this.#range
    const hasSameSize = old !== undefined && JSON.parse(old).bytes === stats.size
    return hasSameSize ? { start: 0, end: usedLogBytes(fd, stats.size) } : wholeFile
  }

  #readFile({ fd, path }: OpenFile, size: number, range: ReadRange, formerPath: string): void {
    const catalog = this.#catalog
    const bytes = Math.min(size, range.end)
    const isKept = (start: number) =>
      start < size && (start < range.start || (start >= range.end && !range.dropsRest))
    const unseen = new Set(catalog.partNumbersOf(path).filter(one => !isKept(one * partBytes)))
    for (let offset = nextDataOffset(fd, range.start); offset < bytes;) {
      const number = Math.floor(offset / partBytes)
      const start = number * partBytes
      const old = catalog.part(formerPath, number)
      const part = this.#readPart({ fd, path }, start, Math.min(bytes, start + partBytes), old)
      if (part.extents !== '[]') {
        const isSame = unseen.delete(number) && part.extents === old?.extents
        if (!isSame) {
          catalog.putPart(path, number, part)
          this.#catalog.markChanged(path, number)
        }
      }
      // A Btrfs snapshot has its own pages in the page cache, which would displace the app's.
      if (this.#options.isOfCopy) dropFromCache(fd, start + partBytes)
      offset = nextDataOffset(fd, start + partBytes)
    }
    for (const number of unseen) {
      catalog.run('DELETE FROM parts WHERE path = ? AND number = ?', path, number)
      this.#catalog.markChanged(path, number)
    }
  }

  #readPart(
    { fd, path }: OpenFile,
    start: number,
    end: number,
    old: FilePart | undefined,
  ): FilePart {
    const { writer, retired, readBytesMax } = this.#options
    const before = decodeExtents(old?.extents)
    const chunks: (PackRange | undefined)[] = []
    const hashes = new BigUint64Array(Math.ceil((end - start) / chunkBytes))
    for (let offset = nextDataOffset(fd, start); offset < end;) {
      offset -= offset % chunkBytes
      const length = readFully(fd, block.subarray(0, Math.min(block.length, end - offset)), offset)
      for (let at = 0; at < length; at += chunkBytes) {
        const chunk = block.subarray(at, Math.min(length, at + chunkBytes))
        const index = (offset + at - start) / chunkBytes
        const hash = this.#catalog.hashOf(chunk)
        const kept = old?.hashes[index] === hash ? before[index] : undefined
        hashes[index] = hash
        if (kept !== undefined && !retired.has(kept[0])) chunks[index] = kept
        else if (!chunk.equals(zeros))
          chunks[index] = writer.append(chunk, { path, offset: offset + at })
      }
      this.#readBytes += length
      offset = nextDataOffset(fd, offset + block.length)
    }
    this.#options.watch?.readEvents()
    if (this.#readBytes > readBytesMax) {
      throw new FndError('volume-full', { detail: 'its files are far larger than --volume-size' })
    }
    return { extents: JSON.stringify(extentsOf(chunks)), hashes }
  }
}

/** Undefined for a socket, pipe or device, and for a link that has just been replaced. */
function attributesOf(stats: Stats, path: Buffer): Attributes | undefined {
  const { uid, gid, size } = stats
  const modifiedMs = Math.min(Math.max(0, Math.floor(stats.mtimeMs)), 2 ** 42)
  const common = { mode: stats.mode & 0o1777, uid, gid, modifiedMs }
  if (stats.isDirectory()) return { type: 'directory', ...common }
  if (size > 2 ** 44) throw new FndError('volume-full', { detail: 'a file is larger than 16 TiB' })
  if (stats.isFile()) return { type: 'file', ...common, bytes: size }
  try {
    return { type: 'link', ...common, target: readlinkSync(path, 'buffer').toString('latin1') }
  } catch (cause) {
    return Object(cause).code === 'EINVAL' ? undefined : ignoreMissing(Object(cause))
  }
}
