/** The replies and messages of one connection, joined into few writes. */
import { lingerMs, type Transport } from '../../http/server/transport.ts'
import type { Bytes } from '../types.ts'

export class Output {
  readonly #transport: Transport
  readonly #onDrained: () => void
  #text: Bytes = ''
  #isWaiting = false
  #isScheduled = false
  /** While set, nothing is sent. */
  isHeld = false

  constructor(transport: Transport, onDrained: () => void) {
    this.#transport = transport
    this.#onDrained = onDrained
  }

  /** The bytes that the transport has not been given yet. */
  get bytes(): number {
    return this.#text.length
  }

  add(text: Bytes): void {
    this.#text += text
  }

  flush(): void {
    if (this.#text === '' || this.#isWaiting || this.isHeld) return
    this.#transport.write(this.#text)
    this.#text = ''
    const drained = this.#transport.drained()
    if (drained === undefined) return
    this.#isWaiting = true
    void drained.then(() => {
      this.#isWaiting = false
      this.flush()
      this.#onDrained()
    })
  }

  /** Flushes at the end of this turn of the event loop. */
  flushSoon(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    setImmediate(() => {
      this.#isScheduled = false
      this.flush()
    })
  }

  discard(): void {
    this.#text = ''
  }

  /** Sends the rest and closes. A client that stops reading is cut off. */
  end(): void {
    const transport = this.#transport
    transport.write(this.#text)
    this.#text = ''
    transport.end()
    const drained = transport.drained()
    if (drained === undefined) return
    let { progress } = transport
    const timer = setInterval(() => {
      if (transport.progress === progress) transport.destroy()
      progress = transport.progress
    }, lingerMs * 6).unref()
    void drained.then(() => clearInterval(timer))
  }
}
