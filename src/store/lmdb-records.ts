/**
 * Records in the root of an LMDB environment, which change together: those of the log and those of
 * the queue.
 *
 * LMDB is opened without `overlappingSync`, so that a write's promise resolves after the fdatasync
 * of its pages and the synchronous write of the meta page; test/store/log/disk.test.ts watches the
 * system calls.
 */
import { dirname } from 'node:path'
import type { Key, RangeOptions, RootDatabase, Transaction } from 'lmdb'
import { FndError } from '../errors.ts'
import { commitError, explained, isFullDisk } from './lmdb-file.ts'
import { freeBytesOf } from './log/free-space.ts'

export interface Change<K> {
  readonly removed: readonly K[]
  readonly put: readonly (readonly [K, Uint8Array])[]
}

export interface LmdbOptions<K> {
  readonly root: RootDatabase<Uint8Array, K & Key>
  /** The file of the environment. */
  readonly path: string
  /**
   * Upper bound of a record's overhead in a transaction: page padding, and the branch pages above
   * it.
   */
  readonly slackOf: (key: K) => number
}

/** Overhead of a whole transaction: LMDB's list of free pages, and the roots. */
const slackBytes = 128 * 1024

export class LmdbRecords<K extends Key> {
  readonly #root: RootDatabase<Uint8Array, K>
  readonly #dir: string
  readonly #slackOf: (key: K) => number
  /**
   * While a write removes records: the file as it was before. The transaction may be over some
   * turns before its promise says so, and until then whatever was there can be read.
   */
  #before: Transaction | undefined
  #isFailed = false

  constructor({ root, path, slackOf }: LmdbOptions<K>) {
    this.#root = root
    this.#dir = dirname(path)
    this.#slackOf = slackOf
  }

  get(key: K): Uint8Array | undefined {
    const transaction = this.#before
    return explained(() => this.#root.get(key, transaction && { transaction }))
  }

  keysIn(range: RangeOptions): K[] {
    return explained(() => [...this.#root.getKeys(range)])
  }

  write(change: Change<K>, done: (error: FndError | undefined) => void): void {
    const isFull = !this.#isFailed && freeBytesOf(this.#dir) < this.#bytesOf(change)
    if (this.#isFailed || isFull) {
      return void setImmediate(() => done(new FndError(isFull ? 'disk-full' : 'store-failed')))
    }
    void this.#write(change).then(error => {
      // Outside of the promise, so that what `done` throws ends the process as any other bug.
      queueMicrotask(() => {
        this.#before?.done()
        this.#before = undefined
        done(error)
      })
    })
  }

  async close(): Promise<void> {
    // After a failure lmdb may hold its own locks for ever; the process is about to end anyway.
    if (!this.#isFailed) await this.#root.close()
  }

  async #write({ removed, put }: Change<K>): Promise<FndError | undefined> {
    const root = this.#root
    if (removed.length > 0) this.#before = root.useReadTransaction()
    try {
      await root.batch(() => {
        for (const key of removed) void root.remove(key)
        for (const [key, record] of put) void root.put(key, record)
      })
      return undefined
    } catch (cause) {
      return await this.#failure(cause)
    }
  }

  /**
   * A full disk shows when the pages are written, before the meta page that would make them count:
   * the transaction is void, later ones never refer to its pages, and the next may succeed.
   * Anything else may be a failed fsync, which is final.
   */
  async #failure(cause: unknown): Promise<FndError> {
    const error = await commitError(cause)
    const isFull = isFullDisk(error, freeBytesOf(this.#dir))
    if (isFull && this.#isUsable()) return new FndError('disk-full', { cause: error })
    this.#isFailed = true
    return new FndError('store-failed', { cause: error })
  }

  /**
   * LMDB refuses every further transaction once the meta page could not be written. It must be
   * asked in this way: an asynchronous write would never settle.
   */
  #isUsable(): boolean {
    try {
      this.#root.transactionSync(() => undefined)
      return true
    } catch {
      return false
    }
  }

  /**
   * The free space that a change needs. It is checked first, because on a full disk lmdb overflows
   * the buffer of its error message, which may crash the process (`mdb_page_flush`).
   */
  #bytesOf({ removed, put }: Change<K>): number {
    let bytes = slackBytes
    for (const key of removed) bytes += this.#slackOf(key)
    for (const [key, record] of put) bytes += record.length + this.#slackOf(key)
    return bytes
  }
}
