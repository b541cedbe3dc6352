/**
 * Decides whether a connection reads input that it cannot run yet. Usually it reads little ahead.
 * But some clients send a whole pipeline before they read. If the commands then wait for room for
 * their replies, each side would wait for the other, so the rest of the pipeline is read.
 */
import { buffers, type Reader } from '../../base/buffers.ts'
import { backgroundClock } from '../../base/time/clock.ts'
import type { Transport } from '../../http/server/transport.ts'
import type { AppBuffers } from './buffers.ts'
import type { Output } from './output.ts'

/** A client that has taken no output for this long is presumed to be sending. */
const stalledMsMin = 100

/** The rest of a longer command is read in turns while memory is tight. */
const shortCommandBytesMax = 64 * 1024

export class ReadAhead implements Reader {
  appId = ''
  /** What has arrived of a long command. */
  bytes = 0
  readonly #transport: Transport
  readonly #output: Output
  readonly #checkAgain: () => void
  #isCheckDue = false

  constructor(transport: Transport, output: Output, checkAgain: () => void) {
    this.#transport = transport
    this.#output = output
    this.#checkAgain = checkAgain
  }

  /** Reads on for a command of which `bytes` have arrived. */
  awaitRest(app: AppBuffers, bytes: number): void {
    const isWaiting = () => app.writes.waiting.size > 0
    if (bytes <= shortCommandBytesMax || !(isWaiting() || buffers.isTight(app.appId)))
      return this.regulate(false, false)
    this.appId = app.appId
    this.bytes = bytes
    this.#transport.pause()
    const read = (): void => {
      if (this.bytes === 0) return
      if (isWaiting()) buffers.awaitTurn(this, read)
      else this.#transport.resume()
    }
    buffers.awaitTurn(this, read)
  }

  regulate(hasEnoughInput: boolean, isOutputFull: boolean): void {
    this.bytes = 0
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
