/**
 * Relays a WebSocket between a caller and a function, frame by frame, so that fnd can close it
 * cleanly at any time. Backpressure applies in both directions.
 */
import { Claim, type Holder, unchargedBytes } from '../../base/buffers.ts'
import { reportFault } from '../../base/faults.ts'
import { ExchangeError } from '../client/exchange-error.ts'
import { type ReadAhead, readAheadOf } from '../read-ahead.ts'
import { free, isExpected } from '../relay.ts'
import { cancel } from '../server/response.ts'
import type { Receiver, Transport } from '../server/transport.ts'
import { type Shortcut, shortcutOf } from '../shortcut.ts'
import { type BatchedWriter, endOfTurn, writeSoon } from '../write-batch.ts'
import {
  closeCodes,
  closePayload,
  encodeFrames,
  type Frame,
  type FrameError,
  MessageReader,
  opcodes,
} from './frames.ts'

/** Frames that wait for the function before the caller's socket is paused. */
const windowBytes = 256 * 1024
/** How long a function has to close the connection after it was sent a close frame. */
const closeWaitMs = 1000
const checkEveryMs = 10_000
/** An idle caller is pinged at every second check: proxies drop connections after 30 to 60 s. */
const checksPerPing = 2
/** A caller that is unresponsive for three minutes is disconnected. */
const unresponsiveChecksMax = 18
/** How long a caller has to read the last frames. */
const flushWaitMs = 60_000
/** Frames read before other connections get a turn: one piece may hold 80,000 empty ones. */
const framesPerTurn = 128
/** A piece up to this size is passed on at the end of the turn, with those of other connections. */
const batchedBytesMax = unchargedBytes
/** A message up to this size is passed on as the piece in which it came, past the streams. */
const directBytesMax = 2048
const goingAway = closePayload(closeCodes.goingAway)
const tryLater = closePayload(closeCodes.overloaded, 'the node has no memory for this connection')

function control(opcode: number, payload: Buffer = Buffer.alloc(0)): Frame[] {
  return [{ opcode, isFinal: true, payload }]
}

export class Tunnel implements Receiver, Holder, BatchedWriter {
  /** Frames for the function. */
  readonly outgoing: ReadableStream<Uint8Array>
  readonly #fromCaller = new MessageReader('client')
  readonly #fromFunction = new MessageReader('server')
  readonly #claim = new Claim(this)
  readonly #shortcut: Shortcut
  /** A whole message in each direction that waits for the end of the turn, ahead of all others. */
  #directToFunction: Buffer | undefined
  #directToCaller: Uint8Array | undefined
  /** The size of the last piece. While others are queued, the function has not taken one such. */
  #forwardedBytes = 0
  /** What waits for a slow caller. */
  #readAhead: ReadAhead | undefined
  #sink: ReadableStreamDefaultController<Uint8Array> | undefined
  #incoming: ReadableStreamDefaultReader<Uint8Array> | undefined
  /** Set while the connection is open. */
  #caller: Transport | undefined
  #pinger: Timer | undefined
  #idleChecks = 0
  /** Like `#idleChecks`, but excludes checks during which fnd had paused reading. */
  #unresponsiveChecks = 0
  /** Frames of the caller wait for the end of the turn. */
  #hasBacklog = false
  #hasCallerEnded = false
  /** The last ping without a pong; earlier ones need none (RFC 6455 §5.5.3). */
  #ping: Buffer | undefined

  constructor() {
    this.outgoing = new ReadableStream<Uint8Array>(
      {
        start: sink => {
          this.#sink = sink
        },
        pull: () => this.#resume(),
        cancel: () => {
          this.#sink = undefined
          this.#resume()
        },
      },
      new ByteLengthQueuingStrategy({ highWaterMark: windowBytes }),
    )
    this.#shortcut = shortcutOf(this.outgoing)
  }

