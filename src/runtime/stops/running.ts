/**
 * Knows which handlers are running. When a caller leaves, fnd closes the call's connection, which
 * aborts its signal. It then sends an end query, whose response tells it that the handler is done.
 */

/** The function's code may replace the global, as fake timers do. */
const { setTimeout } = globalThis

/** A call's own request may still be unread when its end query arrives on another connection. */
const overtakingMs = 5

/** Entries are reused, so that a call allocates nothing here. */
class RunningHandlers {
  readonly #callIds: (string | undefined)[] = []
  readonly #freeEntries: number[] = []
  #freeCount = 0
  /** The end queries that wait, by entry. */
  readonly #waiting = new Map<number, () => void>()

  /** Returns the entry for `remove`. A call may have several. */
  add(callId: string): number {
    const reused = this.#freeCount > 0 ? this.#freeEntries[--this.#freeCount] : undefined
    const entry = reused ?? this.#callIds.length
    this.#callIds[entry] = callId
    return entry
  }

  remove(entry: number): void {
    this.#callIds[entry] = undefined
    this.#freeEntries[this.#freeCount++] = entry
    if (this.#waiting.size === 0) return
    this.#waiting.get(entry)?.()
    this.#waiting.delete(entry)
  }

  /** Counts the call as running until `work` has settled. */
  addUntil(callId: string, work: Promise<unknown>): void {
    const entry = this.add(callId)
    const remove = () => this.remove(entry)
    work.then(remove, remove)
  }

  /** Resolves when the call has no entry left. */
  async waitForEnd(callId: string): Promise<void> {
    await new Promise(resolve => setTimeout(resolve, overtakingMs))
    while (this.#callIds.includes(callId)) {
      const entry = this.#callIds.indexOf(callId)
      await new Promise<void>(resolve => this.#waiting.set(entry, resolve))
    }
  }
}

export const runningHandlers = new RunningHandlers()
