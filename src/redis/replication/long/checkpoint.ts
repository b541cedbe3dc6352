/** What the thread of a long request does every few thousand rows. */
import { freemem } from 'node:os'
import type { StoredRows } from '../ranges.ts'
import { Refusal } from '../refusals.ts'

/** A request that exhausted one leader's memory would be sent to the next. */
const freeBytesMin = 128 * 2 ** 20
const lowMemoryReply =
  "-ERR the leader's machine is short of memory. Nothing was changed. Work in smaller parts\r\n"
const collectionGapMsMin = 100
/** The gap between garbage collections, as a multiple of the time that the last one took. */
const collectionGapFactor = 8

export function newCheckpoint(stored: StoredRows, isStopping: Int32Array): () => void {
  let collectAtMs = 0
  return () => {
    // LMDB reuses no pages behind an open read. The rows stay the same, since their app is held.
    stored.refresh()
    if (Atomics.load(isStopping, 0) === 1) throw new Error('the thread is stopping')
    if (freemem() < freeBytesMin) throw new Refusal(lowMemoryReply)
    const startedMs = performance.now()
    if (startedMs < collectAtMs) return
    // Otherwise the heap grows to several times what is in use.
    Bun.gc(true)
    const nowMs = performance.now()
    collectAtMs = nowMs + Math.max(collectionGapMsMin, collectionGapFactor * (nowMs - startedMs))
  }
}
