/** A `Transport` over a Node stream: a TLS socket, or a socket after its PROXY header. */

import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { reportFault } from '../../base/faults.ts'
import { noBytes } from './response.ts'
import { lingerMs, type Receiver, type Transport } from './transport.ts'

const joinedBytesMax = 32 * 1024

export class StreamTransport implements Transport {
  receiver: Receiver | undefined
  progress = 0
  readonly #stream: Duplex
  #writes = 0
  #isClosed = false
  #drained: PromiseWithResolvers<void> | undefined

  constructor(stream: Duplex) {
    this.#stream = stream
    stream.on('data', (bytes: Buffer) => {
      this.progress += 1
      try {
        if (stream.writable) this.receiver?.data(copyIfShared(bytes))
      } catch (cause) {
        reportFault(cause, { operation: 'HTTP connection' })
        stream.destroy()
      }
    })
    stream.on('end', () => stream.writable && this.receiver?.ended())
    stream.on('error', () => stream.destroy())
    stream.on('close', () => {
      this.#isClosed = true
      this.#drained?.resolve()
      this.receiver?.closed()
    })
    stream.resume()
  }

  get peerPort(): number | undefined {
    return (this.#stream as Partial<Socket>).remotePort
  }

  write(before: string, body: Uint8Array = noBytes, after = ''): void {
    const parts = [Buffer.from(before, 'latin1'), body, Buffer.from(after, 'latin1')]
    for (const part of body.length > joinedBytesMax ? parts : [Buffer.concat(parts)]) {
      if (part.length === 0 || !this.#stream.writable) continue
      this.#writes += 1
      this.#stream.write(part, this.#onWritten)
    }
  }

  readonly #onWritten = () => {
    this.progress += 1
    this.#writes -= 1
    if (this.#writes > 0) return
    this.#drained?.resolve()
    this.#drained = undefined
  }

  drained(): Promise<void> | undefined {
    // A destroyed stream drops writes at once: a sender that did not wait for `close` would spin.
    if (this.#isClosed || (this.#writes === 0 && !this.#stream.destroyed)) return undefined
    this.#drained ??= Promise.withResolvers()
    return this.#drained.promise
  }

  pause(): void {
    this.#stream.pause()
  }

  resume(): void {
    this.#stream.resume()
  }

  end(): void {
    if (!this.#stream.writable) return
    this.#stream.resume().end(() => {
      const linger = setTimeout(() => this.destroy(), lingerMs).unref()
      this.#stream.once('close', () => clearTimeout(linger))
    })
  }

  destroy(): void {
    this.#stream.destroy()
  }
}

/** Copies a chunk if it shares its memory with others. */
function copyIfShared(bytes: Buffer): Buffer {
  return bytes.length === bytes.buffer.byteLength ? bytes : Buffer.from(bytes)
}
