/**
 * Sends the frames of one connection. All that becomes ready in a turn of the event loop leaves in
 * one write. Streams take turns, within the client's flow-control windows.
 */
import { noBytes } from '../response.ts'
import type { Transport } from '../transport.ts'
import {
  checkedWindow,
  defaultWindow,
  encodeFrame,
  frameFlags,
  frameHeadBytes,
  frameTypes,
  payloadBytesMax,
  writeFrameHead,
} from './frames.ts'
import { encodedBytesMax, encodeHead, noTableInstruction } from './hpack.ts'

export interface OutgoingHead {
  readonly status: number
  readonly lines: string
}

/** What a stream has to send. `Output` takes from it. */
export interface Outgoing {
  readonly id: number
  sendWindow: number
  /** Any interim heads, and then the final one. */
  readonly heads: OutgoingHead[]
  data: Uint8Array
  sentBytes: number
  /** How long `data` has waited for the client. */
  stalledMs: number
  /** The stream ends after `data`. */
  isLast: boolean
  /** The stream is in one of the output's queues. */
  isQueued: boolean
  /** All of it has been copied. */
  onSent(): void
}

export interface OutputOwner {
  /** Called after each write, with the number of its frames that belong to responses. */
  onFlushed(frames: number): void
  fail(error: unknown): void
}

/** The runtime encrypts this much for one system call. */
const batchBytes = 128 * 1024
/** After this many writes, other connections get a turn. */
const batchesMax = 8
const frameBytesMax = frameHeadBytes + payloadBytesMax

/** Shared by all connections, and replaced when a transport keeps it. */
let batch = Buffer.alloc(batchBytes)

export class Output {
  readonly #transport: Transport
  readonly #owner: OutputOwner
  /** Encoded frames, which go before those of the streams. */
  readonly #frames: Buffer[] = []
  readonly #ready: Outgoing[] = []
  /** Streams that wait for the window of the connection. */
  readonly #blocked: Outgoing[] = []
  #window = defaultWindow
  #isScheduled = false
  #length = 0
  #responseFrames = 0
  mustConfirmTable = false
  /** Set with each frame of data, and cleared by the owner. */
  hasSentData = false

  constructor(transport: Transport, owner: OutputOwner) {
    this.#transport = transport
    this.#owner = owner
  }

  get unsentFrames(): number {
    return this.#frames.length
  }

  sendFrame(frame: Buffer): void {
    this.#frames.push(frame)
    this.#schedule()
  }

  send(stream: Outgoing): void {
    if (stream.isQueued) return
    stream.isQueued = true
    this.#ready.push(stream)
    this.#schedule()
  }

