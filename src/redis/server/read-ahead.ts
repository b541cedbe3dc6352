/**
 * Decides whether a connection reads input that it cannot run yet. Usually it reads little ahead.
 * But some clients send a whole pipeline before they read. If the commands then wait for room for
 * their replies, each side would wait for the other, so the rest of the pipeline is read.
 */
import { backgroundClock } from '../../base/time/clock.ts'
import type { Transport } from '../../http/server/transport.ts'
import type { Output } from './output.ts'

/** A client that has taken no output for this long is presumed to be sending. */
const stalledMsMin = 100

export class ReadAhead {
  readonly #transport: Transport
  readonly #output: Output
  readonly #checkAgain: () => void
  #isCheckDue = false

  constructor(transport: Transport, output: Output, checkAgain: () => void) {
    this.#transport = transport
    this.#output = output
    this.#checkAgain = checkAgain
  }

  regulate(hasEnoughInput: boolean, isOutputFull: boolean): void {
    if (!hasEnoughInput || (isOutputFull && this.#output.stalledMs >= stalledMsMin)) {
      return this.#transport.resume()
    }
    this.#transport.pause()
    if (this.#isCheckDue || this.#output.bytes === 0) return
    this.#isCheckDue = true
    backgroundClock.after(stalledMsMin, () => {
      this.#isCheckDue = false
      this.#checkAgain()
    })
  }
}
