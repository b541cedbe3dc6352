/**
 * Manages the LMDB file of a state machine, `<data>/store/<section>.mdb`: copies it into snapshots,
 * and replaces it from received ones.
 */

import { renameSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { fsyncDirSync } from '../../base/files/fsync.ts'
import { newScan, type Scan } from '../damage/scan.ts'
import { cannotInstall, snapshotNameFrom } from '../snapshot/file.ts'
import type { Section } from '../snapshot/sections.ts'
import { prepareMappedFile } from './btrfs.ts'
import { addRowHash, hashOfKey } from './checksums.ts'
import type { DiskWork } from './thread-client.ts'
import { FileTrust, type RowChecks } from './verified-reads.ts'
import type { FlushCallback } from './write-back.ts'

export interface MachineFileOptions {
  /** Holds the file. */
  readonly dir: string
  /** The directory of the staged snapshots that `install` names. */
  readonly stagedDir: string
  readonly thread: DiskWork
  /** Whether checksums may cover keys, which older releases would take for damage. */
  readonly mayCoverKeys?: () => boolean
}

interface FileMachine {
  readonly appliedIndex: number
  /** `''` if the machine was never used. */
  readonly hash: string
  flush(done: FlushCallback): void
  whenDurable(done: (error: Error | undefined) => void): void
  rebase(index: number): void
  detach(): void
  /** The CRC-32 of each row that may differ on disk; undefined if it is deleted, or no data. */
  unwrittenRows(): ReadonlyMap<string, number | undefined>
}

/** The rows as of one moment. Until it is disposed of, LMDB does not reuse their pages. */
export interface RowsView extends Disposable {
  readonly file: MachineFile
  scan: Scan
}

interface OpenFile {
  holdPages(): Disposable
  copyTo(path: string): Promise<void>
  close(): Promise<void>
}

export abstract class MachineFile implements AsyncDisposable {
  abstract readonly db: FileMachine
  readonly path: string
  readonly trust = new FileTrust()
  protected records: OpenFile | undefined
  readonly #section: Section
  readonly #options: MachineFileOptions

  constructor(section: Section, options: MachineFileOptions) {
    this.#section = section
    this.#options = options
    this.path = join(options.dir, `${section}.mdb`)
    this.trust.isVerified = this.bytes === 0
  }

  /** Attaches `db` to the file after it was replaced or removed. */
  protected abstract reopen(): void

  protected get checks(): RowChecks {
    return { trust: this.trust, mayCoverKeys: this.#options.mayCoverKeys }
  }

  /** Size of the file. */
  get bytes(): number {
    return statSync(this.path, { throwIfNoEntry: false })?.size ?? 0
  }

  /** Everything applied so far; undefined if there is no file. */
  view(): RowsView | undefined {
    if (this.records === undefined) return undefined
    using held = new DisposableStack()
    held.use(this.records.holdPages())
    const unwritten = this.db.unwrittenRows()
    const skipped = new Set(unwritten.keys())
    const scan = newScan(this.#section, this.path, skipped)
    for (const [key, crc] of unwritten) {
      if (crc !== undefined) scan.hash = addRowHash(scan.hash, hashOfKey(key), crc)
    }
    const pages = held.move()
    return { file: this, scan, [Symbol.dispose]: () => pages.dispose() }
  }

  /** Resolves once everything applied is durable. */
  waitUntilDurable(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.db.whenDurable(error => (error === undefined ? resolve() : reject(error)))
    })
  }

  /**
   * Copies at least everything applied before the call. Returns false, and creates no file, if the
   * machine was never used.
   */
  async copyTo(path: string): Promise<boolean> {
    if (this.db.hash === '') return false
    await this.waitUntilDurable()
    await this.copyRecords(path)
    return true
  }

  protected async copyRecords(path: string): Promise<void> {
    await this.records?.copyTo(path)
  }

  /** Like `StateMachine.install`, for this machine's section of a snapshot. */
  readonly install = (
    data: string,
    done: (error: Error | undefined) => void,
    isForced = false,
  ): void => {
    const { index } = snapshotNameFrom(data)
    // The log was replaced, so rows that are only in memory could not be replayed.
    if (this.db.appliedIndex >= index && !isForced) return this.db.whenDurable(done)
    const snapshot = join(this.#options.stagedDir, data)
    const target = `${this.path}.new`
    const request = { kind: 'part', snapshot, section: this.#section, target } as const
    this.#options.thread.submit(request, response => {
      if (!response.ok) return done(cannotInstall(snapshot, response.message))
      this.#replace(response.bytes === 0 ? undefined : target, index).then(
        () => done(undefined),
        done,
      )
    })
  }

  async #replace(replacement: string | undefined, index: number): Promise<void> {
    // Waits for any write to the old file.
    await this.flush()
    this.db.detach()
    await this.records?.close()
    this.records = undefined
    rmSync(`${this.path}-lock`, { force: true })
    prepareMappedFile(`${this.path}-lock`)
    if (replacement === undefined) rmSync(this.path, { force: true })
    else renameSync(replacement, this.path)
    fsyncDirSync(this.#options.dir)
    this.reopen()
    if (replacement === undefined) this.db.rebase(index)
    await this.waitUntilDurable()
  }

  /** Flushes as much as the disk has space for. */
  protected flush(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.db.flush(error => (error === undefined ? resolve() : reject(error)))
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.flush().catch(() => undefined)
    await this.records?.close()
  }
}
