/**
 * Carries the connections from one node to another over a single link. Each frame begins with the
 * id of its stream. `open` is followed by `ready` or `cancel`; then both directions send `piece`,
 * `credit` for the bytes that they have passed on, `bodyEnd` for a half-close, and `cancel`. A
 * `cancel` is an orderly close, unless one more byte names a failure.
 */
import { contain } from '../base/faults.ts'
import * as is from '../base/shape.ts'
import {
  decodeJson,
  encodeJson,
  type FrameKind,
  frameHeadBytes,
  frameKinds,
  writeFrameHeader,
} from '../cluster/link/frames.ts'
import type { Link } from '../cluster/link/transport.ts'
import { type Failure, joinSides, type Side } from './side.ts'

export type Target = is.Infer<typeof isTarget>
export const isTarget = is.object({
  fnId: is.text,
  port: is.positive,
  /** An instance that is still starting may take the connection. */
  isEarly: is.optional(is.boolean),
  /** A new instance may need this client to become healthy, so it is preferred to a ready one. */
  isSetup: is.optional(is.boolean),
  /** The client has come through a published port. */
  published: is.optional(is.literal('tcp', 'udp')),
})

/** Undefined if no instance accepts the connection now. */
export type Connect = (target: Target) => Promise<Side | undefined>

const idBytes = 6
/** One `credit` frame stands for this many bytes. */
const creditBytes = 128 * 1024
/** A sender pauses when this much has not been credited. */
const windowBytes = 4 * creditBytes
/** The largest UDP datagram, which must arrive as one piece. */
export const pieceBytesMax = 65_507
/** Datagrams are dropped while this much waits for the link. */
const congestedBytes = 256 * 1024
const batchBytesMax = 64 * 1024
const noBytes = new Uint8Array()
const failureBytes = { reset: Buffer.of(1), refused: Buffer.of(2) }

export class PeerStreams {
  readonly #link: Link
  readonly #streams = new Map<number, Stream>()
  readonly #connect: Connect | undefined
  #lastId = 0
  #batch = Buffer.allocUnsafeSlow(batchBytesMax)
  #batchBytes = 0

