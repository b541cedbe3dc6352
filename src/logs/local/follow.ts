/**
 * Streams function output to live readers. Each has a bounded buffer: a reader slower than the
 * functions loses the oldest unread lines, and gets a notice with their number.
 */
import { FndError } from '../../base/errors.ts'
import {
  type LogFilter,
  type LogLine,
  type LogSource,
  lineMatcher,
  matchesSource,
  noticeText,
} from './log-line.ts'

/**
 * Gets lines in order, in batches. While the promise it returned is pending nothing more is handed
 * to it. It must not throw or reject.
 */
export type LogListener = (lines: readonly LogLine[]) => void | Promise<void>

const bufferedLinesMax = 1000
const bufferedBytesMax = 256 * 1024
const followersMax = 64

class Follower {
  readonly filter: LogFilter
  readonly #matches: (line: LogLine) => boolean
  readonly #listener: LogListener
  #lines: LogLine[] = []
  #bytes = 0
  #droppedLines = 0
  #isDelivering = false
  #isClosed = false

  constructor(filter: LogFilter, listener: LogListener) {
    this.filter = filter
    this.#matches = lineMatcher(filter)
    this.#listener = listener
  }

  add(line: LogLine): void {
    if (!this.#matches(line)) return
    this.#lines.push(line)
    this.#bytes += line.text.length
    let excess = 0
    while (this.#lines.length - excess > bufferedLinesMax || this.#bytes > bufferedBytesMax) {
      this.#bytes -= this.#lines[excess]?.text.length ?? 0
      excess += 1
    }
    // Halving once, not shifting for each line, keeps the cost of a slow reader constant.
    if (excess > 0) {
      excess = Math.max(excess, this.#lines.length >>> 1)
      this.#lines.splice(0, excess)
      this.#bytes = this.#lines.reduce((sum, kept) => sum + kept.text.length, 0)
      this.#droppedLines += excess
    }
    if (!this.#isDelivering) {
      this.#isDelivering = true
      // The lines of one chunk come in one turn: they make one batch.
      queueMicrotask(() => void this.#deliver())
    }
  }

  close(): void {
    this.#isClosed = true
    this.#lines = []
    this.#bytes = 0
  }

  async #deliver(): Promise<void> {
    while (!this.#isClosed && this.#lines.length > 0) {
      const lines = this.#take()
      await this.#listener(lines)
    }
    this.#isDelivering = false
  }

  #take(): LogLine[] {
    const lines = this.#lines
    this.#lines = []
    this.#bytes = 0
    const first = lines[0]
    if (this.#droppedLines > 0 && first !== undefined) {
      const text = noticeText(`${this.#droppedLines} lines were dropped: this reader is too slow`)
      lines.unshift({ ...first, stream: 'stderr', text })
      this.#droppedLines = 0
    }
    return lines
  }
}

export class Followers {
  readonly #all = new Set<Follower>()

  get count(): number {
    return this.#all.size
  }

  has(source: LogSource): boolean {
    if (this.#all.size === 0) return false
    for (const { filter } of this.#all) if (matchesSource(filter, source)) return true
    return false
  }

  publish(line: LogLine): void {
    for (const follower of this.#all) follower.add(line)
  }

  /** Throws `too-many-followers`. */
  checkRoom(): void {
    if (this.#all.size < followersMax) return
    throw new FndError('too-many-followers', { detail: `at most ${followersMax} at a time` })
  }

  /** Returns a function that unsubscribes; it is idempotent. Throws `too-many-followers`. */
  add(filter: LogFilter, listener: LogListener): () => void {
    this.checkRoom()
    const follower = new Follower(filter, listener)
    this.#all.add(follower)
    return () => {
      follower.close()
      this.#all.delete(follower)
    }
  }
}
