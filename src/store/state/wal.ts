/**
 * Syncs and checkpoints the state's WAL without blocking the event loop. SQLite's automatic
 * checkpoints (`wal_autocheckpoint`) would run inside a commit, with two fsyncs.
 */

import { closeSync, fstatSync, fsync, openSync } from 'node:fs'
import { critical } from '../../base/faults.ts'
import type { DiskWork } from '../disk/thread-client.ts'

/** A checkpoint starts whenever the WAL has grown by this much: 1000 pages, as in SQLite. */
const checkpointBytes = 4 * 1024 * 1024

/** Errors after which a checkpoint is simply retried later. */
const isTransient = (code: string | undefined) => /^SQLITE_(FULL|BUSY|IOERR_SHM)/.test(code ?? '')

export class Wal {
  readonly #database: string
  readonly #thread: DiskWork
  readonly #fd: number
  #dueBytes = checkpointBytes
  #isCheckpointing = false
  #syncs = 0
  #isClosed = false
  #fatalError: Error | undefined

  /** The database must be open, so that its WAL file exists until this is closed. */
  constructor(database: string, thread: DiskWork) {
    this.#database = database
    this.#thread = thread
    // The file stays open: a write error is reported to descriptors that were open at the time.
    this.#fd = openSync(`${database}-wal`, 'r')
  }

  /** Set if a checkpoint failed. The process must exit, because a later one may falsely succeed. */
  get fatalError(): Error | undefined {
    return this.#fatalError
  }

  /** Whether the thread is checkpointing, for which it needs a moment without a writer. */
  get isCheckpointing(): boolean {
    return this.#isCheckpointing
  }

  /**
   * The WAL is empty and the thread is about to write its header, which waits for the disk.
   * Read this while holding SQLite's write lock, so that the result stays true.
   */
  get isWritingHeader(): boolean {
    return this.#isCheckpointing && fstatSync(this.#fd).size === 0
  }

  /**
   * Makes everything that was committed before the call durable: it is in the WAL, or in the
   * database by a checkpoint, which fsyncs it before the WAL is reset.
   */
  sync(done: (error: Error | undefined) => void): void {
    this.#syncs += 1
    fsync(
      this.#fd,
      critical((error: Error | null) => {
        this.#syncs -= 1
        if (this.#isClosed && this.#syncs === 0) closeSync(this.#fd)
        done(error ?? this.#fatalError)
      }),
    )
  }

  /** Call after each commit. */
  checkpointIfDue(): void {
    if (this.#isCheckpointing || fstatSync(this.#fd).size < this.#dueBytes) return
    this.#isCheckpointing = true
    this.#thread.submit({ kind: 'checkpoint', database: this.#database }, response => {
      this.#isCheckpointing = false
      if (this.#isClosed) return
      // Pages that a reader kept in the WAL are tried again at the next checkpoint.
      this.#dueBytes = fstatSync(this.#fd).size + checkpointBytes
      if (response.ok || isTransient(response.code)) return
      this.#fatalError = new Error(
        `The checkpoint of ${this.#database} failed: ${response.message}`,
      )
    })
  }

  close(): void {
    this.#isClosed = true
    if (this.#syncs === 0) closeSync(this.#fd)
  }
}
