/** Limits what all commands of a node transfer, to about a third of its event loop's time. */

const bytesPerMs = (32 * 2 ** 20) / 1000
const burstMs = 5

export class Pace {
  #busyUntilMs = 0

  /** Counts bytes that were transferred, and resolves when more may follow. */
  async after(bytes: number): Promise<void> {
    const nowMs = performance.now()
    this.#busyUntilMs = Math.max(this.#busyUntilMs, nowMs) + bytes / bytesPerMs
    const aheadMs = this.#busyUntilMs - nowMs
    await (aheadMs > burstMs ? Bun.sleep(aheadMs - burstMs) : new Promise(setImmediate))
  }
}
