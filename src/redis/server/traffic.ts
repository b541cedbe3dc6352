/** What the clients of one app have sent to this node. */
export class Traffic {
  connections = 0
  rejectedConnections = 0
  commands = 0
  #sample = { atMs: performance.now(), commands: 0, rate: 0 }

  /** The mean since the last call that is at least a second ago, which needs no timer. */
  commandsPerSecond(): number {
    const { commands } = this
    const atMs = performance.now()
    const seconds = (atMs - this.#sample.atMs) / 1000
    if (seconds >= 1) {
      const rate = Math.round((commands - this.#sample.commands) / seconds)
      this.#sample = { atMs, commands, rate }
    }
    return this.#sample.rate
  }
}
