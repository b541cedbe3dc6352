/**
 * Relays a WebSocket between a caller and a function, message by message, so that fnd can close it
 * cleanly at any time. Backpressure applies in both directions.
 */
import { free, isExpected } from '../relay.ts'
import { cancel, noBytes } from '../server/response.ts'
import type { Receiver, Transport } from '../server/transport.ts'
import {
  clientFrame,
  closeCodes,
  closePayload,
  frameHead,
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
const goingAway = closePayload(closeCodes.goingAway)

export class Tunnel implements Receiver {
  /** Frames for the function. */
  readonly outgoing: ReadableStream<Uint8Array>
  readonly #fromCaller = new MessageReader('client')
  #sink: ReadableStreamDefaultController<Uint8Array> | undefined
  #incoming: ReadableStreamDefaultReader<Uint8Array> | undefined
  /** Set while the connection is open. */
  #caller: Transport | undefined
  #pinger: Timer | undefined
  #idleChecks = 0
  /** Like `#idleChecks`, but excludes checks during which fnd had paused reading. */
  #unresponsiveChecks = 0
  /** Frames of the caller wait for the next turn, and its socket is paused meanwhile. */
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
  }

  /** Relays the function's frames until either side closes. */
  async run(caller: Transport, frames: ReadableStream<Uint8Array>): Promise<void> {
    const incoming = frames.getReader() as ReadableStreamDefaultReader<Uint8Array>
    this.#incoming = incoming
    this.#caller = caller
    this.#pinger = setInterval(() => this.#checkCaller(), checkEveryMs).unref()
    const messages = new MessageReader('server')
    try {
      for (let read = await incoming.read(); !read.done; read = await incoming.read()) {
        if (this.#caller === undefined) continue
        messages.push(read.value)
        free(read.value)
        while (!this.#deliver(messages)) await new Promise(setImmediate)
        await caller.drained()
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

  data(bytes: Buffer): void {
    this.#idleChecks = 0
    this.#unresponsiveChecks = 0
    this.#fromCaller.push(bytes)
    if (!this.#hasBacklog) this.#readCaller()
  }

  ended(): void {
    this.#hasCallerEnded = true
    if (!this.#hasBacklog) this.#close(goingAway)
  }

  closed(): void {
    this.ended()
  }

  readonly #readCaller = (): void => {
    this.#hasBacklog = !this.#forward()
    if (this.#hasBacklog) {
      this.#caller?.pause()
      setImmediate(this.#readCaller)
    } else if (this.#hasCallerEnded) this.#close(goingAway)
    else this.#resume()
  }

  #resume(): void {
    if (!this.#hasBacklog && !this.#isBackpressured) this.#caller?.resume()
  }

  /** Handles the caller's frames for one turn. False when more may be left. */
  #forward(): boolean {
    for (let count = 0; count < framesPerTurn; count++) {
      const message = this.#caller && this.#fromCaller.next()
      if (message === undefined) return true
      if (message === 'fragment') continue
      if (typeof message === 'string') this.#close(closePayload(closeCodes[message]), goingAway)
      else if (message.opcode === opcodes.close) this.#close(message.payload)
      else if (message.opcode === opcodes.ping) void this.#pong(message.payload)
      else this.#toFunction(message.opcode, message.payload)
    }
    return false
  }

  /** Handles the function's frames for one turn. False when more may be left. */
  #deliver(messages: MessageReader): boolean {
    for (let count = 0; count < framesPerTurn; count++) {
      const message = this.#caller && messages.next()
      if (message === undefined) return true
      if (message === 'fragment') continue
      if (message === 'too-large') {
        this.#close(closePayload(closeCodes[message], 'the function sent an oversized message'))
      } else if (typeof message === 'string') {
        this.#close(closePayload(closeCodes.failed, 'the function sent a malformed frame'))
      } else if (message.opcode === opcodes.close) this.#close(message.payload)
      else this.#toCaller(message.opcode, message.payload)
    }
    return false
  }

  async #pong(payload: Buffer): Promise<void> {
    const isWaiting = this.#ping !== undefined
    this.#ping = payload
    if (isWaiting) return
    const drained = this.#caller?.drained()
    if (drained !== undefined) await drained
    this.#toCaller(opcodes.pong, this.#ping)
    this.#ping = undefined
  }

  get #isBackpressured(): boolean {
    return (this.#sink?.desiredSize ?? 1) <= 0
  }

  #checkCaller(): void {
    this.#idleChecks += 1
    if (!this.#isBackpressured) this.#unresponsiveChecks += 1
    if (this.#unresponsiveChecks >= unresponsiveChecksMax) this.#caller?.destroy()
    else if (this.#idleChecks % checksPerPing === 0) this.#toCaller(opcodes.ping, noBytes)
  }

  #toCaller(opcode: number, payload: Uint8Array): void {
    this.#caller?.write(frameHead(opcode, payload.length, 'server').toString('latin1'), payload)
  }

  #toFunction(opcode: number, payload: Uint8Array): void {
    this.#sink?.enqueue(clientFrame(opcode, payload))
    if (this.#isBackpressured) this.#caller?.pause()
  }

  #close(forCaller: Buffer, forFunction = forCaller): void {
    const caller = this.#caller
    if (caller === undefined) return
    this.#toCaller(opcodes.close, forCaller)
    this.#caller = undefined
    clearInterval(this.#pinger)
    caller.end()
    if (caller.drained() !== undefined) setTimeout(() => caller.destroy(), flushWaitMs).unref()
    this.#toFunction(opcodes.close, forFunction)
    setTimeout(() => this.#incoming && cancel(this.#incoming), closeWaitMs).unref()
  }
}
