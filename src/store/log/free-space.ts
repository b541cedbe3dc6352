import { statfsSync } from 'node:fs'

/** Bytes available on the filesystem of `dir`. */
export function freeBytesOf(dir: string): number {
  const { bavail, bsize } = statfsSync(dir)
  return bavail * bsize
}

/**
 * Caches the free space of the filesystem, since a `statfs` for each write would cost some percent
 * of its CPU time.
 *
 * A positive result holds for `lookMs`, or until log and state may have used 1/`spentShare` of
 * `freeBytesMin`. Other processes may fill the disk meanwhile; then LMDB and SQLite refuse the
 * write and nothing is lost. A negative result is not cached, so a node resumes as soon as there is
 * space.
 */
const lookMs = 100
const spentShare = 16
/**
 * A generous estimate of an entry's disk overhead: pages of the log, and each table or index page
 * that it dirties in SQLite's WAL.
 */
const entryBytes = 64 * 1024

export class FreeSpace {
  readonly #freeBytesMin: number
  readonly #look: () => number
  #freeBytes = 0
  #spentBytes = 0
  #lookedMs = Number.NEGATIVE_INFINITY

  /** `look` asks the filesystem how many bytes are free. */
  constructor(freeBytesMin: number, look: () => number) {
    this.#freeBytesMin = freeBytesMin
    this.#look = look
  }

  has(bytes: number, nowMs: number): boolean {
    const isFresh =
      nowMs - this.#lookedMs < lookMs && this.#spentBytes < this.#freeBytesMin / spentShare
    if (isFresh && this.#freeBytes - this.#spentBytes >= bytes) return true
    return this.look(nowMs) >= bytes
  }

  /** Asks the filesystem for its free bytes, bypassing the cache. */
  look(nowMs: number): number {
    this.#freeBytes = this.#look()
    this.#spentBytes = 0
    this.#lookedMs = nowMs
    return this.#freeBytes
  }

  /** Accounts for entries that are about to be written; `bytes` is their total. */
  spend(entries: number, bytes: number): void {
    // The bytes are stored twice: in the log and in the state.
    this.#spentBytes += 2 * bytes + entries * entryBytes
  }
}
