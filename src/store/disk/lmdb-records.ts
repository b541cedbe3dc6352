/**
 * Transactional access to the records in an LMDB root database, for the log and state machines.
 *
 * LMDB is opened without `overlappingSync`, so that a write's promise resolves after the fdatasync
 * of its pages and the synchronous write of the meta page; test/store/log/disk.test.ts watches the
 * system calls.
 */

import { dirname } from 'node:path'
import type { Key, RangeOptions, RootDatabase, Transaction } from 'lmdb'
import { FndError } from '../../base/errors.ts'
import { critical } from '../../base/faults.ts'
import { freeBytesOf } from '../log/free-space.ts'
import { commitError, isFullDisk, withCorruptionHint } from './lmdb-file.ts'

export interface RecordBatch<K> {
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
  readonly #path: string
  readonly #dir: string
  readonly #slackOf: (key: K) => number
  /**
   * A read transaction from before the current write, if that removes records. The write may commit
   * some turns before its promise resolves, and the old records must stay readable until then.
   */
  #readSnapshot: Transaction | undefined
  #isFailed = false

  constructor({ root, path, slackOf }: LmdbOptions<K>) {
    this.#root = root
    this.#path = path
    this.#dir = dirname(path)
    this.#slackOf = slackOf
  }

  get(key: K): Uint8Array | undefined {
    const transaction = this.#readSnapshot
    return withCorruptionHint(this.#path, () => this.#root.get(key, transaction && { transaction }))
  }

  /** Keeps LMDB from reusing the pages of the current rows, and of later ones. */
  holdPages(): Disposable {
    const transaction = this.#root.useReadTransaction()
    return { [Symbol.dispose]: () => transaction.done() }
  }

  keysIn(range: RangeOptions): K[] {
    return withCorruptionHint(this.#path, () => [...this.#root.getKeys(range)])
  }

  write(change: RecordBatch<K>, done: (error: FndError | undefined) => void): void {
    const isFull = !this.#isFailed && freeBytesOf(this.#dir) < this.#bytesOf(change)
    if (this.#isFailed || isFull) {
      return void setImmediate(critical(done), new FndError(isFull ? 'disk-full' : 'store-failed'))
    }
    const finish = critical((error: FndError | undefined) => {
      this.#readSnapshot?.done()
      this.#readSnapshot = undefined
      done(error)
    })
    this.#write(change).then(finish, cause => finish(new FndError('store-failed', { cause })))
  }

  async close(): Promise<void> {
    // After a failure lmdb may hold its locks forever; the process is about to exit anyway.
    if (!this.#isFailed) await this.#root.close()
  }

  async #write({ removed, put }: RecordBatch<K>): Promise<FndError | undefined> {
    const root = this.#root
    if (removed.length > 0) this.#readSnapshot = root.useReadTransaction()
    try {
      await root.batch(() => {
        for (const key of removed) void root.remove(key)
        for (const [key, record] of put) void root.put(key, record)
      })
      return undefined
    } catch (cause) {
      return await this.#classifyFailure(cause)
    }
  }

  /**
   * A full disk is detected while writing the data pages, before the meta page commits them. The
   * transaction then has no effect, and the next may succeed. Any other error may be a failed
   * fsync, which is fatal.
   */
  async #classifyFailure(cause: unknown): Promise<FndError> {
    const error = await commitError(cause)
    const isFull = isFullDisk(error, freeBytesOf(this.#dir))
    if (isFull && this.#isUsable()) return new FndError('disk-full', { cause: error })
    this.#isFailed = true
    return new FndError('store-failed', { cause: error })
  }

  /**
   * LMDB refuses all further transactions after a failed write of the meta page. The probe must be
   * synchronous, because an asynchronous write would never settle.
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
  #bytesOf({ removed, put }: RecordBatch<K>): number {
    let bytes = slackBytes
    for (const key of removed) bytes += this.#slackOf(key)
    for (const [key, record] of put) bytes += record.length + this.#slackOf(key)
    return bytes
  }
}
