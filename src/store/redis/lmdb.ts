/** Redis rows in an LMDB environment of their own. Each value follows its checksum. */
import { statSync } from 'node:fs'
import { dirname } from 'node:path'
import type { RootDatabase } from 'lmdb'
import { type FndError, StartError } from '../../base/errors.ts'
import type { Bytes } from '../../redis/types.ts'
import { openEnvironment } from '../disk/lmdb-file.ts'
import { LmdbRecords } from '../disk/lmdb-records.ts'
import { freeBytesOf } from '../log/free-space.ts'
import { recoveryHint } from '../log/records.ts'
import { fromBuffer } from './codec.ts'
import type { RedisRecords, RowChanges } from './db.ts'

/** In the worst case each row dirties its own page. */
const pageBytes = 4096
const checksumBytes = 4
const smallFileBytes = 16 * 2 ** 20

/** An internal method of `Buffer` that works on any `Uint8Array`. */
const { latin1Write } = Buffer.prototype as unknown as {
  latin1Write(this: Uint8Array, text: string, start: number, length: number): number
}

/** Stores keys as their bytes. lmdb retries with a new buffer after a `RangeError`. */
const keyEncoder = {
  writeKey(key: Bytes, target: Uint8Array, start: number): number {
    if (start + key.length > target.length) throw new RangeError('the key does not fit')
    return start + latin1Write.call(target, key, start, key.length)
  },
  readKey: fromBuffer,
}

export class LmdbRedis implements RedisRecords {
  readonly #root: RootDatabase<Uint8Array, Bytes>
  readonly #records: LmdbRecords<Bytes>
  readonly #path: string
  /** As of the start of the last write. */
  isSmall = false

  /** Opens the file; one thread may write, and create it. Throws `StartError`. */
  constructor(path: string, readOnly = false) {
    this.#path = path
    this.#root = openEnvironment(path, freeBytesOf(dirname(path)), { keyEncoder, readOnly })
    this.#records = new LmdbRecords({ root: this.#root, path, slackOf: () => pageBytes })
  }

  get(key: Bytes): Bytes | undefined {
    const record = this.#root.getBinaryFast(key)
    return record === undefined ? undefined : decodeValue(record)
  }

  /** The keys with `start <= key < end`. */
  keys(start: Bytes, end: Bytes, isReverse: boolean): Iterable<Bytes> {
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
    const size = statSync(this.#path, { throwIfNoEntry: false })?.size
    this.isSmall = size !== undefined && size < smallFileBytes
    let bytes = 0
    for (const value of changes.values()) bytes += checksumBytes + (value?.length ?? 0)
    const buffer = Buffer.allocUnsafeSlow(bytes)
    const removed: Bytes[] = []
    const put: [Bytes, Uint8Array][] = []
    let at = 0
    for (const [key, value] of changes) {
      if (value === undefined) {
        removed.push(key)
        continue
      }
      const start = at + checksumBytes
      const end = start + buffer.write(value, start, 'latin1')
      buffer.writeUInt32LE(Bun.hash.crc32(viewOf(buffer, start, end)), at)
      put.push([key, viewOf(buffer, at, end)])
      at = end
    }
    this.#records.write({ removed, put }, done)
  }

  /** Writes a consistent copy to a new file, off the event loop. */
  copyTo(path: string): Promise<void> {
    return this.#root.backup(path, true)
  }

  close(): Promise<void> {
    return this.#records.close()
  }
}

/** Cheaper than `subarray`, which makes a `Buffer`. */
function viewOf({ buffer, byteOffset }: Buffer, start: number, end: number): Uint8Array {
  return new Uint8Array(buffer, byteOffset + start, end - start)
}

/** `record` is lmdb's shared buffer, of which only `length` bytes belong to the record. */
function decodeValue(record: Buffer): Bytes {
  const { length } = record
  const isIntact =
    length >= checksumBytes &&
    record.readUInt32LE(0) === Bun.hash.crc32(viewOf(record, checksumBytes, length))
  if (!isIntact) throw new StartError(`A row of redis.mdb is damaged. ${recoveryHint}`)
  return fromBuffer(record, checksumBytes, length)
}
