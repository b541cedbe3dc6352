/**
 * Takes a snapshot in three steps, of which only the second needs the app to stand still. The first
 * scans all files. In a large volume it also starts to watch them, so that the second visits only
 * those that have changed or are open. Frequent snapshots pass that watch on, and then seldom scan
 * all files. On Btrfs, `expectCopy` and `readCopy` replace the first two steps.
 */

import { join } from 'node:path'
import { assert, FndError } from '../../base/errors.ts'
import type { StoredSnapshot } from '../../model/volumes/volume.ts'
import { Clusters } from '../postgres/clusters.ts'
import { Catalog, isAtOrBelow } from './catalog.ts'
import { ChangeWatch, type SuspendedWatch } from './change-watch.ts'
import { selectPaths } from './changed-paths.ts'
import { type PackRange, pageCount, partBytes, type SnapshotRoot } from './format.ts'
import { PackUsage, renew } from './pack-usage.ts'
import { type PackSink, PackWriter } from './pack-writer.ts'
import { dropObsoleteChunks } from './repack.ts'
import { Scan, type ScanOptions } from './scan.ts'
import { RecipeWriter } from './unwritten-packs.ts'

export interface CaptureRequest {
  /** Holds `files` and their catalog. */
  readonly dir: string
  readonly packsDir: string
  /**
   * Where new packs are written. They are renamed into `packsDir`, so this cannot be inside a `dir`
   * that is a subvolume.
   */
  readonly draftsDir?: string | undefined
  readonly damaged: readonly string[]
  readonly limitBytes: number
  /** Whether there is time to replace wasteful packs. */
  readonly compacts: boolean
  /** Whether to merge tiny packs, for each of which a backup would send a request. */
  readonly mergesTiny?: boolean
  /** The spare disk space to leave. */
  readonly marginBytes?: number
  /** Volumes with at least this many files are watched for changes. If undefined, none is. */
  readonly watchedFilesMin?: number
  /**
   * Whether only the short interval of a cluster has caused the snapshot. Of PostgreSQL's files, it
   * may then copy only the WAL.
   */
  readonly isFrequent?: boolean
}

export interface Captured extends Pick<StoredSnapshot, 'root' | 'packs' | 'sizes' | 'copiedBytes'> {
  /** A frequent snapshot lists some of the files that may be mapped, by their indexed paths. */
  readonly openFiles?: readonly string[]
  /** Why a frequent snapshot has copied all files of a PostgreSQL server. */
  readonly doubt?: string | undefined
}

/** What a frequent snapshot passes on to the next. */
export interface KeptWatch extends SuspendedWatch {
  /** The watch is of no use to another catalog, or after a scan that it has not seen. */
  readonly scanId: string
  readonly sizes: Captured['sizes']
}

const scansMax = 3
/** After a longer scan, too much may have changed again for a short pause. */
const shortScanMs = 500
/** The same holds after a scan of this many changes, which an app that adds files keeps making. */
const manyChanges = 200
const pageBytesMax = 16 * 2 ** 20
/** A watch that is passed on pays off in a smaller volume than one that each snapshot starts. */
const keptWatchFilesMin = 100
/** The mark of each file keeps its inode in memory, which takes about 1 KiB. */
const markedFilesMax = 250_000
/** This much is read in about 100 ms. */
const inPlaceBytesMax = 256 * 2 ** 20
/** A scan of all files finds what a watch may have missed, and measures the volume. */
const scanAllEveryMs = 60_000

/** SQLite rebuilds its shared memory after a crash. */
const openFilesSql = "SELECT path FROM entries WHERE must_read = 1 AND path NOT GLOB '*-shm'"
const openFilesMax = 200

export class Capture implements Disposable {
  readonly #request: CaptureRequest
  readonly #catalog: Catalog
  readonly #writer: PackWriter
  readonly #packs: PackUsage
  readonly #clusters: Clusters
  /** The sizes of the volume's paths, as of the last scan of all files. */
  #sizes: Captured['sizes'] = {}
  #watch: ChangeWatch | undefined
  #scanOfCopy: Scan | undefined
  /** How many names and files the watch reported to the last scan. */
  #changeCount = 0
  #isFrozen = false

