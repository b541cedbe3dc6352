/** Reads what a connection begins with before HTTP: a PROXY header, or a TLS hello. */
import type { Receiver, TcpTransport } from './transport.ts'

/** Collects bytes until it is finished, and drops a connection that ends or takes too long. */
export class Preamble implements Receiver {
  bytes: Buffer = Buffer.alloc(0)
  onClosed: (() => void) | undefined
  readonly #transport: TcpTransport
  readonly #onData: (bytes: Buffer) => void
  readonly #timer: Timer

  /** `onData` gets all bytes so far. */
  constructor(transport: TcpTransport, timeoutMs: number, onData: (bytes: Buffer) => void) {
    this.#transport = transport
    this.#onData = onData
    this.#timer = setTimeout(() => transport.close(), timeoutMs).unref()
    transport.receiver = this
  }

  data(bytes: Buffer): void {
    this.bytes = this.bytes.length === 0 ? bytes : Buffer.concat([this.bytes, bytes])
    this.#onData(this.bytes)
  }

  ended(): void {
    this.#transport.close()
  }

  closed(): void {
    this.finish()
    this.onClosed?.()
  }

  finish(): void {
    clearTimeout(this.#timer)
  }
}
