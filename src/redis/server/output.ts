/** The replies and messages of one connection. Short ones are joined, and long ones are split. */

import { every } from '../../base/faults.ts'
import { backgroundClock } from '../../base/time/clock.ts'
import { lingerMs, type Transport } from '../../http/server/transport.ts'
import type { Bytes } from '../../store/redis/codec.ts'
import type { SharedText } from '../pubsub/topics.ts'
import type { TimeShare } from '../time-share.ts'
import type { AppBuffers } from './buffers.ts'

export interface OutputOwner {
  /** The client has read what the transport held. */
  drained(): void
  fail(cause: unknown): void
}

/** The transport copies what it is given, so a write is larger only for a large backlog. */
const pieceBytes = { min: 64 * 1024, max: 1024 * 1024 }
/** What a reference to a shared message costs. */
const referenceBytes = 16

export class Output {
  readonly #transport: Transport
  readonly #share: TimeShare
  readonly #owner: OutputOwner
  #buffers: AppBuffers
  readonly #parts: (Bytes | SharedText)[] = []
  /** The bytes of the first part that the transport has been given. */
  #offset = 0
  /** The size and the time of the write that the client has not taken yet, or zeros. */
  #waitingBytes = 0
  #waitingSinceMs = 0
  /** What is charged to the app, besides the texts of shared messages. */
  #chargedBytes = 0
  #isScheduled = false
  #isEnding = false
  #timer: Disposable | undefined
  /** The bytes that the client has not taken. */
  bytes = 0
  /** While set, nothing is sent. */
  isHeld = false

  constructor(transport: Transport, share: TimeShare, buffers: AppBuffers, owner: OutputOwner) {
    this.#transport = transport
    this.#share = share
    this.#buffers = buffers
    this.#owner = owner
  }

  get stalledMs(): number {
    return this.#waitingBytes === 0 ? 0 : performance.now() - this.#waitingSinceMs
  }

  moveTo(buffers: AppBuffers): void {
    this.#buffers.chargeOutput(-this.#chargedBytes)
    this.#buffers = buffers
    buffers.chargeOutput(this.#chargedBytes)
  }

  add(text: Bytes): void {
    if (text === '' || this.#isEnding) return
    const parts = this.#parts
    const last = parts.at(-1)
    if (typeof last === 'string' && last.length + text.length <= pieceBytes.min) {
      parts[parts.length - 1] = last + text
    } else parts.push(text)
    this.bytes += text.length
    this.#charge(text.length)
  }

  addShared(shared: SharedText): void {
    if (this.#isEnding) return
    if (shared.holders++ === 0) {
      shared.payer = this.#buffers
      this.#buffers.chargeOutput(shared.text.length)
    }
    this.#parts.push(shared)
    this.bytes += shared.text.length
    this.#charge(referenceBytes)
  }

  /** Writes until the transport is full. The app's other work waits for that, even over slices. */
  flush(): void {
    while (this.#parts.length > 0 && this.#waitingBytes === 0 && !this.isHeld) {
      this.#write(this.#takePiece())
      if (this.#parts.length > 0 && this.#waitingBytes === 0 && this.#share.isOver) {
        return this.#share.runNext(this.#buffers.appId, this.#continue)
      }
    }
    if (this.#isEnding && this.#parts.length === 0) this.#transport.end()
  }

  /** Flushes at the end of this turn of the event loop, or of the app's slice. */
  flushSoon(): void {
    if (this.#isScheduled || this.#waitingBytes > 0) return
    this.#isScheduled = true
    this.#share.runLater(this.#buffers.appId, this.#flushScheduled)
  }

  /** Drops the output, except for the rest of what the client has begun to receive. */
  truncate(): void {
    this.#drop(this.#offset > 0 ? 1 : 0)
  }

  /** Sends the rest and closes. A client that stops reading is cut off. */
  end(): void {
    const transport = this.#transport
    if (this.#isEnding) return
    this.#isEnding = true
    this.isHeld = false
    let { progress } = transport
    this.#timer = every(backgroundClock, 'closing a Redis connection', lingerMs * 6, () => {
      if (transport.progress === progress) transport.destroy()
      progress = transport.progress
    })
    this.flush()
  }

  /** Releases everything, once the transport is closed. */
  release(): void {
    this.#isEnding = true
    this.#timer?.[Symbol.dispose]()
    this.#drop(0)
    this.#charge(-this.#chargedBytes)
    this.#waitingBytes = 0
    this.bytes = 0
  }

  #charge(bytes: number): void {
    this.#chargedBytes += bytes
    this.#buffers.chargeOutput(bytes)
  }

  #drop(from: number): void {
    for (const part of this.#parts.splice(from)) {
      this.bytes -= textOf(part).length
      this.#releasePart(part)
    }
  }

  #releasePart(part: Bytes | SharedText): void {
    if (typeof part === 'string') return this.#charge(-part.length)
    if (--part.holders === 0) part.payer?.chargeOutput(-part.text.length)
    this.#charge(-referenceBytes)
  }

  #takePiece(): Bytes {
    const only = this.#parts.length === 1 && this.#offset === 0 ? this.#parts[0] : undefined
    if (typeof only === 'string' && only.length <= pieceBytes.min) {
      this.#parts.pop()
      this.#releasePart(only)
      return only
    }
    const size = Math.min(Math.max(pieceBytes.min, this.bytes >> 2), pieceBytes.max)
    let piece = ''
    while (piece.length < size && this.#parts.length > 0) {
      const part = this.#parts[0] ?? ''
      const text = textOf(part)
      const end = this.#offset + size - piece.length
      piece += this.#offset === 0 && end >= text.length ? text : text.slice(this.#offset, end)
      this.#offset = end < text.length ? end : 0
      if (this.#offset > 0) break
      this.#parts.shift()
      this.#releasePart(part)
    }
    return piece
  }

  #write(piece: Bytes): void {
    this.#transport.write(piece)
    const drained = this.#transport.drained()
    if (drained === undefined) {
      this.bytes = Math.max(0, this.bytes - piece.length)
      return
    }
    this.#waitingBytes = piece.length
    this.#waitingSinceMs = performance.now()
    this.#charge(piece.length)
    drained.then(this.#handleDrained).catch(cause => this.#owner.fail(cause))
  }

  readonly #handleDrained = (): void => {
    this.bytes -= this.#waitingBytes
    this.#charge(-this.#waitingBytes)
    this.#waitingBytes = 0
    this.#share.run(this.#buffers.appId, this.#continue)
  }

  readonly #flushScheduled = (): void => {
    this.#isScheduled = false
    this.#continue()
  }

  readonly #continue = (): void => {
    try {
      this.flush()
      this.#owner.drained()
    } catch (cause) {
      this.#owner.fail(cause)
    }
  }
}

function textOf(part: Bytes | SharedText): Bytes {
  return typeof part === 'string' ? part : part.text
}