  /** Forgets a stream that was reset. */
  withdraw(stream: Outgoing): void {
    for (const queue of [this.#ready, this.#blocked]) {
      const at = queue.indexOf(stream)
      if (at !== -1) queue.splice(at, 1)
    }
  }

  /** Throws `ConnectionError`. */
  growWindow(bytes: number): void {
    this.#window = checkedWindow(this.#window + bytes)
    if (this.#blocked.length === 0) return
    this.#ready.push(...this.#blocked.splice(0))
    this.#schedule()
  }

  /** Sends the encoded frames, and closes the connection. */
  end(): void {
    this.#transport.write('', Buffer.concat(this.#frames.splice(0)))
    this.#transport.end()
  }

  #schedule(): void {
    if (this.#isScheduled) return
    this.#isScheduled = true
    const drained = this.#transport.drained()
    if (drained === undefined) setImmediate(this.#flush)
    else void drained.then(this.#flush)
  }

  readonly #flush = (): void => {
    try {
      for (let count = 0; count < batchesMax && this.#writeBatch();) count += 1
      this.#isScheduled = false
      if (this.#frames.length + this.#ready.length > 0) this.#schedule()
    } catch (error) {
      this.#owner.fail(error)
    }
  }

  /** Returns whether there may be more that can be written at once. */
  #writeBatch(): boolean {
    const transport = this.#transport
    this.#length = 0
    this.#responseFrames = 0
    while (this.#length + 2 * frameBytesMax <= batchBytes) {
      const frame = this.#frames.shift()
      const stream = frame === undefined ? this.#ready.shift() : undefined
      if (frame !== undefined) this.#length += frame.copy(batch, this.#length)
      else if (stream !== undefined) this.#sendShareOf(stream)
      else break
    }
    if (this.#length === 0) return false
    transport.write('', batch.subarray(0, this.#length))
    const isTaken = transport.drained() === undefined
    if (!isTaken) batch = Buffer.alloc(batchBytes)
    this.#owner.onFlushed(this.#responseFrames)
    return isTaken
  }

  /** Writes at most one head and one frame of data. */
  #sendShareOf(stream: Outgoing): void {
    const left = stream.data.length - stream.sentBytes
    const head = stream.heads.shift()
    if (head !== undefined) {
      const isAll = left === 0 && stream.heads.length === 0
      this.#writeHead(stream.id, head, isAll && stream.isLast ? frameFlags.endStream : 0)
      if (isAll) return this.#finish(stream)
      if (stream.heads.length + this.#frames.length > 0) return void this.#ready.push(stream)
    }
    const length = Math.max(0, Math.min(left, stream.sendWindow, this.#window, payloadBytesMax))
    if (length > 0 || left === 0) this.#writeData(stream, length, length === left && stream.isLast)
    if (length === left) this.#finish(stream)
    else if (stream.sendWindow <= 0) stream.isQueued = false
    else if (length === 0) this.#blocked.push(stream)
    else this.#ready.push(stream)
  }

  #finish(stream: Outgoing): void {
    stream.isQueued = false
    stream.data = noBytes
    stream.sentBytes = 0
    stream.onSent()
  }

  #writeData(stream: Outgoing, length: number, isEnd: boolean): void {
    const { id, data, sentBytes } = stream
    const part = length === data.length ? data : data.subarray(sentBytes, sentBytes + length)
    batch.set(part, this.#length + frameHeadBytes)
    this.#closeFrame(frameTypes.data, isEnd ? frameFlags.endStream : 0, id, length)
    this.hasSentData ||= length > 0
    stream.stalledMs = 0
    stream.sentBytes += length
    stream.sendWindow -= length
    this.#window -= length
  }

  #writeHead(id: number, { status, lines }: OutgoingHead, flags: number): void {
    const bytesMax = encodedBytesMax(lines) + 1
    const fits = bytesMax <= payloadBytesMax
    const into = fits ? batch : Buffer.alloc(bytesMax)
    const from = fits ? this.#length + frameHeadBytes : 0
    if (this.mustConfirmTable) into[from] = noTableInstruction
    const to = encodeHead(into, this.mustConfirmTable ? from + 1 : from, status, lines)
    this.mustConfirmTable = false
    if (fits) this.#closeFrame(frameTypes.headers, flags | frameFlags.endHeaders, id, to - from)
    else this.#frames.push(...splitBlock(into.subarray(0, to), id, flags))
  }

  #closeFrame(type: number, flags: number, streamId: number, length: number): void {
    writeFrameHead(batch, this.#length, { type, flags, streamId, length })
    this.#length += frameHeadBytes + length
    this.#responseFrames += 1
  }
}

function* splitBlock(block: Buffer, id: number, flags: number): Generator<Buffer> {
  for (let at = 0; at < block.length; at += payloadBytesMax) {
    const part = block.subarray(at, at + payloadBytesMax)
    const end = at + part.length === block.length ? frameFlags.endHeaders : 0
    if (at === 0) yield encodeFrame(frameTypes.headers, flags | end, id, part)
    else yield encodeFrame(frameTypes.continuation, end, id, part)
  }
}
