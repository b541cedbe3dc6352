/**
 * One HTTP/2 connection of a client (RFC 9113). docs/decisions/0028-http2.md says why fnd has its
 * own, and lists its limits.
 */

import {
  type Connection,
  headMsMax,
  type ServerContext,
  stallMsMaxOf,
  sweepMs,
} from '../connections.ts'
import type { ServerRequest } from '../request.ts'
import type { Receiver, Transport } from '../transport.ts'
import {
  ConnectionError,
  checkedWindow,
  defaultWindow,
  encodeFrame,
  encodePing,
  encodeSettings,
  errorCodes,
  type Frame,
  FrameReader,
  frameFlags,
  frameTypes,
  type Http2ErrorKind,
  parseSettings,
  readUint31,
  settingIds,
  uint32,
  windowMax,
} from './frames.ts'
import { headOf } from './head.ts'
import { type Field, HpackDecoder } from './hpack.ts'
import { Output, type OutputOwner } from './output.ts'
import { Stream, type StreamOwner } from './stream.ts'
import { streamWindowBytes } from './upload.ts'

const streamsMax = 128
/** A reset frees its stream at once, but not the work that the request has started. */
const handlersMax = 4 * streamsMax
/** The window reopens as data arrives, so that an unread upload does not stall the others. */
const connectionWindowBytes = 32 * 1024 * 1024
/** A head that exceeds its limit gets 431; by more than this, it ends the connection. */
const headExcessMax = 128 * 1024
/** Frames that advance no request use up credit, which time and responses earn back. */
const credit = { max: 2000, perSweep: 100, perResponseFrame: 4 }
const unsentFramesMax = 10_000
/** The bytes of heads that are handled in one turn of the event loop, and what a frame counts. */
const turn = { bytes: 256 * 1024, frameBytes: 256 }
/** How long a client may take nothing of the last bytes. */
const closingMsMax = 60_000

/** A client that has been quiet for longer may be asleep, and would only delay a stop. */
const activeMs = 5000
const streamIdMax = 2 ** 31 - 1
/** The tag of any other ping is the id of a stream. */
const stopPingTag = 0

const greeting = Buffer.concat([
  encodeSettings([
    [settingIds.streamsMax, streamsMax],
    [settingIds.window, streamWindowBytes],
  ]),
  encodeFrame(frameTypes.windowUpdate, 0, 0, uint32(connectionWindowBytes - defaultWindow)),
])

export class Http2Connection implements Connection, Receiver, StreamOwner, OutputOwner {
  readonly server: ServerContext
  readonly output: Output
  readonly address: string
  handlers = 0
  readonly #transport: Transport
  readonly #reader = new FrameReader()
  readonly #decoder = new HpackDecoder()
  readonly #streams = new Map<number, Stream>()
  /** The latest streams that fnd has reset, whose frames may still be in transit. */
  readonly #resetIds: number[] = []
  #state: 'open' | 'going-away' | 'closed' = 'open'
  /** Set from `announceStop` until the client has answered its ping. */
  #announcement: PromiseWithResolvers<void> | undefined
  #hasSettings = false
  /** The highest stream that the client has opened, and the highest that was accepted. */
  #lastSeenId = 0
  #lastAcceptedId = 0
  /** A header block that continues in further frames. */
  #block: { readonly first: Frame; readonly parts: Buffer[]; bytes: number } | undefined
  #streamWindow = defaultWindow
  #receivedBytes = 0
  #credit = credit.max
  #turnBytes = 0
  #isYielding = false
  #inactiveMs = 0
  #unusedMs = 0
  #headMs = 0
  #stalledMs = 0

  constructor(server: ServerContext, transport: Transport, address: string) {
    this.server = server
    this.address = address
    this.#transport = transport
    this.output = new Output(transport, this)
    transport.receiver = this
    server.connections.add(this)
    server.onConnection?.()
    this.output.sendFrame(greeting)
  }

  get peerPort(): number | undefined {
    return this.#transport.peerPort
  }

