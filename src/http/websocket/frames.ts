/**
 * WebSocket frames (RFC 6455 §5), without extensions. Pure. The parser of the `ws` package is not
 * available under Bun.
 */
import { isUtf8 } from 'node:buffer'

/** The frames of a client are masked. */
type Sender = 'client' | 'server'

export const opcodes = { continuation: 0, text: 1, binary: 2, close: 8, ping: 9, pong: 10 } as const

export const closeCodes = {
  goingAway: 1001,
  malformed: 1002,
  'not-utf8': 1007,
  'too-large': 1009,
  failed: 1011,
  restart: 1012,
} as const

const messageBytesMax = 16 * 1024 * 1024

export interface Message {
  readonly opcode: number
  readonly payload: Buffer
}

export type FrameError = 'malformed' | 'not-utf8' | 'too-large'

const finalBit = 0x80
const maskBit = 0x80
const keyBytes = 4
const shortBytesMax = 125

/**
 * As a client fnd masks with zeros: masks protect proxies that might take frames for HTTP, and
 * there is none between fnd and a function.
 */
export function frameHead(opcode: number, length: number, sender: Sender): Buffer {
  const extra = length <= shortBytesMax ? 0 : length <= 0xffff ? 2 : 8
  const head = Buffer.alloc(2 + extra + (sender === 'client' ? keyBytes : 0))
  head[0] = finalBit | opcode
  head[1] = (sender === 'client' ? maskBit : 0) | (extra === 0 ? length : extra === 2 ? 126 : 127)
  if (extra === 2) head.writeUInt16BE(length, 2)
  if (extra === 8) head.writeUInt32BE(length, 6)
  return head
}

export function clientFrame(opcode: number, payload: Uint8Array): Uint8Array {
  return Buffer.concat([frameHead(opcode, payload.length, 'client'), payload])
}

export function closePayload(code: number, reason = ''): Buffer {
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
  /** Where the masking key, or else the payload, begins. */
  readonly start: number
  readonly length: number
}

/** Undefined while the head is incomplete. */
function headOf(bytes: Buffer, sender: Sender): FrameHead | 'malformed' | undefined {
  const [first, marked] = bytes
  if (first === undefined || marked === undefined) return undefined
  const second = marked & ~maskBit
  // With the reserved bits, so that a frame that sets one has no known opcode.
  const opcode = first & ~finalBit
  const isFinal = first >= finalBit
  const isControl = opcode >= opcodes.close && opcode <= opcodes.pong
  const isValid = isControl ? isFinal && second <= shortBytesMax : opcode <= opcodes.binary
  if (!isValid || marked >= maskBit !== (sender === 'client')) return 'malformed'
  if (second <= shortBytesMax) return { opcode, isFinal, start: 2, length: second }
  const start = second === 126 ? 4 : 10
  if (bytes.length < start) return undefined
  const length = start === 4 ? bytes.readUInt16BE(2) : Number(bytes.readBigUInt64BE(2))
  return { opcode, isFinal, start, length }
}

function unmask(payload: Buffer, key: Buffer): void {
  for (let at = 0; at < payload.length; at++) payload[at] = (payload[at] ?? 0) ^ (key[at & 3] ?? 0)
}

function validateMessage(opcode: number, payload: Buffer): Message | FrameError {
  if (opcode === opcodes.close && payload.length > 0) {
    const code = payload.length < 2 ? 0 : payload.readUInt16BE(0)
    const isDefined = (code >= 1000 && code <= 1003) || (code >= 1007 && code <= 1014)
    if (!isDefined && (code < 3000 || code > 4999)) return 'malformed'
    if (!isUtf8(payload.subarray(2))) return 'not-utf8'
  }
  return opcode === opcodes.text && !isUtf8(payload) ? 'not-utf8' : { opcode, payload }
}

/** Reads frames from pieces of any size, and joins fragments to messages. */
export class MessageReader {
  readonly #unread = new ByteQueue()
  readonly #fragments = new ByteQueue()
  /** The opcode of the fragmented message under way. */
  #opcode: number | undefined
  readonly #sender: Sender

  constructor(sender: Sender) {
    this.#sender = sender
  }

  push(piece: Uint8Array): void {
    this.#unread.push(piece)
  }

  /** Reads one frame. Undefined when more bytes are needed. */
  next(): Message | 'fragment' | FrameError | undefined {
    const { bytes } = this.#unread
    const head = headOf(bytes, this.#sender)
    if (typeof head !== 'object') return head
    const { opcode, isFinal, length } = head
    const start = head.start + (this.#sender === 'client' ? keyBytes : 0)
    if (this.#fragments.bytes.length + length > messageBytesMax) return 'too-large'
    if (bytes.length < start + length) return undefined
    const payload = this.#unread.take(start + length).subarray(start)
    if (start > head.start) unmask(payload, bytes.subarray(head.start, start))
    if (opcode >= opcodes.close) return validateMessage(opcode, payload)
    const begun = this.#opcode
    if ((opcode === opcodes.continuation) === (begun === undefined)) return 'malformed'
    if (isFinal && begun === undefined) return validateMessage(opcode, payload)
    this.#fragments.push(payload)
    this.#opcode = isFinal ? undefined : (begun ?? opcode)
    return isFinal ? validateMessage(begun ?? opcode, this.#fragments.take()) : 'fragment'
  }
}
