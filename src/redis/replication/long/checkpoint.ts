/** What the thread of a long request does every few thousand rows. */
import type { StoredRows } from '../ranges.ts'

const collectionGapMsMin = 100
/** The gap between garbage collections, as a multiple of the time that the last one took. */
const collectionGapFactor = 8

export function newCheckpoint(stored: StoredRows, isStopping: Int32Array): () => void {
  let collectAtMs = 0
  return () => {
    // LMDB reuses no pages behind an open read. The rows stay the same, since their app is held.
    stored.refresh()
    if (Atomics.load(isStopping, 0) === 1) throw new Error('the thread is stopping')
    const startedMs = performance.now()
    if (startedMs < collectAtMs) return
    // Otherwise the heap grows to several times what is in use.
    Bun.gc(true)
    const nowMs = performance.now()
    collectAtMs = nowMs + Math.max(collectionGapMsMin, collectionGapFactor * (nowMs - startedMs))
  }
}