  get isBusy(): boolean {
    const hasUnsent = this.#transport.drained() !== undefined
    return hasUnsent || this.#streams.values().some(stream => stream.isBusy)
  }

  sending(): ServerRequest[] {
    return [...this.#streams.values()].flatMap(stream => stream.requestIf('sending') ?? [])
  }

  unanswered(): ServerRequest[] {
    return [...this.#streams.values()].flatMap(stream => stream.requestIf('awaited') ?? [])
  }

  data(bytes: Buffer): void {
    this.#reader.feed(bytes)
    if (!this.#isYielding) this.#readFrames()
  }

  ended(): void {
    this.#close('none')
  }

  closed(): void {
    this.server.connections.delete(this)
    this.#closeStreams()
  }

  sweep(): void {
    const { idleMs, keepAliveMs = 0 } = this.server
    this.#credit = Math.min(credit.max, this.#credit + credit.perSweep)
    for (const stream of this.#streams.values()) stream.sweep()
    this.output.hasSentData = false
    if (this.#block !== undefined || this.#reader.isAtHead) this.#headMs += sweepMs
    if (this.#headMs > headMsMax)
      this.#close('calmDown', 'the request head took too long to arrive')
    this.#unusedMs = this.isBusy ? 0 : this.#unusedMs + sweepMs
    if (keepAliveMs > 0 && this.#unusedMs > keepAliveMs) this.#close('none')
    if (this.#streams.values().some(stream => stream.isHeld)) return
    if (this.#transport.drained() !== undefined) this.#stalledMs += sweepMs
    if (this.#stalledMs > stallMsMaxOf(this.server)) return this.destroy()
    const limitMs = this.#state === 'closed' ? closingMsMax : idleMs
    if (limitMs > 0 && this.#inactiveMs >= limitMs) this.destroy()
    this.#inactiveMs += sweepMs
  }

  /** The first of the two GOAWAY frames of RFC 9113 §6.8. */
  announceStop(): Promise<void> | undefined {
    if (this.#state !== 'open' || this.#unusedMs > activeMs) return undefined
    this.#announcement = Promise.withResolvers()
    this.#sendGoAway('none', '', streamIdMax)
    this.output.sendFrame(encodePing(stopPingTag))
    return this.#announcement.promise
  }

  #onAcknowledged({ type, bytes, from }: Frame): void {
    if (type !== frameTypes.ping) return
    const tag = readUint31(bytes, from)
    if (tag !== stopPingTag) return this.#streams.get(tag)?.onResponseReceived()
    if (this.#announcement === undefined) return
    this.#announcement.resolve()
    this.#announcement = undefined
    this.goAway()
  }

  goAway(): void {
    if (this.#state !== 'open' || this.#announcement !== undefined) return
    this.#state = 'going-away'
    this.#sendGoAway('none', '')
  }

  destroy(): void {
    if (this.isBusy) this.#transport.destroy()
    else this.#close('none')
  }

  fail(error: unknown): void {
    if (error instanceof ConnectionError) return this.#close(error.kind, error.message)
    this.server.onError(error)
    this.#transport.destroy()
  }

  onFlushed(responseFrames: number): void {
    this.#stalledMs = 0
    if (responseFrames > 0) {
      this.#inactiveMs = 0
      this.#credit = Math.min(credit.max, this.#credit + responseFrames * credit.perResponseFrame)
      if (this.server.isStopping || this.server.isShedding?.()) this.goAway()
    }
    this.#closeIfFinished()
  }

  sendReset(streamId: number, kind: Http2ErrorKind): void {
    this.output.sendFrame(encodeFrame(frameTypes.reset, 0, streamId, uint32(errorCodes[kind])))
    this.#resetIds.push(streamId)
    if (this.#resetIds.length > handlersMax) this.#resetIds.shift()
  }

  onClosed(stream: Stream): void {
    this.#streams.delete(stream.id)
  }

  #closeIfFinished(): void {
    if (this.#state === 'going-away' && this.#streams.size === 0) this.#close('none')
  }

  #close(kind: Http2ErrorKind, reason = ''): void {
    if (this.#state === 'closed') return
    if (this.#state === 'open' || kind !== 'none') this.#sendGoAway(kind, reason)
    this.#inactiveMs = 0
    this.#closeStreams()
    this.output.end()
  }

  #closeStreams(): void {
    this.#state = 'closed'
    this.#announcement?.resolve()
    for (const stream of this.#streams.values()) stream.close()
  }

  #sendGoAway(kind: Http2ErrorKind, reason: string, lastId = this.#lastAcceptedId): void {
    const parts = [uint32(lastId), uint32(errorCodes[kind]), Buffer.from(reason)]
    this.output.sendFrame(encodeFrame(frameTypes.goAway, 0, 0, Buffer.concat(parts)))
  }

  readonly #readFrames = (): void => {
    this.#isYielding = false
    try {
      for (this.#turnBytes = 0; this.#turnBytes < turn.bytes; this.#turnBytes += turn.frameBytes) {
        const frame = this.#state === 'closed' ? undefined : this.#reader.next()
        if (frame === undefined) {
          this.#transport.resume()
          return this.#closeIfFinished()
        }
        this.#handle(frame)
        if (this.#credit < 0 || this.output.unsentFrames > unsentFramesMax) {
          throw new ConnectionError('calmDown', 'too many frames advance no request')
        }
      }
      this.#isYielding = true
      this.#transport.pause()
      setImmediate(this.#readFrames)
    } catch (error) {
      this.fail(error)
    }
  }

  #handle(frame: Frame): void {
    const { type, flags, bytes, from, to } = frame
    if (!this.#hasSettings && type !== frameTypes.settings) {
      throw new ConnectionError('protocol', 'the first frame must be SETTINGS')
    }
    if (this.#block !== undefined || type === frameTypes.continuation) return this.#continue(frame)
    if (type === frameTypes.headers) return this.#onHeaders(frame)
    if (type === frameTypes.data) return this.#onData(frame)
    if (type === frameTypes.windowUpdate) return this.#onWindowUpdate(frame)
    this.#credit -= 1
    if (type === frameTypes.reset) this.#streamOf(frame)?.close()
    else if (type === frameTypes.goAway) this.goAway()
    else if (flags & frameFlags.ack) this.#onAcknowledged(frame)
    else if (type === frameTypes.settings) this.#onSettings(frame)
    else if (type === frameTypes.ping) {
      this.output.sendFrame(encodeFrame(type, frameFlags.ack, 0, bytes.subarray(from, to)))
    }
  }

  /** Undefined for a closed stream, whose frames may have been in transit. */
  #streamOf({ streamId }: Frame): Stream | undefined {
    if (streamId > this.#lastSeenId || streamId % 2 === 0) {
      throw new ConnectionError('protocol', `stream ${streamId} has not been opened`)
    }
    return this.#streams.get(streamId)
  }

  /** A reset that the client provokes costs as much as one that it sends. */
  #resetIf(stream: Stream, error: Http2ErrorKind | undefined): void {
    if (error === undefined) return
    this.#credit -= 1
    stream.reset(error)
  }

  #onHeaders(frame: Frame): void {
    if (frame.flags & frameFlags.endHeaders) return this.#onBlock(frame)
    const part = frame.bytes.subarray(frame.from, frame.to)
    this.#block = { first: frame, parts: [part], bytes: part.length }
  }

  #continue({ type, flags, streamId, bytes, from, to }: Frame): void {
    const block = this.#block
    if (type !== frameTypes.continuation || block?.first.streamId !== streamId) {
      throw new ConnectionError('protocol', 'the frames of a header block must follow each other')
    }
    block.parts.push(bytes.subarray(from, to))
    block.bytes += Math.max(to - from, turn.frameBytes)
    if (block.bytes > this.server.headBytesMax + headExcessMax) {
      throw new ConnectionError('calmDown', 'the request head is too large')
    }
    if (!(flags & frameFlags.endHeaders)) return
    this.#block = undefined
    const whole = Buffer.concat(block.parts)
    this.#onBlock({ ...block.first, bytes: whole, from: 0, to: whole.length })
  }

  #onBlock({ streamId, flags, bytes, from, to }: Frame): void {
    // Every block is decoded, because it may change the table.
    const fields = this.#decoder.decode(bytes, from, to, this.server.headBytesMax + headExcessMax)
    for (const { size } of fields) this.#turnBytes += size
    const hasBody = !(flags & frameFlags.endStream)
    this.#headMs = 0
    if (streamId <= this.#lastSeenId) return this.#onTrailers(streamId, fields, !hasBody)
    this.#lastSeenId = streamId
    // The GOAWAY frame has told the client to repeat the request on another connection.
    if (this.#state !== 'open') return void this.#credit--
    const stream = new Stream(this, streamId, this.#streamWindow)
    if (this.#streams.size >= streamsMax || this.handlers >= handlersMax) {
      return this.#resetIf(stream, 'refused')
    }
    this.#lastAcceptedId = streamId
    this.#inactiveMs = 0
    this.#unusedMs = 0
    this.#streams.set(streamId, stream)
    stream.start(headOf(fields, hasBody, this.server.headBytesMax), hasBody)
  }

  /** Trailers are discarded, as in HTTP/1.1. */
  #onTrailers(streamId: number, fields: readonly Field[], isEnd: boolean): void {
    const stream = this.#streams.get(streamId)
    const areValid = isEnd && fields.every(({ name, isValid }) => isValid && name[0] !== ':')
    if (stream !== undefined) return this.#resetIf(stream, stream.receiveTrailers(areValid))
    if (!areValid && !this.#ignores(streamId)) {
      throw new ConnectionError('protocol', `stream ${streamId} has been used`)
    }
    this.#credit -= 1
    this.#onClosedStream(streamId)
  }

  /** Whether the client may not know yet that the stream is closed (RFC 9113 §5.1). */
  #ignores(streamId: number): boolean {
    return streamId > this.#lastAcceptedId || this.#resetIds.includes(streamId)
  }

  #onClosedStream(streamId: number): void {
    if (this.#ignores(streamId)) return
    this.#credit -= 1
    this.sendReset(streamId, 'streamClosed')
  }

  #onData(frame: Frame): void {
    const stream = this.#streamOf(frame)
    this.#receivedBytes += frame.length
    if (this.#receivedBytes >= connectionWindowBytes / 4) {
      this.output.sendFrame(encodeFrame(frameTypes.windowUpdate, 0, 0, uint32(this.#receivedBytes)))
      this.#receivedBytes = 0
    }
    if (frame.from === frame.to) this.#credit -= 1
    else if (stream !== undefined) this.#inactiveMs = 0
    if (stream === undefined) return this.#onClosedStream(frame.streamId)
    const isEnd = (frame.flags & frameFlags.endStream) !== 0
    this.#resetIf(stream, stream.receive(frame) ?? (isEnd ? stream.receiveEnd() : undefined))
  }

  #onWindowUpdate(frame: Frame): void {
    const bytes = readUint31(frame.bytes, frame.from)
    if (bytes === 0) throw new ConnectionError('protocol', 'a window update is empty')
    if (frame.streamId === 0) return this.output.growWindow(bytes)
    const stream = this.#streamOf(frame)
    if (stream === undefined) return
    if (stream.sendWindow + bytes > windowMax) this.#resetIf(stream, 'flowControl')
    else stream.setWindow(stream.sendWindow + bytes)
  }

  #onSettings(frame: Frame): void {
    const { window = this.#streamWindow, tableSize } = parseSettings(frame)
    this.#hasSettings = true
    if (tableSize !== undefined) this.output.mustConfirmTable = true
    this.output.sendFrame(encodeFrame(frameTypes.settings, frameFlags.ack, 0))
    for (const stream of this.#streams.values()) {
      stream.setWindow(checkedWindow(stream.sendWindow + window - this.#streamWindow))
    }
    this.#streamWindow = window
  }
}
