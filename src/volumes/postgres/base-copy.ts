/**
 * The copy of one PostgreSQL data directory in the catalog, while snapshots add only WAL to it.
 *
 * The copy is always one that crash recovery brings to the instant of the snapshot: every table
 * page was read after the checkpoint in the copy's `pg_control`, and the copy has all WAL from that
 * checkpoint on. A renewal notes the server's `pg_control`, reads the tables again in slices while
 * the server runs, as `pg_basebackup` does, and only then puts that `pg_control` into the copy.
 */
import { assert } from '../../base/errors.ts'
import { type Catalog, isAtOrBelow } from '../disk/catalog.ts'
import { extentsOf, partBytes } from '../disk/format.ts'
import type { PackSink } from '../disk/pack-writer.ts'
import type { ReadRange, ReadResult } from '../disk/scan.ts'
import { controlPath, type DataDirectory } from './data-directory.ts'
import { type Base, findDoubt, heldDirs, isRenewalDue, sliceBytesOf } from './decide.ts'
import { parseControl, segmentNameOf, segmentOf } from './formats.ts'

export interface CopyDeps {
  readonly catalog: Catalog
  readonly writer: PackSink
  /** Brings these paths up to date in the catalog, whatever their times say. */
  readonly read: (paths: readonly string[], range?: ReadRange) => ReadResult
}

interface Renewal {
  /** In Base64. */
  readonly controlData: string
  /** Where to go on, among the sorted paths. Undefined once all have been read. */
  readonly next?: { readonly path: string; readonly part: number } | undefined
}

/** As stored in the catalog. */
export interface CopyState extends Base {
  /** Whether a scan has left the held directories out, so that their times prove nothing. */
  readonly isHeld?: boolean
  readonly renewal?: Renewal | undefined
}

/** Reading and comparing a chunk costs about this much less than storing it on a majority. */
const readsPerCopy = 8
/** Visiting a file costs about as much as reading this many bytes. */
const visitBytes = 256 * 1024

export class BaseCopy {
  readonly path: string
  state: CopyState
  readonly #deps: CopyDeps
  /** The first segment that may have grown since it was last read. */
  #openSegment: number

  constructor(deps: CopyDeps, path: string, state: CopyState) {
    this.#openSegment = state.lastSegment
    this.#deps = deps
    this.path = path
    this.state = state
  }

  get heldPaths(): string[] {
    return heldDirs.map(name => `${this.path}/${name}`)
  }

