/**
 * Takes a snapshot in three steps, of which only the second needs the app to stand still. The first
 * always scans all files. In a large volume it also starts to watch them, so that the second visits
 * only those that have changed or are open. On Btrfs, `expectCopy` and `readCopy` replace the
 * first two steps.
 */

import { existsSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { assert, FndError } from '../../base/errors.ts'
import type { StoredSnapshot } from '../../model/volumes/volume.ts'
import { Catalog } from './catalog.ts'
import { ChangeWatch } from './change-watch.ts'
import { selectPaths } from './changed-paths.ts'
import { type PackRange, pageCount, type SnapshotRoot } from './format.ts'
import { type PackSink, PackWriter, packBytesMax } from './pack-writer.ts'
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
  /** The spare disk space to leave. */
  readonly marginBytes?: number
  /** Volumes with at least this many files are watched for changes. If undefined, none is. */
  readonly watchedFilesMin?: number
  /** Whether only the short interval of a cluster has caused the snapshot. */
  readonly isFrequent?: boolean
}

export type Captured = Pick<StoredSnapshot, 'root' | 'packs' | 'sizes' | 'copiedBytes'>

const scansMax = 3
/** After a longer scan, too much may have changed again for a short pause. */
const shortScanMs = 500
const smallPacksMax = 64
const wastedBytesMin = 2 ** 20
const pageBytesMax = 16 * 2 ** 20

/** The bytes that the index uses of each pack. */
const usageSql = `SELECT pack, sum(bytes) FROM (
  SELECT value ->> 1 AS pack, value ->> 3 AS bytes FROM parts, json_each(extents)
  UNION ALL SELECT location ->> 0, location ->> 2 FROM pages
) GROUP BY pack`

export class Capture implements Disposable {
  readonly #request: CaptureRequest
  readonly #catalog: Catalog
  readonly #writer: PackWriter
  #retired: ReadonlySet<number> = new Set()
  /** The sizes of the volume's paths, as of the last scan of all files. */
  #sizes: Captured['sizes'] = {}
  #watch: ChangeWatch | undefined
  #scanOfCopy: Scan | undefined

  constructor(request: CaptureRequest) {
    this.#request = request
    const { draftsDir = join(request.dir, 'drafts') } = request
    this.#writer = new PackWriter(draftsDir, request.marginBytes)
    this.#catalog = new Catalog(request.dir)
  }

