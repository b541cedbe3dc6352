/**
 * The keys of queue.mdb and redis.mdb. For the queue's printable keys, lmdb's own encoder gives the
 * same bytes, but it is slower and takes the compilers far longer.
 */
import { type Bytes, fromBuffer } from '../redis/codec.ts'

/** An internal method of `Buffer` that works on any `Uint8Array`. */
const { latin1Write } = Buffer.prototype as unknown as {
  latin1Write(this: Uint8Array, text: string, start: number, length: number): number
}

/** Stores keys as their bytes. lmdb retries with a new buffer after a `RangeError`. */
export const keyEncoder = {
  writeKey(key: Bytes, target: Uint8Array, start: number): number {
    if (start + key.length > target.length) throw new RangeError('the key does not fit')
    return start + latin1Write.call(target, key, start, key.length)
  },
  readKey: fromBuffer,
}
