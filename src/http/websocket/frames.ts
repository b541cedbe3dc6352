/**
 * WebSocket frames (RFC 6455 §5) between fnd, as the client, and a function. No extensions are
 * negotiated on this leg. Pure. The parser of the `ws` package is not available under Bun.
 */
export const opcodes = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const

export const closeCodes = {
  goingAway: 1001,
  /** A close frame without a code; never sent as a number. */
  none: 1005,
  /** No close frame at all; never sent. */
  abnormal: 1006,
  tooLarge: 1009,
  failed: 1011,
  restart: 1012,
} as const

export const messageBytesMax = 16 * 1024 * 1024

export interface Message {
  readonly opcode: number
  readonly payload: Buffer
}

export type FrameFault = 'malformed' | 'too-large'

const finalBit = 0x80
const maskBit = 0x80
const shortBytesMax = 125

/**
 * One message as a client's frame, in memory of its own. The masking key is zero: masks protect
 * proxies that might take frames for HTTP, and there is none on this leg.
 */
export function frameOf(opcode: number, payload: Uint8Array): Uint8Array {
  const { length } = payload
  const extra = length <= shortBytesMax ? 0 : length <= 0xffff ? 2 : 8
  const frame = Buffer.alloc(6 + extra + length)
  frame[0] = finalBit | opcode
  frame[1] = maskBit | (extra === 0 ? length : extra === 2 ? 126 : 127)
  if (extra === 2) frame.writeUInt16BE(length, 2)
  if (extra === 8) frame.writeUInt32BE(length, 6)
  frame.set(payload, 6 + extra)
  return frame
}

export function closePayload(code: number, reason: string): Buffer {
  if (code === closeCodes.none) return Buffer.alloc(0)
  return Buffer.concat([Uint8Array.of(code >> 8, code & 0xff), Buffer.from(reason)])
}

/** Bytes that are appended at the end and taken from the front, in amortised linear time. */
class ByteQueue {
  #memory: Buffer = Buffer.alloc(0)
  #length = 0

  get bytes(): Buffer {
    return this.#memory.subarray(0, this.#length)
  }

  push(piece: Uint8Array): void {
    const length = this.#length + piece.length
    if (length > this.#memory.length) {
      this.#memory = Buffer.concat([this.bytes], this.#length + length)
    }
    this.#memory.set(piece, this.#length)
    this.#length = length
  }

  take(count = this.#length): Buffer {
    const taken = this.#memory.subarray(0, count)
    this.#length -= count
    this.#memory = this.#length === 0 ? Buffer.alloc(0) : this.#memory.subarray(count)
    return taken
  }
}

interface FrameHead {
  readonly opcode: number
  readonly isFinal: boolean
  /** Where the payload begins. */
  readonly start: number
  readonly length: number
}

/** Undefined while the head is incomplete. */
function headOf(bytes: Buffer): FrameHead | 'malformed' | undefined {
  const [first, second] = bytes
  if (first === undefined || second === undefined) return undefined
  // With the reserved bits, so that a frame that sets one has no known opcode.
  const opcode = first & ~finalBit
  const isFinal = first >= finalBit
  const isControl = opcode >= opcodes.close && opcode <= opcodes.pong
  const isValid = isControl ? isFinal && second <= shortBytesMax : opcode <= opcodes.binary
  if (!isValid || second >= maskBit) return 'malformed'
  if (second <= shortBytesMax) return { opcode, isFinal, start: 2, length: second }
  const start = second === 126 ? 4 : 10
  if (bytes.length < start) return undefined
  const length = start === 4 ? bytes.readUInt16BE(2) : Number(bytes.readBigUInt64BE(2))
  return { opcode, isFinal, start, length }
}

/** Reads a server's frames from pieces of any size, and joins fragments to messages. */
export class MessageReader {
  readonly #unread = new ByteQueue()
  readonly #fragments = new ByteQueue()
  /** The opcode of the fragmented message under way. */
  #opcode: number | undefined

  push(piece: Uint8Array): void {
    this.#unread.push(piece)
  }

  /** Undefined when more bytes are needed. */
  next(): Message | FrameFault | undefined {
    for (;;) {
      const { bytes } = this.#unread
      const head = headOf(bytes)
      if (typeof head !== 'object') return head
      const { opcode, isFinal, start, length } = head
      if (this.#fragments.bytes.length + length > messageBytesMax) return 'too-large'
      if (bytes.length < start + length) return undefined
      const payload = this.#unread.take(start + length).subarray(start)
      if (opcode >= opcodes.close) return { opcode, payload }
      const begun = this.#opcode
      if ((opcode === opcodes.continuation) === (begun === undefined)) return 'malformed'
      if (isFinal && begun === undefined) return { opcode, payload }
      this.#fragments.push(payload)
      this.#opcode = isFinal ? undefined : (begun ?? opcode)
      if (isFinal) return { opcode: begun ?? opcode, payload: this.#fragments.take() }
    }
  }
}
