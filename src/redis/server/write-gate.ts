/**
 * Lets only a few MiB of an app's commands be under way at a time. The leader copies each of them
 * several times, so a burst of large writes would take many times its size.
 */

const underWayBytesMax = 4 * 1024 * 1024
/** A smaller batch neither waits nor counts. */
const smallBytesMax = 16 * 1024

/** One app's batches on this node. */
export interface AppWrites {
  bytes: number
  /** The connections to wake when there is room. */
  readonly waiting: Set<() => void>
}

/** One connection's batches. */
export class WriteGate {
  readonly #wake: () => void
  /** The batches under way, oldest first. */
  #batches: { readonly app: AppWrites; readonly bytes: number }[] = []

  constructor(wake: () => void) {
    this.#wake = wake
  }

  /** If this returns false, the connection is woken when it should try again. */
  admits(app: AppWrites, bytes: number): boolean {
    if (bytes <= smallBytesMax || app.bytes < underWayBytesMax) return true
    app.waiting.add(this.#wake)
    return false
  }

  begin(app: AppWrites, bytes: number): void {
    const counted = bytes > smallBytesMax ? bytes : 0
    app.bytes += counted
    this.#batches.push({ app, bytes: counted })
  }

  /** Ends the oldest batch. */
  end(): void {
    const { app, bytes = 0 } = this.#batches.shift() ?? {}
    if (app === undefined || bytes === 0) return
    app.bytes -= bytes
    if (app.bytes >= underWayBytesMax) return
    const waiting = [...app.waiting]
    app.waiting.clear()
    for (const wake of waiting) wake()
  }

  endAll(): void {
    while (this.#batches.length > 0) this.end()
  }
}
