/**
 * Joins a caller's WebSocket, which Bun's server terminates, to the frames of a function. Either
 * side is held back while the other does not read.
 */
import { isUtf8 } from 'node:buffer'
import type { ServerWebSocket, WebSocketHandler } from 'bun'
import { free, isExpected } from '../relay.ts'
import {
  closeCodes,
  closePayload,
  type FrameFault,
  frameOf,
  type Message,
  MessageReader,
  messageBytesMax,
  opcodes,
} from './frames.ts'

/** Frames that wait for the function before the caller's socket is paused. */
const windowBytes = 256 * 1024
/** How long a function has to end the connection after it was sent a close frame. */
const closeWaitMs = 1000

type Socket = ServerWebSocket<Tunnel>

export class Tunnel {
  /** Frames for the function. */
  readonly outgoing: ReadableStream<Uint8Array>
  #sink: ReadableStreamDefaultController<Uint8Array> | undefined
  #incoming: ReadableStreamDefaultReader<Uint8Array> | undefined
  #socket: Socket | undefined
  #drained: (() => void) | undefined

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

  /** Relays the function's frames until either side has ended. */
  async run(frames: ReadableStream<Uint8Array>): Promise<void> {
    const incoming = frames.getReader() as ReadableStreamDefaultReader<Uint8Array>
    this.#incoming = incoming
    const messages = new MessageReader()
    try {
      for (let read = await incoming.read(); !read.done; read = await incoming.read()) {
        if (this.#socket === undefined) continue
        messages.push(read.value)
        free(read.value)
        await this.#deliverAll(messages)
      }
      this.#close(closeCodes.failed, 'the function ended the connection')
    } catch (error) {
      if (!isExpected(error)) throw error
      this.restart()
    }
  }

  /** Tells the caller to connect again. */
  restart(): void {
    this.#close(closeCodes.restart, 'service restart')
  }

  async #deliverAll(messages: MessageReader): Promise<void> {
    while (this.#socket !== undefined) {
      const message = messages.next()
      if (message === undefined) return
      if (typeof message === 'string') return this.#refuse(message)
      this.#deliver(this.#socket, message)
      while ((this.#socket?.getBufferedAmount() ?? 0) > windowBytes) {
        await new Promise<void>(resolve => {
          this.#drained = resolve
        })
      }
    }
  }

  #deliver(socket: Socket, { opcode, payload }: Message): void {
    if (opcode === opcodes.binary) socket.sendBinary(payload)
    else if (opcode === opcodes.ping) socket.ping(payload)
    else if (opcode === opcodes.pong) socket.pong(payload)
    else if (opcode === opcodes.close) {
      const code = payload.length < 2 ? undefined : payload.readUInt16BE(0)
      this.#close(code, payload.toString('utf8', 2))
    } else if (isUtf8(payload)) socket.sendText(payload.toString())
    else this.#refuse('malformed')
  }

  #refuse(fault: FrameFault): void {
    if (fault === 'too-large')
      this.#close(closeCodes.tooLarge, 'the function sent too much at once')
    else this.#close(closeCodes.failed, 'the function sent a malformed frame')
  }

  #close(code: number | undefined, reason: string): void {
    const socket = this.#socket
    this.#resume()
    this.closed(code ?? closeCodes.none, reason)
    socket?.close(code, reason)
  }

  #resume(): void {
    if (this.#socket?.isPaused === true) this.#socket.resume()
  }

  // Events of the caller's socket.

  opened(socket: Socket): void {
    this.#socket = socket
  }

  received(opcode: number, payload: Uint8Array): void {
    this.#sink?.enqueue(frameOf(opcode, payload))
    if ((this.#sink?.desiredSize ?? 1) <= 0) this.#socket?.pause()
  }

  drained(): void {
    this.#drained?.()
  }

  closed(code: number, reason: string): void {
    if (this.#socket === undefined) return
    this.#socket = undefined
    this.drained()
    const isLost = code === closeCodes.abnormal
    const payload = isLost ? closePayload(closeCodes.goingAway, '') : closePayload(code, reason)
    this.received(opcodes.close, payload)
    // Cancelling a stream that failed rejects with the error that `run` has dealt with.
    setTimeout(() => this.#incoming?.cancel().catch(() => undefined), closeWaitMs).unref()
  }
}

export const tunnelHandler: WebSocketHandler<Tunnel> = {
  maxPayloadLength: messageBytesMax,
  // Bun drops messages beyond this; a tunnel stops sending long before.
  backpressureLimit: 2 * messageBytesMax,
  // A silent caller is pinged, and dropped after this many seconds unless it answers.
  idleTimeout: 120,
  open: socket => socket.data.opened(socket),
  message: ({ data }, message) =>
    typeof message === 'string'
      ? data.received(opcodes.text, Buffer.from(message))
      : data.received(opcodes.binary, message),
  pong: ({ data }, payload) => data.received(opcodes.pong, payload),
  drain: ({ data }) => data.drained(),
  close: ({ data }, code, reason) => data.closed(code, reason),
}
