/**
 * Spreads TLS handshakes over turns of the event loop. Each costs about a millisecond, so a crowd
 * that connects at once would otherwise hold up calls and heartbeats for seconds. Client addresses
 * take turns.
 */
import { contain } from '../../base/faults.ts'

/** The time that handshakes get in one turn of the event loop. */
const turnMs = 2

export class HandshakeQueue {
  readonly #nowMs: () => number
  /** By client address, in the order in which they are served. No set is empty. */
  readonly #waiting = new Map<string, Set<() => void>>()
  #isScheduled = false

  constructor(nowMs: () => number = () => performance.now()) {
    this.#nowMs = nowMs
  }

  /** Returns a function that withdraws the handshake, unless it has begun. */
  add(address: string, start: () => void): () => void {
    const starts = this.#waiting.get(address) ?? new Set()
    this.#waiting.set(address, starts.add(start))
    this.#schedule()
    return () => {
      if (starts.delete(start) && starts.size === 0) this.#waiting.delete(address)
    }
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return
    this.#isScheduled = true
    setImmediate(() => this.#runTurn())
  }

  #runTurn(): void {
    const untilMs = this.#nowMs() + turnMs
    for (let start = this.#take(); start !== undefined; start = this.#take()) {
      contain({ operation: 'TLS handshake' }, start)
      if (this.#nowMs() >= untilMs) break
    }
    this.#isScheduled = false
    this.#schedule()
  }

  #take(): (() => void) | undefined {
    const [next] = this.#waiting
    if (next === undefined) return undefined
    const [address, starts] = next
    const [start] = starts
    if (start !== undefined) starts.delete(start)
    this.#waiting.delete(address)
    if (starts.size > 0) this.#waiting.set(address, starts)
    return start
  }
}