  /** Returns false if nothing has changed, so that the last snapshot is still exact. */
  copyAhead(): boolean {
    this.#retirePacks()
    for (let count = 0; count < scansMax; count++) {
      const startMs = performance.now()
      if (this.#needsWatch()) {
        this.#watch = new ChangeWatch(this.#files)
        this.#scanAll(this.#watch)
      } else this.#scanChanges()
      const isReady = performance.now() - startMs < shortScanMs && !this.#needsWatch()
      if (isReady || !this.#hasChanges()) break
    }
    return this.#hasChanges()
  }

  /** Returns the reason if it had to scan all files although they should have been watched. */
  copyRest(): string | undefined {
    this.#writer.flushesEarly = false
    return this.#scanChanges() ? undefined : this.#watch?.failure
  }

  /** Must be called before the Btrfs snapshot, so that the next scan finds every later change. */
  expectCopy(): void {
    this.#retirePacks()
    this.#scanOfCopy = this.#newScan({ isOfCopy: true })
    this.#catalog.beginScan()
  }

  /** `copy` is a Btrfs snapshot of `dir`, and so has the same inodes and times. */
  readCopy(copy: string): void {
    assert(this.#scanOfCopy !== undefined, 'the copy was expected')
    this.#sizes = this.#scanOfCopy.run(join(copy, 'files'))
    this.#writer.requireWritten()
  }

  finish(): Captured {
    const [catalog, writer] = [this.#catalog, this.#writer]
    const { packsDir } = this.#request
    const hasChanges = this.#hasChanges()
    writer.flushesEarly = true
    if (this.#scanOfCopy === undefined) dropObsoleteChunks(catalog, writer)
    const pages = storePages(catalog, writer)
    if (hasChanges) this.#updatePacks()
    const stored = storeRoot(writer, packsDir, { version: 1, packs: catalog.packs(), pages })
    catalog.commit()
    return { ...stored, sizes: this.#sizes, copiedBytes: hasChanges ? writer.bytes : 0 }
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
    const { watchedFilesMin } = this.#request
    if (this.#watch !== undefined || watchedFilesMin === undefined) return false
    const sql = 'SELECT count(*) FROM (SELECT 1 FROM entries LIMIT ?)'
    return this.#catalog.value(sql, watchedFilesMin) === watchedFilesMin
  }

  /** Returns false if the changes were not known, so that all files had to be scanned. */
  #scanChanges(): boolean {
    const watch = this.#watch
    const changes = watch?.take()
    if (watch === undefined || changes === undefined) {
      this.#scanAll()
      return false
    }
    this.#newScan({ watch }).runOn(this.#files, selectPaths(this.#catalog, watch.topInode, changes))
    this.#writer.requireWritten()
    return true
  }

  #scanAll(watch?: ChangeWatch): void {
    this.#sizes = this.#newScan({ watch }).run(this.#files)
    this.#writer.requireWritten()
  }

  #newScan(options: Pick<ScanOptions, 'watch' | 'isOfCopy'>): Scan {
    return new Scan({
      catalog: this.#catalog,
      writer: this.#writer,
      retired: this.#retired,
      readBytesMax: readBytesMaxOf(this.#request.limitBytes),
      ...options,
    })
  }

  #updatePacks(): void {
    const catalog = this.#catalog
    catalog.addPacks(this.#writer.publish(this.#request.packsDir))
    const used = new Map(catalog.rows<[number, number]>(usageSql))
    assert(this.#retired.isDisjointFrom(used), 'no chunk stays in a retired pack')
    for (const { id } of catalog.packs()) {
      catalog.run('UPDATE packs SET used = ? WHERE id = ?', used.get(id) ?? 0, id)
    }
    catalog.run('DELETE FROM packs WHERE used = 0')
  }

  #retirePacks(): void {
    const catalog = this.#catalog
    const { packsDir, damaged, compacts } = this.#request
    const lost = catalog
      .packs()
      .filter(({ hash }) => damaged.includes(hash) || !renew(join(packsDir, hash)))
    this.#retired = new Set([...lost.map(({ id }) => id), ...(compacts ? this.#wasteful() : [])])
    if (this.#retired.size === 0) return
    const ids = JSON.stringify([...this.#retired])
    const isRetired = 'IN (SELECT value FROM json_each(?))'
    const users = `SELECT parts.path FROM parts, json_each(extents) WHERE value ->> 1 ${isRetired}`
    catalog.run(`UPDATE entries SET must_read = 1 WHERE path IN (${users})`, ids)
    catalog.run(`DELETE FROM pages WHERE location ->> 0 ${isRetired}`, ids)
  }

  #wasteful(): number[] {
    const idsWhere = (condition: string, bytes: number) =>
      this.#catalog
        .rows<[number]>(`SELECT id FROM packs WHERE ${condition} ORDER BY used`, bytes)
        .flat()
    const small = idsWhere('bytes < ?', packBytesMax / 2)
    const merged = small.length > smallPacksMax ? small.slice(0, -smallPacksMax / 2) : []
    return [...merged, ...idsWhere('bytes - used > max(used, ?)', wastedBytesMin)]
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
): Pick<Captured, 'root' | 'packs'> {
  writer.append(Buffer.from(JSON.stringify(content)))
  const [root] = writer.publish(packsDir)
  assert(root !== undefined, 'the root is a pack')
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

/** Touches a pack, which protects it from collection for a while. False if the pack is gone. */
function renew(path: string): boolean {
  if (!existsSync(path)) return false
  utimesSync(path, new Date(), new Date())
  return true
}