  /** Relays the function's frames until either side closes. */
  async run(caller: Transport, frames: ReadableStream<Uint8Array>, appId = ''): Promise<void> {
    this.#claim.moveTo(appId)
    const incoming = frames.getReader() as ReadableStreamDefaultReader<Uint8Array>
    this.#incoming = incoming
    this.#readAhead = readAheadOf(frames)
    this.#readAhead.chargeTo(new Claim(this, appId))
    this.#caller = caller
    this.#pinger = setInterval(() => this.#checkCaller(), checkEveryMs).unref()
    const shortcut = shortcutOf(frames)
    shortcut.take = piece => this.#takeFromFunction(piece as Buffer)
    try {
      for (let read = await incoming.read(); !read.done; read = await incoming.read()) {
        const { buffer, byteOffset, length } = read.value
        if (length <= batchedBytesMax) await endOfTurn()
        if (this.#caller === undefined) continue
        this.#fromFunction.push(Buffer.from(buffer, byteOffset, length))
        while (!this.#deliver()) await new Promise(setImmediate)
        const drained = caller.drained()
        this.#charge()
        free(read.value)
        if (drained !== undefined && this.#caller !== undefined) {
          this.#readAhead.setSending(length)
          await drained
          this.#readAhead.setSending(0)
        }
        shortcut.finishPiece()
      }
      this.#close(closePayload(closeCodes.failed, 'the function closed the connection'))
    } catch (error) {
      if (!isExpected(error)) throw error
      this.restart()
    }
  }

  /** Closes with 1012, which prompts the caller to reconnect. */
  restart(): void {
    this.#close(closePayload(closeCodes.restart, 'service restart'))
  }

  shed(): void {
    const caller = this.#caller
    this.#sink?.error(new ExchangeError('aborted'))
    this.#sink = undefined
    this.#close(tryLater)
    if (caller?.drained() !== undefined) caller.destroy()
  }

  data(bytes: Buffer): void {
    this.#idleChecks = 0
    this.#unresponsiveChecks = 0
    const mayBeDirect = !this.#hasBacklog && bytes.length <= directBytesMax
    if (mayBeDirect && this.#fromCaller.isWholeMessage(bytes)) this.#directToFunction = bytes
    else this.#fromCaller.push(bytes)
    if (this.#hasBacklog) return this.#caller?.pause()
    this.#hasBacklog = bytes.length <= batchedBytesMax
    if (this.#hasBacklog) return writeSoon(this)
    this.#readCaller()
    if (!this.#hasBacklog && this.#caller !== undefined) free(bytes)
  }

  writePending(): void {
    this.#readCaller()
  }

  writeFailed(cause: unknown): void {
    reportFault(cause, { operation: 'relaying a WebSocket' })
    this.#hasBacklog = false
    this.#caller?.destroy()
  }

  ended(): void {
    this.#hasCallerEnded = true
    if (!this.#hasBacklog) this.#close(goingAway)
  }

  closed(): void {
    this.ended()
  }

  #takeFromFunction(piece: Buffer): boolean {
    const isFree = this.#directToCaller === undefined && this.#caller?.drained() === undefined
    if (!isFree || piece.length > directBytesMax) return false
    if (!this.#fromFunction.isWholeMessage(piece)) return false
    this.#directToCaller = piece
    writeSoon(this.#directWriter)
    return true
  }

  readonly #directWriter: BatchedWriter = {
    writePending: () => {
      const message = this.#directToCaller
      this.#directToCaller = undefined
      if (message !== undefined) this.#caller?.write('', message)
    },
    writeFailed: cause => this.writeFailed(cause),
  }

  readonly #readCaller = (): void => {
    this.#hasBacklog = !this.#forward()
    if (this.#hasBacklog) {
      this.#caller?.pause()
      this.#charge()
      setImmediate(this.#readCaller)
    } else if (this.#hasCallerEnded) this.#close(goingAway)
    else this.#resume()
  }

  #resume(): void {
    this.#charge()
    if (this.#hasBacklog || this.#isBackpressured) return
    if (this.#claim.bytes === 0) return this.#caller?.resume()
    if (this.#claim.isTight) this.#caller?.pause()
    this.#claim.whenReadable(() => {
      if (!this.#hasBacklog && !this.#isBackpressured) this.#caller?.resume()
    })
  }

  #charge(): void {
    const queuedBytes = windowBytes - (this.#sink?.desiredSize ?? windowBytes)
    const readBytes = this.#fromCaller.heldBytes + this.#fromFunction.heldBytes
    const bytes = (queuedBytes && queuedBytes + this.#forwardedBytes) + readBytes
    this.#claim.resize(this.#caller === undefined || bytes <= unchargedBytes ? 0 : bytes)
  }

  /** Handles the caller's frames for one turn. False when more may be left. */
  #forward(): boolean {
    const message = this.#directToFunction
    this.#directToFunction = undefined
    if (message !== undefined && this.#caller !== undefined) {
      this.#sendToFunction(message)
      if (this.#fromCaller.heldBytes === 0) return true
    }
    const { frames, stop } = this.#readTurn(this.#fromCaller)
    for (const { opcode, payload } of frames) if (opcode === opcodes.ping) void this.#pong(payload)
    this.#toFunction(frames.filter(({ opcode }) => opcode !== opcodes.ping))
    if (typeof stop === 'object') this.#close(stop.payload)
    else if (stop && stop !== 'turn') this.#close(closePayload(closeCodes[stop]), goingAway)
    return stop !== 'turn'
  }

  /** Handles the function's frames for one turn. False when more may be left. */
  #deliver(): boolean {
    const { frames, stop } = this.#readTurn(this.#fromFunction)
    this.#toCaller(frames)
    if (typeof stop === 'object') this.#close(stop.payload)
    else if (stop === 'too-large') {
      this.#close(closePayload(closeCodes[stop], 'the function sent an oversized message'))
    } else if (stop && stop !== 'turn') {
      this.#close(closePayload(closeCodes.failed, 'the function sent a malformed frame'))
    }
    return stop !== 'turn'
  }

  /** Stops at a close frame, at an error, at the end of the turn, or when bytes are missing. */
  #readTurn(reader: MessageReader): { frames: Frame[]; stop?: Frame | FrameError | 'turn' } {
    const frames: Frame[] = []
    for (let count = 0; count < framesPerTurn; count++) {
      const next = this.#caller && reader.next()
      if (next === undefined) return { frames }
      if (next === 'partial') continue
      if (typeof next === 'string' || next.opcode === opcodes.close) return { frames, stop: next }
      frames.push(next)
    }
    return { frames, stop: 'turn' }
  }

  async #pong(payload: Buffer): Promise<void> {
    const isWaiting = this.#ping !== undefined
    this.#ping = payload
    if (isWaiting) return
    const drained = this.#caller?.drained()
    if (drained !== undefined) await drained
    this.#toCaller(control(opcodes.pong, this.#ping))
    this.#ping = undefined
  }

  get #isBackpressured(): boolean {
    return (this.#sink?.desiredSize ?? 1) <= 0
  }

  #checkCaller(): void {
    this.#idleChecks += 1
    if (!this.#isBackpressured) this.#unresponsiveChecks += 1
    if (this.#unresponsiveChecks >= unresponsiveChecksMax) this.#caller?.destroy()
    else if (this.#idleChecks % checksPerPing === 0) this.#toCaller(control(opcodes.ping))
  }

  #toCaller(frames: readonly Frame[]): void {
    if (frames.length === 0) return
    this.#directWriter.writePending()
    const bytes = encodeFrames(frames, 'server')
    this.#caller?.write('', bytes)
    if (this.#caller?.drained() === undefined) free(bytes)
  }

  #toFunction(frames: readonly Frame[]): void {
    if (frames.length > 0) this.#sendToFunction(encodeFrames(frames, 'client'))
  }

  #sendToFunction(bytes: Buffer): void {
    if (this.#sink === undefined || this.#shortcut.offer(bytes)) return
    this.#forwardedBytes = bytes.length
    this.#sink.enqueue(bytes)
    if (this.#isBackpressured) this.#caller?.pause()
  }

  #close(forCaller: Buffer, forFunction = forCaller): void {
    const caller = this.#caller
    if (caller === undefined) return
    this.#toCaller(control(opcodes.close, forCaller))
    this.#caller = undefined
    this.#charge()
    this.#readAhead?.setSending(0)
    clearInterval(this.#pinger)
    caller.end()
    if (caller.drained() !== undefined) setTimeout(() => caller.destroy(), flushWaitMs).unref()
    this.#toFunction(control(opcodes.close, forFunction))
    setTimeout(() => this.#incoming && cancel(this.#incoming), closeWaitMs).unref()
  }
}
