import { availableBytesOf } from '../disk/btrfs.ts'

/** Bytes available on the filesystem of `dir`. */
export function freeBytesOf(dir: string): number {
  return availableBytesOf(dir)
}

/**
 * Caches the free space of the filesystem, since a `statfs` for each write would cost some percent
 * of its CPU time.
 *
 * A positive result holds for `cacheMs`, or until log and state may have used 1/`spentShare` of
 * `freeBytesMin`. Other processes may fill the disk meanwhile; then LMDB and SQLite refuse the
 * write and nothing is lost. A negative result is not cached, so a node resumes as soon as there is
 * space.
 */
const cacheMs = 100
const spentShare = 16
/**
 * A generous estimate of an entry's disk overhead: pages of the log, and each table or index page
 * that it dirties in SQLite's WAL.
 */
const entryBytes = 64 * 1024

export class FreeSpace {
  readonly #freeBytesMin: number
  readonly #readFreeBytes: () => number
  #freeBytes = 0
  #spentBytes = 0
  #readAtMs = Number.NEGATIVE_INFINITY

  constructor(freeBytesMin: number, readFreeBytes: () => number) {
    this.#freeBytesMin = freeBytesMin
    this.#readFreeBytes = readFreeBytes
  }

  has(bytes: number, nowMs: number): boolean {
    return this.beyond(bytes, nowMs) >= 0
  }

  /** The free space beyond `bytes`, which is negative if there is less. */
  beyond(bytes: number, nowMs: number): number {
    const isFresh =
      nowMs - this.#readAtMs < cacheMs && this.#spentBytes < this.#freeBytesMin / spentShare
    const cached = this.#freeBytes - this.#spentBytes - bytes
    return isFresh && cached >= 0 ? cached : this.refresh(nowMs) - bytes
  }

  /** Reads the filesystem's free bytes, bypassing the cache. */
  refresh(nowMs: number): number {
    this.#freeBytes = this.#readFreeBytes()
    this.#spentBytes = 0
    this.#readAtMs = nowMs
    return this.#freeBytes
  }

  /** Accounts for entries that are about to be written; `bytes` is their total. */
  spend(entries: number, bytes: number): void {
    // The bytes are stored twice: in the log and in the state.
    this.#spentBytes += 2 * bytes + entries * entryBytes
  }
}