  /** Only the node that has accepted the link passes `connect`. */
  constructor(link: Link, onClosed: () => void, connect?: Connect) {
    this.#link = link
    this.#connect = connect
    link.end = {
      frame: (kind, payload) => this.#receive(kind, payload),
      closed: () => {
        for (const stream of [...this.#streams.values()]) stream.cancel('reset')
        onClosed()
      },
    }
  }

  get isCongested(): boolean {
    return this.#link.pendingBytes > congestedBytes
  }

  close(): void {
    this.#link.close()
  }

  /**
   * Joins `client` to the peer's instance. Resolves to false if the peer has none; no data of the
   * client has then been sent.
   */
  open(target: Target, client: Side): Promise<boolean> {
    if (!this.#link.isOpen) return Promise.resolve(false)
    const stream = this.#add(++this.#lastId)
    this.send(frameKinds.open, stream.id, encodeJson(target))
    return new Promise(resolve => {
      stream.onResponse = isReady => {
        // A server's greeting may follow in the same chunk.
        if (isReady) joinSides(client, stream)
        resolve(isReady)
      }
    })
  }

  send(kind: FrameKind, id: number, bytes: Uint8Array = noBytes): void {
    const size = frameHeadBytes + idBytes + bytes.length
    if (this.#batchBytes + size > batchBytesMax) this.#flush()
    const at = this.#batchBytes
    writeFrameHeader(this.#batch, kind, idBytes + bytes.length, at)
    this.#batch.writeUIntLE(id, at + frameHeadBytes, idBytes)
    this.#batch.set(bytes, at + frameHeadBytes + idBytes)
    this.#batchBytes += size
    // The frames of one turn share a write, unless there is no other stream to wait for.
    if (this.#streams.size === 1) this.#flush()
    else if (at === 0) this.#link.atEndOfTurn(this.#flush)
  }

  readonly #flush = (): void => {
    if (this.#batchBytes === 0) return
    const frames = this.#batch.subarray(0, this.#batchBytes)
    this.#batchBytes = 0
    // The link keeps a reference to what the kernel does not take, so that buffer cannot be reused.
    if (this.#link.pendingBytes > 0) this.#link.write(Buffer.from(frames))
    else if (!this.#link.write(frames)) this.#batch = Buffer.allocUnsafeSlow(batchBytesMax)
  }

  forget(id: number): void {
    this.#streams.delete(id)
  }

  #add(id: number): Stream {
    const stream = new Stream(this, id)
    this.#streams.set(id, stream)
    return stream
  }

  #receive(kind: FrameKind, payload: Buffer): void {
    if (payload.length < idBytes) return this.#link.reject('a frame without a stream')
    const id = payload.readUIntLE(0, idBytes)
    const bytes = payload.subarray(idBytes)
    if (kind !== frameKinds.open) return this.#streams.get(id)?.receive(kind, bytes)
    const target = decodeJson(bytes)
    if (!isTarget(target) || this.#streams.has(id)) return this.#link.reject('a malformed stream')
    contain({ operation: 'relaying a private port' }, () => this.#serve(this.#add(id), target))
  }

  async #serve(stream: Stream, target: Target): Promise<void> {
    let server: Side | undefined
    try {
      server = await this.#connect?.(target)
    } finally {
      if (server === undefined) stream.close()
    }
    if (server === undefined) return
    this.send(frameKinds.ready, stream.id)
    joinSides(stream, server)
  }
}

class Stream implements Side {
  readonly id: number
  onResponse: ((isReady: boolean) => void) | undefined
  readonly #owner: PeerStreams
  #other: Side | undefined
  /** Both counters hold the bytes that have not been credited yet. */
  #sentBytes = 0
  #receivedBytes = 0
  #isPaused = false
  #isClosed = false
  #failure: Failure | undefined

  constructor(owner: PeerStreams, id: number) {
    this.#owner = owner
    this.id = id
  }

  get isCongested(): boolean {
    return this.#owner.isCongested
  }

  attach(other: Side): void {
    this.#other = other
    if (this.#isClosed) this.#closeOther()
  }

  write(bytes: Buffer): void {
    if (this.#isClosed) return
    // A datagram can be empty.
    for (let at = 0; at === 0 || at < bytes.length; at += pieceBytesMax) {
      const piece = bytes.length <= pieceBytesMax ? bytes : bytes.subarray(at, at + pieceBytesMax)
      this.#owner.send(frameKinds.piece, this.id, piece)
    }
    this.#sentBytes += bytes.length
    if (this.#sentBytes >= windowBytes) this.#other?.pause()
  }

  end(): void {
    if (!this.#isClosed) this.#owner.send(frameKinds.bodyEnd, this.id)
  }

  close(): void {
    if (!this.#isClosed) this.#owner.send(frameKinds.cancel, this.id)
    this.#forget()
  }

  abort(failure: Failure): void {
    if (!this.#isClosed) this.#owner.send(frameKinds.cancel, this.id, failureBytes[failure])
    this.#forget()
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    this.#isPaused = false
    this.#grantCredit()
  }

  receive(kind: FrameKind, bytes: Buffer): void {
    switch (kind) {
      case frameKinds.piece:
        this.#receivedBytes += bytes.length
        this.#other?.write(bytes)
        return this.#grantCredit()
      case frameKinds.credit:
        this.#sentBytes -= creditBytes
        if (this.#sentBytes < windowBytes) this.#other?.resume()
        return
      case frameKinds.ready:
        return this.onResponse?.(true)
      case frameKinds.bodyEnd:
        return this.#other?.end()
      case frameKinds.cancel:
        if (bytes.length === 0) return this.cancel(undefined)
        return this.cancel(bytes[0] === failureBytes.refused[0] ? 'refused' : 'reset')
    }
  }

  /** The peer has ended the stream, or the link is gone. */
  cancel(failure: Failure | undefined): void {
    this.#failure = failure
    this.#forget()
    if (this.#other === undefined) this.onResponse?.(false)
    this.#closeOther()
  }

  #closeOther(): void {
    if (this.#failure === undefined) this.#other?.close()
    else this.#other?.abort(this.#failure)
  }

  #grantCredit(): void {
    while (this.#receivedBytes >= creditBytes && !this.#isPaused && !this.#isClosed) {
      this.#receivedBytes -= creditBytes
      this.#owner.send(frameKinds.credit, this.id)
    }
  }

  #forget(): void {
    this.#isClosed = true
    this.#owner.forget(this.id)
  }
}
