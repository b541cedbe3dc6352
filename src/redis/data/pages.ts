/** A long string that is changed in parts lies in pages, so that a change logs only its page. */
import type { Bytes } from '../../store/redis/codec.ts'
import { readUint, uint32 } from './encoding.ts'
import type { Store } from './store.ts'

export const pageBytes = 1024
/** The data in the head of such a string. */
export const pagedMark = 'p'

/** The bytes with `start <= offset < end`. What no row holds is zero. */
export function readPages(store: Store, prefix: Bytes, start: number, end: number): Bytes {
  if (start >= end) return ''
  const [first, afterLast] = [Math.floor(start / pageBytes), Math.ceil(end / pageBytes)]
  const bytes = Buffer.alloc((afterLast - first) * pageBytes)
  let zeros = bytes.length
  for (const [number, page] of store.range(prefix, uint32(first), uint32(afterLast))) {
    zeros -= bytes.write(page, (readUint(number, 0, 4) - first) * pageBytes, 'latin1')
  }
  store.charge(0, zeros)
  return bytes.toString('latin1', start - first * pageBytes, end - first * pageBytes)
}
