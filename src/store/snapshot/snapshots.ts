/**
 * Takes snapshots of the state: one file each, in a directory that is emptied at the start. The
 * caller disposes of each.
 */
import { randomBytes } from 'node:crypto'
import { mkdirSync, rmSync, statfsSync, statSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { FndError } from '../../base/errors.ts'
import { Serial } from '../../base/serial.ts'
import type { DiskRequest, DiskResponse } from '../disk/tasks.ts'
import { DiskThread } from '../disk/thread-client.ts'
import { describeSnapshot, type SnapshotMetadata, snapshotName } from './file.ts'
import { type Section, sections } from './sections.ts'

/** Disposing removes the file, asynchronously: deleting a gigabyte may take half a second. */
export interface TakenSnapshot extends SnapshotMetadata, AsyncDisposable {
  /** The name that Raft carries: see `snapshotName`. */
  readonly name: string
  readonly path: string
  readonly bytes: number
  readonly sha256: string
  /** Hashes of the bundles that its functions refer to. */
  readonly bundles: readonly string[]
}

export interface SectionSource {
  /** Size of the machine's file. */
  readonly bytes: number
  /** Copies at least everything applied before the call; false, and no file, if never used. */
  copyTo(path: string): Promise<boolean>
}

export interface SnapshotsOptions {
  /** Path of the state machine's database. */
  readonly database: string
  /** Commits the state machine's open transaction, since a copy sees only committed data. */
  readonly settle: () => void
  /** Rejects if the rows are damaged, so that no copy of them is made. */
  readonly verify?: () => Promise<void>
  /** Without these, snapshots hold only the state. */
  readonly queue?: SectionSource
  readonly redis?: SectionSource
  /** The directory for snapshot files, on the same disk. Its contents are removed. */
  readonly dir: string
  /** A snapshot is refused if it would leave less free space, since changes would then fail. */
  readonly freeBytesMin?: number
  /** The state machine's thread, so that a copy and a swap never overlap. */
  readonly thread?: DiskThread
}

type DiskSuccess = DiskResponse & { readonly ok: true }

export class Snapshots {
  readonly #database: string
  readonly #settle: () => void
  readonly #sources: Pick<SnapshotsOptions, Section | 'verify'>
  readonly #dir: string
  readonly #freeBytesMin: number
  readonly #thread: DiskThread
  /** One at a time: each writes as much as the whole state. */
  readonly #lock = new Serial()

  constructor(options: SnapshotsOptions) {
    const { database, settle, dir, freeBytesMin = 0, thread = new DiskThread() } = options
    this.#freeBytesMin = freeBytesMin
    this.#thread = thread
    this.#database = database
    this.#settle = settle
    this.#sources = options
    this.#dir = dir
    rmSync(dir, { recursive: true, force: true })
    mkdirSync(dir, { recursive: true, mode: 0o700 })
  }

  /**
   * Takes a snapshot of everything that was applied before the call, and perhaps more. Rejects with
   * `FndError` `data-damaged`, `disk-full` or `snapshot-failed`.
   */
  take(): Promise<TakenSnapshot> {
    return this.#lock.run(() => this.#take())
  }

  async #take(): Promise<TakenSnapshot> {
    const path = join(this.#dir, `${randomBytes(8).toString('hex')}.db`)
    const remove = () => rm(path, { force: true })
    this.#checkFreeSpace()
    await this.#sources.verify?.()
    this.#settle()
    try {
      const state = await this.#runOnThread({
        kind: 'vacuum',
        database: this.#database,
        copy: path,
      })
      const { bytes, sha256, bundles } = await this.#withSections(path, state)
      const metadata = describeSnapshot(path)
      const name = snapshotName({ ...metadata, sha256 })
      return { ...metadata, name, path, bytes, sha256, bundles, [Symbol.asyncDispose]: remove }
    } catch (cause) {
      await remove()
      for (const section of sections) await rm(`${path}.${section}`, { force: true })
      throw cause
    }
  }

  #checkFreeSpace(): void {
    const { bavail, bsize } = statfsSync(this.#dir)
    // A section's copy exists twice while it is appended to the state.
    const { queue, redis } = this.#sources
    const sectionBytes = 2 * ((queue?.bytes ?? 0) + (redis?.bytes ?? 0))
    const bytes = sizeOf(this.#database) + sizeOf(`${this.#database}-wal`) + sectionBytes
    if (bavail * bsize >= bytes + this.#freeBytesMin) return
    const detail = `a copy of the state needs ${bytes} bytes, besides the reserve for changes`
    throw new FndError('disk-full', { detail })
  }

  /**
   * Sections are copied later than the state, and so may be ahead of it: a node that installs the
   * snapshot is sent the entries after the state's index, of which each machine skips what it has.
   */
  async #withSections(snapshot: string, state: DiskSuccess): Promise<DiskSuccess> {
    const files: [Section, string][] = []
    for (const section of sections) {
      const path = `${snapshot}.${section}`
      if (await this.#sources[section]?.copyTo(path)) files.push([section, path])
    }
    return files.length === 0 ? state : this.#runOnThread({ kind: 'join', snapshot, files })
  }

  async #runOnThread(request: DiskRequest): Promise<DiskSuccess> {
    const response = await this.#thread.run(request)
    if (response.ok) return response
    const isFull = response.code === 'SQLITE_FULL' || response.code === 'ENOSPC'
    throw new FndError(isFull ? 'disk-full' : 'snapshot-failed', { detail: response.message })
  }
}

function sizeOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0
}
