/** Tells from one total whether the processes need to be read one by one. */
import { isSystemError } from '../../linux/errors.ts'

const stepBytes = 4 * 2 ** 20
/** Counters and lists of processes lag, so a change is followed by one more round. */
const settleMs = 1100
/** Finds changes that are smaller than a step, or that cancel each other out. */
const refreshMs = 10_000

/** Bytes that include those of all instances. 0 if the host does not count them. */
export type TotalReader = () => number

export class MemoryGauge {
  readonly #read: TotalReader
  #bytes = 0
  #dueMs = 0

  constructor(read: TotalReader) {
    this.#read = read
  }

  /** If this returns true, the caller must read its processes, because the gauge is reset. */
  mayHaveChanged(nowMs: number): boolean {
    const bytes = this.#totalBytes()
    const hasMoved = bytes === 0 || Math.abs(bytes - this.#bytes) >= stepBytes
    if (!hasMoved && nowMs < this.#dueMs) return false
    this.#bytes = bytes
    this.#dueMs = nowMs + (hasMoved ? settleMs : refreshMs)
    return true
  }

  #totalBytes(): number {
    try {
      return this.#read()
    } catch (cause) {
      if (!isSystemError(cause)) throw cause
      return 0
    }
  }
}