  /** Returns the doubt, if there is one. Otherwise the copy has all the WAL that was written. */
  follow(
    dir: DataDirectory,
    spareBytes: number,
    step: 'first' | 'again' | 'frozen',
  ): string | undefined {
    const facts = dir.facts(this.state.lastSegment)
    const doubt = findDoubt(this.state, facts, spareBytes)
    if (doubt !== undefined) return doubt
    const { control, lastSegment } = facts
    assert(control !== undefined && lastSegment !== undefined, 'a doubt covers missing facts')
    // A scan forgets all that is below a directory if that was away for a moment.
    if (this.heldPaths.some(path => this.#deps.catalog.attributesOf(path) === undefined))
      return 'its directory has moved'
    this.#copyWal(dir, lastSegment)
    if (step === 'first') {
      this.#copyArchiveStatus(dir)
      this.#renewSlice(dir, sliceBytesOf(this.state, { control, lastSegment }, spareBytes))
    }
    if (step !== 'frozen') return undefined
    this.state = { ...this.state, lastSegment }
    const { renewal } = this.state
    // Only now is it certain that the WAL reaches as far as the tables that have been read.
    if (renewal !== undefined && renewal.next === undefined) this.#completeRenewal(dir, renewal)
    if (renewal === undefined && isRenewalDue(this.state, control, spareBytes)) {
      const controlData = dir.controlData.toString('base64')
      this.state = { ...this.state, renewal: { controlData, next: { path: '', part: 0 } } }
    }
    return undefined
  }

  /** Has the next scan of all files compare the held directories with the server's. */
  release(): void {
    const sql = `UPDATE entries SET must_read = 1 WHERE ${isAtOrBelow}`
    for (const path of this.state.isHeld ? this.heldPaths : []) this.#deps.catalog.run(sql, path)
  }

  /** Moves the start of recovery to the renewal's checkpoint, and drops the WAL before it. */
  #completeRenewal(dir: DataDirectory, { controlData }: Renewal): void {
    const { catalog, writer } = this.#deps
    const data = Buffer.from(controlData, 'base64')
    const control = parseControl(data)
    assert(control !== undefined, 'a renewal begins with a known pg_control')
    const path = `${this.path}/${controlPath}`
    const extents = JSON.stringify(extentsOf([writer.append(data)]))
    catalog.putPart(path, 0, { extents, hashes: BigUint64Array.of(catalog.hashOf(data)) })
    catalog.markChanged(path)
    catalog.run('DELETE FROM stamps WHERE path = ?', path)
    // The server keeps older segments for its slots and its archive, and so does the copy.
    const kept = new Set(dir.namesIn('pg_wal'))
    const firstName = segmentNameOf(control, segmentOf(control, control.redoLsn))
    for (const stored of this.#storedPaths('pg_wal')) {
      const name = /\/([0-9A-F]{24})(\.ready|\.done)?$/.exec(stored)?.[1]
      if (name !== undefined && name < firstName && !kept.has(name))
        catalog.forget(`${this.path}/${stored}`)
    }
    const dataBytes = catalog.bytesBelow(`${this.path}/base`)
    this.state = { ...this.state, control, dataBytes, renewal: undefined }
  }

  /**
   * A segment is complete once the next has begun, so it is read only once after that. If it was
   * recycled during that read, the pause finds it gone, which is a doubt.
   */
  #copyWal(dir: DataDirectory, lastSegment: number): void {
    const { control } = this.state
    for (let segment = this.#openSegment; segment <= lastSegment; segment++) {
      const end = segment < lastSegment ? Infinity : dir.writtenBytesOf(control, segment)
      const path = `${this.path}/pg_wal/${segmentNameOf(control, segment)}`
      this.#deps.read([path], { start: 0, end, dropsRest: true })
    }
    this.#openSegment = lastSegment
  }

  /** Without these files, a recovered server would archive all segments of the copy again. */
  #copyArchiveStatus(dir: DataDirectory): void {
    const { catalog, read } = this.#deps
    const added = dir
      .namesIn('pg_wal/archive_status')
      .map(name => `${this.path}/pg_wal/archive_status/${name}`)
      .filter(path => catalog.attributesOf(path) === undefined)
    if (added.length > 0) read([...added, ...added.map(path => path.replace(/done$/, 'ready'))])
  }

  #renewSlice(dir: DataDirectory, sliceBytes: number): void {
    const { renewal } = this.state
    if (renewal?.next === undefined) return
    const { writer, read } = this.#deps
    const from = renewal.next
    const stored = heldDirs.flatMap(name => (name === 'pg_wal' ? [] : this.#storedPaths(name)))
    const paths = [...new Set([...dir.dataPaths(), ...stored])]
      .filter(path => path >= from.path && path !== controlPath)
      .sort()
    const endBytes = writer.bytes + sliceBytes
    let readBytes = 0
    for (const path of paths) {
      for (let part = path === from.path ? from.part : 0, hasMore = true; hasMore; part++) {
        if (writer.bytes >= endBytes || readBytes >= readsPerCopy * sliceBytes) {
          this.state = { ...this.state, renewal: { ...renewal, next: { path, part } } }
          return
        }
        const start = part * partBytes
        const result = read([`${this.path}/${path}`], { start, end: start + partBytes })
        readBytes += visitBytes + result.readBytes
        hasMore = result.hasMore
      }
    }
    this.state = { ...this.state, renewal: { ...renewal, next: undefined } }
  }

  /** What the catalog has in a directory and below it, relative to the data directory. */
  #storedPaths(dir: string): string[] {
    const sql = `SELECT path FROM entries WHERE ${isAtOrBelow}`
    const paths = this.#deps.catalog.rows<[string]>(sql, `${this.path}/${dir}`)
    return paths.map(([path]) => path.slice(this.path.length + 1))
  }
}
