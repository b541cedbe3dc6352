/** What the thread of a long request does every few thousand steps. */
import { freemem } from 'node:os'
import {
  availableBytes,
  type MemoryLimit,
  memoryLimits,
  type ReadText,
  readOrEmpty,
} from '../../../linux/own-cgroups.ts'
import { Refusal } from '../refusals.ts'
import type { StoredRows } from '../rows/stored-runs.ts'

/** A request that exhausted one leader's memory would be sent to the next. */
const freeBytesMin = 128 * 2 ** 20
/** A small cgroup may never have that much, and must keep this share of its limit instead. */
const freeShareMin = 1 / 4
const lowMemoryReply =
  '-ERR the leader is short of memory. Nothing was changed. Work in smaller parts\r\n'
const collectionGapMsMin = 100
/** The gap between garbage collections, as a multiple of the time that the last one took. */
const collectionGapFactor = 8

export function newCheckpoint(
  stored: StoredRows,
  isStopping: Int32Array,
  read: ReadText = readOrEmpty,
): () => void {
  // Version 1 shows a huge number where there is no limit.
  const limits = memoryLimits(read).filter(({ bytes }) => Number.isSafeInteger(bytes))
  const isNear = (limit: MemoryLimit) =>
    availableBytes(limit, read) < Math.min(freeBytesMin, limit.bytes * freeShareMin)
  let collectAtMs = 0
  return () => {
    // LMDB reuses no pages behind an open read. The rows stay the same, since their app is held.
    stored.refresh()
    if (Atomics.load(isStopping, 0) === 1) throw new Error('the thread is stopping')
    if (freemem() < freeBytesMin || limits.some(isNear)) throw new Refusal(lowMemoryReply)
    const startedMs = performance.now()
    if (startedMs < collectAtMs) return
    // Otherwise the heap grows to several times what is in use.
    Bun.gc(true)
    const nowMs = performance.now()
    collectAtMs = nowMs + Math.max(collectionGapMsMin, collectionGapFactor * (nowMs - startedMs))
  }
}
