/** The queue's records in an LMDB environment of their own. */

import { dirname } from 'node:path'
import type { RootDatabase } from 'lmdb'
import type { FndError } from '../../base/errors.ts'
import { addKeyToChecksum } from '../disk/checksums.ts'
import { beginFreeList, openEnvironment } from '../disk/lmdb-file.ts'
import { keyEncoder } from '../disk/lmdb-keys.ts'
import { LmdbRecords } from '../disk/lmdb-records.ts'
import { FileTrust, type RowChecks, VerifiedReads } from '../disk/verified-reads.ts'
import { freeBytesOf } from '../log/free-space.ts'
import { positionKey } from './db.ts'
import type { QueueRecords, RecordWrite } from './ports.ts'

/** In the worst case each record dirties its own page. */
const pageBytes = 4096

export class LmdbQueue extends LmdbRecords<string> implements QueueRecords {
  readonly #root: RootDatabase<Uint8Array, string>
  readonly #checks: RowChecks
  readonly #reads: VerifiedReads

  /** Opens or creates the file in an existing directory. Throws `StartError`. */
  static open(path: string, checks: RowChecks = { trust: new FileTrust() }): LmdbQueue {
    const root = openEnvironment<string>(path, freeBytesOf(dirname(path)), { keyEncoder })
    return new LmdbQueue(root, path, checks)
  }

  private constructor(root: RootDatabase<Uint8Array, string>, path: string, checks: RowChecks) {
    super({ root, path, slackOf: () => pageBytes })
    this.#root = root
    this.#checks = checks
    this.#reads = new VerifiedReads(root, 'queue', checks.trust)
    try {
      beginFreeList(root, positionKey, freeBytesOf(dirname(path)))
    } catch (cause) {
      throw this.#reads.explain(cause)
    }
  }

  get isSuspect(): boolean {
    return !this.#checks.trust.isVerified
  }

  override get(key: string): Uint8Array | undefined {
    return this.#reads.get(key, this.#read)
  }

  readonly #read = (key: string): Uint8Array | undefined => super.get(key)

  override write(change: RecordWrite, done: (error: FndError | undefined) => void): void {
    if (this.#checks.mayCoverKeys?.() === true) {
      // An older release must be able to read the position, to find out that it is too old.
      for (const [key, record] of change.put) if (key !== positionKey) addKeyToChecksum(key, record)
    }
    super.write(change, done)
  }

  keys(from: string, start: string, max: number): readonly string[] {
    let keys: string[]
    try {
      // Without `end`, lmdb would pass a default to the key encoder that is not a string.
      keys = this.keysIn({ start: from, end: undefined as never, limit: max })
    } catch (cause) {
      throw this.#reads.explain(cause)
    }
    const end = keys.findIndex(key => !key.startsWith(start))
    return end < 0 ? keys : keys.slice(0, end)
  }

  /** Writes a consistent copy to a new file, off the event loop. */
  copyTo(path: string): Promise<void> {
    return this.#root.backup(path, true)
  }
}