  constructor(request: CaptureRequest) {
    this.#request = request
    const { draftsDir = join(request.dir, 'drafts') } = request
    this.#writer = new PackWriter(draftsDir, request.marginBytes)
    this.#catalog = new Catalog(request.dir)
    this.#packs = new PackUsage(this.#catalog, request.packsDir)
    this.#clusters = new Clusters({
      catalog: this.#catalog,
      writer: this.#writer,
      files: this.#files,
      read: (paths, range) => this.#newScan({}).read(this.#files, paths, range),
    })
  }

  /** Takes over the watch of the last snapshot, and closes it unless `keepWatch` passes it on. */
  resume(kept: KeptWatch): void {
    this.#watch = new ChangeWatch(this.#files, kept)
    this.#sizes = kept.sizes
    if (this.#watch.failure === undefined && kept.scanId === this.#catalog.scanId()) return
    this.#watch[Symbol.dispose]()
    this.#watch = undefined
  }

  /** Whether the pause stays short without a Btrfs snapshot, even if all large files change. */
  hasFewLargeFiles(): boolean {
    const count = (condition: string, ...paths: string[]) =>
      this.#catalog.value<number>(`SELECT count(*) FROM parts WHERE ${condition}`, ...paths) ?? 0
    const held = this.#clusters.trustedPaths(this.#request.limitBytes)
    const heldParts = held.reduce(
      (sum, one) => sum + count(`number > 0 AND ${isAtOrBelow}`, one),
      0,
    )
    return this.#hasFiles(1) && (count('number > 0') - heldParts) * partBytes <= inPlaceBytesMax
  }

  /** Returns false if nothing has changed, so that the last snapshot is still exact. */
  copyAhead(): boolean {
    this.#retirePacks()
    // The chunks of a lost pack can only be replaced by the present files.
    const mayHold = this.#request.isFrequent && !this.#packs.hasLostPacks
    const needsAll = (!mayHold && this.#clusters.releaseAll()) || this.#isScanOfAllDue()
    for (let count = 0; count < scansMax; count++) {
      const startMs = performance.now()
      if (this.#needsWatch()) {
        this.#watch = this.#newWatch()
        this.#scanAll()
      } else if (count === 0 && needsAll) this.#scanAll()
      else this.#scanChanges()
      this.#followClusters()
      this.#writer.requireWritten()
      const isShort = performance.now() - startMs < shortScanMs && this.#changeCount < manyChanges
      if ((isShort && !this.#needsWatch()) || !this.#hasChanges()) break
    }
    return this.#hasChanges()
  }

  /** Returns the reason if it had to scan all files although they should have been watched. */
  copyRest(): string | undefined {
    this.#writer.flushesEarly = false
    this.#isFrozen = true
    const reason = this.#scanChanges() ? undefined : this.#watch?.failure
    this.#followClusters()
    this.#clusters.makeBases(this.#files)
    return reason
  }

  /** Must be called before the Btrfs snapshot, so that the next scan finds every later change. */
  expectCopy(): void {
    this.#retirePacks()
    this.#clusters.releaseAll()
    this.#scanOfCopy = this.#newScan({ isOfCopy: true })
    this.#catalog.beginScan()
  }

  /** `copy` is a Btrfs snapshot of `dir`, and so has the same inodes and times. */
  readCopy(copy: string): void {
    assert(this.#scanOfCopy !== undefined, 'the copy was expected')
    this.#sizes = this.#scanOfCopy.run(join(copy, 'files'))
    this.#clusters.makeBases(join(copy, 'files'))
    this.#writer.requireWritten()
  }

  finish(): Captured {
    const [catalog, writer] = [this.#catalog, this.#writer]
    const { packsDir, damaged, isFrequent } = this.#request
    const hasChanges = this.#hasChanges()
    const isExact = this.#isFrozen || !hasChanges || this.#clusters.heldPaths.size === 0
    assert(isExact, 'new WAL is completed in a pause')
    this.#clusters.save()
    writer.flushesEarly = true
    if (this.#scanOfCopy === undefined) dropObsoleteChunks(catalog, writer, isFrequent)
    const pages = storePages(catalog, writer)
    if (hasChanges) this.#updatePacks()
    const content = { version: 1, packs: catalog.packs(), pages } as const
    const isStored = (hash: string) =>
      !hasChanges && !damaged.includes(hash) && renew(join(packsDir, hash))
    const stored = storeRoot(writer, packsDir, content, isFrequent ? isStored : undefined)
    const notes = isFrequent ? { openFiles: this.#openFiles(), doubt: this.#clusters.doubt } : {}
    catalog.commit()
    return { ...stored, ...notes, sizes: this.#sizes, copiedBytes: hasChanges ? writer.bytes : 0 }
  }

  /** Call it only after `finish`, because the watch has forgotten the changes that it reported. */
  keepWatch(): KeptWatch | undefined {
    const watch = this.#request.isFrequent ? this.#watch?.suspend() : undefined
    return watch && { ...watch, scanId: this.#catalog.scanId(), sizes: this.#sizes }
  }

  [Symbol.dispose](): void {
    this.#watch?.[Symbol.dispose]()
    this.#catalog[Symbol.dispose]()
    this.#writer[Symbol.dispose]()
  }

  get #files(): string {
    return join(this.#request.dir, 'files')
  }

  #hasChanges(): boolean {
    return this.#catalog.value('SELECT count(*) FROM pages') !== pageCount
  }

  #needsWatch(): boolean {
    const { watchedFilesMin, isFrequent } = this.#request
    if (this.#watch !== undefined || watchedFilesMin === undefined) return false
    return this.#hasFiles(Math.min(watchedFilesMin, isFrequent ? keptWatchFilesMin : Infinity))
  }

  #newWatch(): ChangeWatch {
    const isLasting = this.#request.isFrequent && !this.#hasFiles(markedFilesMax)
    return new ChangeWatch(this.#files, isLasting ? 'lasting' : 'brief')
  }

  #hasFiles(count: number): boolean {
    return (
      this.#catalog.value('SELECT count(*) FROM (SELECT 1 FROM entries LIMIT ?)', count) === count
    )
  }

  #isScanOfAllDue(): boolean {
    return Date.now() - this.#catalog.lastScanMs() >= scanAllEveryMs
  }

  /** Returns false if the changes were not known, so that all files had to be scanned. */
  #scanChanges(): boolean {
    const watch = this.#watch
    const changes = watch?.take()
    if (watch === undefined || changes === undefined) {
      this.#scanAll()
      return false
    }
    this.#changeCount = changes.names
      .values()
      .reduce((sum, { size }) => sum + size, changes.inodes.size)
    this.#newScan({ watch, held: this.#clusters.heldPaths }).runOn(
      this.#files,
      selectPaths(this.#catalog, watch.topInode, changes),
    )
    return true
  }

  #scanAll(): void {
    const scan = this.#newScan({ watch: this.#watch, held: this.#clusters.heldPaths })
    this.#sizes = scan.run(this.#files)
  }

  #followClusters(): void {
    const bytes = Object.values(this.#sizes).reduce((sum, one) => sum + one, 0)
    if (!this.#clusters.follow(this.#request.limitBytes - bytes, this.#isFrozen)) this.#scanAll()
  }

  /** PostgreSQL maps none of its tables, and announces each change in its WAL. */
  #openFiles(): string[] {
    const held = [...this.#clusters.heldPaths]
    return [...this.#catalog.paths(openFilesSql)]
      .filter(path => !held.some(dir => path.startsWith(`${dir}/`)))
      .slice(0, openFilesMax)
  }

  #newScan(options: Pick<ScanOptions, 'watch' | 'isOfCopy' | 'held'>): Scan {
    return new Scan({
      catalog: this.#catalog,
      writer: this.#writer,
      retired: this.#packs.retired,
      readBytesMax: readBytesMaxOf(this.#request.limitBytes),
      isFrozen: this.#isFrozen,
      skipsStaleLogs: this.#request.isFrequent,
      ...options,
    })
  }

  #updatePacks(): void {
    const { packsDir, isFrequent, compacts } = this.#request
    this.#catalog.addPacks(this.#writer.publish(packsDir))
    if (!isFrequent || compacts || this.#packs.retired.size > 0) this.#packs.recount()
  }

  #retirePacks(): void {
    const { damaged, isFrequent, compacts } = this.#request
    this.#packs.retireLost(damaged)
    if (this.#request.mergesTiny) this.#packs.mergeTiny(this.#writer)
    if (isFrequent) this.#packs.moveWasteful(this.#writer, compacts)
    else if (compacts) this.#packs.retireWasteful()
  }
}

/** Takes a whole snapshot of files that nothing writes to, and puts only recipes into `dir`. */
export function captureUnwritten(files: string, dir: string, limitBytes: number): Captured {
  using catalog = new Catalog(dir)
  const writer = new RecipeWriter(dir)
  const readBytesMax = readBytesMaxOf(limitBytes)
  const scan = new Scan({ catalog, writer, retired: new Set(), readBytesMax, sorts: true })
  const sizes = scan.run(files)
  const pages = storePages(catalog, writer)
  const stored = storeRoot(writer, dir, { version: 1, packs: writer.publish(), pages })
  return { ...stored, sizes, copiedBytes: writer.bytes }
}

function readBytesMaxOf(limitBytes: number): number {
  return 2 * limitBytes + 2 ** 30
}

function storeRoot(
  writer: PackSink,
  packsDir: string,
  content: SnapshotRoot,
  isStored?: (hash: string) => boolean,
): Pick<Captured, 'root' | 'packs'> {
  const data = Buffer.from(JSON.stringify(content))
  const root = { hash: Bun.SHA256.hash(data, 'hex'), bytes: data.length }
  if (!isStored?.(root.hash)) {
    writer.append(data)
    writer.publish(packsDir)
  }
  const packs = Object.fromEntries([root, ...content.packs].map(({ hash, bytes }) => [hash, bytes]))
  return { root: root.hash, packs }
}

function storePages(catalog: Catalog, writer: PackSink): SnapshotRoot['pages'] {
  return Array.from({ length: pageCount }, (_, number) => storePage(catalog, writer, number))
}

function storePage(catalog: Catalog, writer: PackSink, number: number): PackRange | null {
  const stored = catalog.value<string>('SELECT location FROM pages WHERE page = ?', number)
  if (stored !== undefined) return JSON.parse(stored)
  const sizeSql = 'SELECT sum(length(path) + length(attributes)) FROM entries WHERE page = ?'
  if ((catalog.value<number>(sizeSql, number) ?? 0) > pageBytesMax) {
    throw new FndError('volume-full', { detail: 'the names of its files are too long' })
  }
  const page = catalog.page(number)
  const isEmpty = page.entries.length + page.parts.length === 0
  const location = isEmpty ? null : writer.append(Bun.zstdCompressSync(JSON.stringify(page)))
  catalog.run('INSERT INTO pages VALUES (?, ?)', number, JSON.stringify(location))
  return location
}
