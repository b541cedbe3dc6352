/**
 * The queue on this node's disk, `<data>/store/queue.mdb`: opened, copied into snapshots, replaced
 * by those that are received.
 */
import { renameSync, rmSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { systemScheduler } from '../../raft/scheduler.ts'
import type { DiskWork } from '../disk-work.ts'
import { fsyncDirSync } from '../fsync.ts'
import { cannotInstall, snapshotNameFrom } from '../snapshot/file.ts'
import { QueueDb } from './db.ts'
import { LmdbQueue } from './lmdb.ts'
import { files } from './rows.ts'

export interface QueueFileOptions {
  /** Holds `queue.mdb`. */
  readonly dir: string
  /** The directory of the staged snapshots that `install` names. */
  readonly stagedDir: string
  readonly thread: DiskWork
}

export class QueueFile implements AsyncDisposable {
  readonly db: QueueDb
  readonly #options: QueueFileOptions
  readonly #path: string
  #records: LmdbQueue

  /** Opens or creates the file. Throws `StartError`. */
  constructor(options: QueueFileOptions) {
    this.#options = options
    this.#path = join(options.dir, 'queue.mdb')
    this.#records = LmdbQueue.open(this.#path)
    this.db = new QueueDb({
      limits: staggered(),
      records: this.#records,
      scheduler: systemScheduler,
    })
  }

  /** Whether any call refers to this body file. */
  hasFile(hash: string): boolean {
    return this.db.rows.get(files, hash) !== undefined
  }

  /** Size of the file. */
  get bytes(): number {
    return statSync(this.#path, { throwIfNoEntry: false })?.size ?? 0
  }

  /** Starts an empty queue at the state's `index`. */
  async beginAt(index: number): Promise<void> {
    if (this.db.appliedIndex >= index) return
    this.db.rebase(index)
    await this.#flushed()
  }

  /** Resolves when all that is applied is on the disk. */
  durable(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.db.whenDurable(error => (error === undefined ? resolve() : reject(error)))
    })
  }

  /**
   * A copy of everything that was applied before the call, and perhaps more. False, and no file,
   * when there never was anything.
   */
  async copyTo(path: string): Promise<boolean> {
    if (this.db.hash === '') return false
    await this.durable()
    await this.#records.copyTo(path)
    return true
  }

  /** Like `StateMachine.install`, for the queue's part of a snapshot. */
  readonly install = (data: string, done: (error: Error | undefined) => void): void => {
    const { index } = snapshotNameFrom(data)
    // The log was replaced, so rows that are only in memory could not be replayed.
    if (this.db.appliedIndex >= index) return this.db.whenDurable(done)
    const snapshot = join(this.#options.stagedDir, data)
    const queue = `${this.#path}.new`
    this.#options.thread.ask({ kind: 'part', snapshot, queue }, answer => {
      if (!answer.ok) return done(cannotInstall(snapshot, answer.message))
      this.#replace(answer.bytes === 0 ? undefined : queue, index).then(() => done(undefined), done)
    })
  }

  async #replace(queue: string | undefined, index: number): Promise<void> {
    // Nothing may be under way in the old file.
    await this.#flushed()
    this.db.detach()
    await this.#records.close()
    rmSync(`${this.#path}-lock`, { force: true })
    if (queue === undefined) rmSync(this.#path)
    else renameSync(queue, this.#path)
    fsyncDirSync(dirname(this.#path))
    this.#records = LmdbQueue.open(this.#path)
    this.db.become(this.#records)
    if (queue === undefined) this.db.rebase(index)
    await this.durable()
  }

  /** Flushes as much as the disk has space for. */
  #flushed(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.db.flush(error => (error === undefined ? resolve() : reject(error)))
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#flushed().catch(() => undefined)
    await this.#records.close()
  }
}

/** Short transactions, at other entries on each node: a majority is never held up at once. */
function staggered() {
  return { rowsMax: 1024 + Math.floor(Math.random() * 768), heldFactor: 12 }
}
