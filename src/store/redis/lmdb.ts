/** Redis rows in an LMDB environment of their own. Each value follows its checksum. */

import { dirname } from 'node:path'
import type { RootDatabase, Transaction } from 'lmdb'
import type { FndError } from '../../base/errors.ts'
import { checksumBytes, hashOfKey } from '../disk/checksums.ts'
import { beginFreeList, openEnvironment } from '../disk/lmdb-file.ts'
import { keyEncoder } from '../disk/lmdb-keys.ts'
import { LmdbRecords } from '../disk/lmdb-records.ts'
import { FileTrust, type RowChecks, VerifiedReads } from '../disk/verified-reads.ts'
import { freeBytesOf } from '../log/free-space.ts'
import type { Bytes } from './codec.ts'
import { fromBuffer, positionKey } from './codec.ts'
import type { RedisRecords, RowChanges } from './records.ts'

/** In the worst case each row dirties its own page. */
const pageBytes = 4096

/** lmdb's types lack the options. */
interface FastReads {
  getBinaryFast(key: Bytes, options?: { readonly transaction: Transaction }): Buffer | undefined
}

export class LmdbRedis implements RedisRecords {
  readonly #root: RootDatabase<Uint8Array, Bytes>
  readonly #records: LmdbRecords<Bytes>
  readonly #checks: RowChecks
  readonly #reads: VerifiedReads
  readonly #isReadOnly: boolean
  /**
   * The writing thread reads from one transaction until its next write has ended. lmdb would begin
   * one every millisecond, and the timer for that makes each wait of the event loop dearer.
   */
  #view: { readonly transaction: Transaction } | undefined

  /** Opens the file; one thread may write, and create it. Throws `StartError`. */
  constructor(path: string, readOnly = false, checks: RowChecks = { trust: new FileTrust() }) {
    this.#isReadOnly = readOnly
    this.#root = openEnvironment(path, freeBytesOf(dirname(path)), { keyEncoder, readOnly })
    this.#records = new LmdbRecords({ root: this.#root, path, slackOf: () => pageBytes })
    this.#checks = checks
    this.#reads = new VerifiedReads(this.#root, 'redis', checks.trust)
    try {
      if (!readOnly) beginFreeList(this.#root, positionKey, freeBytesOf(dirname(path)))
    } catch (cause) {
      throw this.#reads.explain(cause)
    }
  }

  get(key: Bytes): Bytes | undefined {
    const record = this.#reads.get(key, this.#read)
    return record && fromBuffer(record, checksumBytes, record.length)
  }

  readonly #read = (key: Bytes): Buffer | undefined => {
    if (!this.#isReadOnly) this.#view ??= { transaction: this.#root.useReadTransaction() }
    return (this.#root as FastReads).getBinaryFast(key, this.#view)
  }

  #endView(): void {
    this.#view?.transaction.done()
    this.#view = undefined
  }

  holdPages(): Disposable {
    return this.#records.holdPages()
  }

  /** The keys with `start <= key < end`. */
  keys(start: Bytes, end: Bytes, isReverse: boolean): Iterable<Bytes> {
    if (!this.#checks.trust.isVerified) {
      const from = isReverse ? end : start
      const keys = this.#root.getKeys({ start: from, end: undefined as never, reverse: isReverse })
      return this.#reads.range(keys, from, key => key >= start && key < end)
    }
    return this.#root.getKeys(
      isReverse
        ? { start: end, end: start, reverse: true, exclusiveStart: true, inclusiveEnd: true }
        : { start, end },
    )
  }

  /** Makes later reads see what another thread has committed. */
  refresh(): void {
    this.#root.resetReadTxn()
  }

  write(changes: RowChanges, done: (error: FndError | undefined) => void): void {
    let bytes = 0
    for (const value of changes.values()) bytes += checksumBytes + (value?.length ?? 0)
    const buffer = Buffer.allocUnsafeSlow(bytes)
    const removed: Bytes[] = []
    const put: [Bytes, Uint8Array][] = []
    const coversKeys = this.#checks.mayCoverKeys?.() === true
    let at = 0
    for (const [key, value] of changes) {
      if (value === undefined) {
        removed.push(key)
        continue
      }
      const start = at + checksumBytes
      const end = start + buffer.write(value, start, 'latin1')
      const crc = Bun.hash.crc32(viewOf(buffer, start, end))
      // An older release must be able to read the position, to find out that it is too old.
      buffer.writeInt32LE(crc ^ (coversKeys && key !== positionKey ? hashOfKey(key) : 0), at)
      put.push([key, viewOf(buffer, at, end)])
      at = end
    }
    this.#records.write({ removed, put }, error => {
      this.#endView()
      done(error)
    })
  }

  /** Writes a consistent copy to a new file, off the event loop. */
  copyTo(path: string): Promise<void> {
    return this.#root.backup(path, true)
  }

  close(): Promise<void> {
    this.#endView()
    return this.#records.close()
  }
}

/** Cheaper than `subarray`, which makes a `Buffer`. */
function viewOf({ buffer, byteOffset }: Buffer, start: number, end: number): Uint8Array {
  return new Uint8Array(buffer, byteOffset + start, end - start)
}
