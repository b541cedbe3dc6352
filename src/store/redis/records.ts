import type { FndError } from '../../base/errors.ts'
import type { Bytes } from './codec.ts'

/** Changed rows; an undefined value is a deletion. */
export type RowChanges = ReadonlyMap<Bytes, Bytes | undefined>

/** The rows on disk: LMDB (lmdb.ts), or the simulation's. */
export interface RedisRecords {
  /** Throws `FndError` `data-damaged`. */
  get(key: Bytes): Bytes | undefined
  /** The keys with `start <= key < end`. */
  keys(start: Bytes, end: Bytes, isReverse: boolean): Iterable<Bytes>
  /** Makes later reads see everything that is durable. */
  refresh(): void
  /** Like `QueueRecords.write`. */
  write(changes: RowChanges, done: (error: FndError | undefined) => void): void
}
