/**
 * WebSocket frames (RFC 6455 §5), without extensions. Pure. The parser of the `ws` package is not
 * available under Bun.
 */
import { isUtf8 } from 'node:buffer'
import { assert } from '../../base/errors.ts'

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
  overloaded: 1013,
} as const

const messageBytesMax = 16 * 1024 * 1024

/** A longer message is passed on in fragments as it arrives, so that fnd holds little of it. */
const joinedBytesMax = 64 * 1024

export interface Frame {
  /** `continuation` for all fragments of a message but the first. */
  readonly opcode: number
  readonly isFinal: boolean
  readonly payload: Buffer
}

export type FrameError = 'malformed' | 'not-utf8' | 'too-large'

const finalBit = 0x80
const maskBit = 0x80
const keyBytes = 4
const shortBytesMax = 125
/** Unmasking four bytes at a time repays the making of a view from here on. */
const viewedBytesMin = 256
const nothing: Buffer = Buffer.alloc(0)

function lengthBytesOf(length: number): number {
  return length <= shortBytesMax ? 0 : length <= 0xffff ? 2 : 8
}

/**
 * Returns the frames in one buffer of its own. As a client fnd masks with zeros: masks protect
 * proxies that might take frames for HTTP, and there is none between fnd and a function.
 */
export function encodeFrames(frames: readonly Frame[], sender: Sender): Buffer {
  const [mask, zeroBytes] = sender === 'client' ? [maskBit, keyBytes] : [0, 0]
  let size = 0
  for (const { payload } of frames)
    size += 2 + lengthBytesOf(payload.length) + zeroBytes + payload.length
  const bytes = Buffer.allocUnsafe(size)
  let at = 0
  for (const { opcode, isFinal, payload } of frames) {
    const { length } = payload
    const extra = lengthBytesOf(length)
    bytes[at++] = (isFinal ? finalBit : 0) | opcode
    bytes[at++] = mask | (extra === 0 ? length : extra === 2 ? 126 : 127)
    if (extra === 2) at = bytes.writeUInt16BE(length, at)
    if (extra === 8) at = bytes.writeBigUInt64BE(BigInt(length), at)
    if (zeroBytes > 0) at = bytes.writeUInt32BE(0, at)
    bytes.set(payload, at)
    at += length
  }
  return bytes
}

export function closePayload(code: number, reason = ''): Buffer {
  return Buffer.concat([Uint8Array.of(code >> 8, code & 0xff), Buffer.from(reason)])
}

interface FrameHead {
  readonly opcode: number
  readonly isFinal: boolean
  /** Where the payload begins. A client's masking key is just before that. */
  readonly start: number
  readonly length: number
}

/** Undefined while the head is incomplete. */
function headOf(bytes: Buffer, sender: Sender): FrameHead | 'malformed' | undefined {
  const [first, marked] = [bytes[0], bytes[1]]
  if (first === undefined || marked === undefined) return undefined
  const second = marked & ~maskBit
  // With the reserved bits, so that a frame that sets one has no known opcode.
  const opcode = first & ~finalBit
  const isFinal = first >= finalBit
  const isControl = opcode >= opcodes.close && opcode <= opcodes.pong
  const isValid = isControl ? isFinal && second <= shortBytesMax : opcode <= opcodes.binary
  if (!isValid || marked >= maskBit !== (sender === 'client')) return 'malformed'
  const lengthEnd = second <= shortBytesMax ? 2 : second === 126 ? 4 : 10
  if (bytes.length < lengthEnd) return undefined
  const start = lengthEnd + (sender === 'client' ? keyBytes : 0)
  if (lengthEnd === 2) return { opcode, isFinal, start, length: second }
  const length = lengthEnd === 4 ? bytes.readUInt16BE(2) : Number(bytes.readBigUInt64BE(2))
  return { opcode, isFinal, start, length }
}

/** `key` has its first byte in the lowest bits. Returns the key for the bytes that follow. */
function unmask(bytes: Buffer, key: number, start = 0): number {
  if (key === 0) return 0
  let at = start
  if (bytes.length > viewedBytesMin) {
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
    for (const last = bytes.length - keyBytes; at <= last; at += keyBytes)
      view.setInt32(at, view.getInt32(at, true) ^ key, true)
  }
  for (; at < bytes.length; at++) bytes[at] = (bytes[at] ?? 0) ^ (key >>> (8 * ((at - start) & 3)))
  const bits = 8 * ((bytes.length - start) & 3)
  return bits === 0 ? key : (key >>> bits) | (key << (32 - bits))
}

/** For a short text, this loop costs less than the view that `isUtf8` needs. */
function isAscii(bytes: Buffer, start: number): boolean {
  for (let at = start; at < bytes.length; at++) if ((bytes[at] ?? 0) > 0x7f) return false
  return true
}

function controlFrame(opcode: number, payload: Buffer): Frame | FrameError {
  if (opcode === opcodes.close && payload.length > 0) {
    const code = payload.length < 2 ? 0 : payload.readUInt16BE(0)
    const isDefined = (code >= 1000 && code <= 1003) || (code >= 1007 && code <= 1014)
    if (!isDefined && (code < 3000 || code > 4999)) return 'malformed'
    if (!isUtf8(payload.subarray(2))) return 'not-utf8'
  }
  // The payload may be kept, as for a pong, and must not keep all of its piece in memory.
  return { opcode, isFinal: true, payload: Buffer.from(payload) }
}

/** The message under way. */
class Message {
  /** The length that its frames have declared so far. */
  declaredBytes = 0
  /** What has arrived and was not passed on. */
  heldBytes = 0
  readonly #opcode: number
  #held: Bun.ArrayBufferSink | undefined
  #hasBegun = false
  #decoder: TextDecoder | undefined

  constructor(opcode: number) {
    this.#opcode = opcode
  }

  /** Returns the frame to pass on, once the message has ended or has become long. */
  add(piece: Buffer, isFinal: boolean): Frame | 'not-utf8' | 'partial' {
    const isDue = isFinal || this.heldBytes + piece.length > joinedBytesMax
    if (!isDue || this.#held !== undefined) {
      this.#held ??= new Bun.ArrayBufferSink()
      this.#held.write(piece)
      this.heldBytes += piece.length
    }
    if (!isDue) return 'partial'
    const payload = this.#held === undefined ? piece : Buffer.from(this.#held.end() as ArrayBuffer)
    if (this.#opcode === opcodes.text && !this.#isText(payload, isFinal)) return 'not-utf8'
    const opcode = this.#hasBegun ? opcodes.continuation : this.#opcode
    this.#held = undefined
    this.heldBytes = 0
    this.#hasBegun = true
    return { opcode, isFinal, payload }
  }

  #isText(payload: Buffer, isFinal: boolean): boolean {
    if (isFinal && !this.#hasBegun) return isUtf8(payload)
    // A fragment may end inside a character.
    this.#decoder ??= new TextDecoder('utf-8', { fatal: true })
    try {
      this.#decoder.decode(payload, { stream: !isFinal })
      return true
    } catch {
      return false
    }
  }
}

/** Reads frames from pieces of any size. It joins short fragments, and splits long frames. */
export class MessageReader {
  readonly #sender: Sender
  #unread = nothing
  #message: Message | undefined
  /** The frame of that message whose payload is arriving. */
  #frame: { readonly isFinal: boolean; leftBytes: number; key: number } | undefined

  constructor(sender: Sender) {
    this.#sender = sender
  }

  get heldBytes(): number {
    return this.#unread.length + (this.#message?.heldBytes ?? 0)
  }

  /** Takes ownership of the piece. The payloads of frames may be parts of it. */
  push(piece: Buffer): void {
    this.#unread = this.#unread.length === 0 ? piece : Buffer.concat([this.#unread, piece])
  }

  /**
   * Whether the piece is exactly one valid message that may follow now, and so can be passed on in
   * place of being pushed. A client's frame gets a mask of zeros.
   */
  isWholeMessage(piece: Buffer): boolean {
    if (this.#message !== undefined || this.#unread.length > 0) return false
    const head = headOf(piece, this.#sender)
    if (typeof head !== 'object' || !head.isFinal) return false
    const { opcode, start, length } = head
    const isData = opcode === opcodes.text || opcode === opcodes.binary
    if (!isData || start + length !== piece.length) return false
    if (this.#sender === 'client') {
      unmask(piece, piece.readInt32LE(start - keyBytes), start)
      piece.writeInt32LE(0, start - keyBytes)
    }
    return opcode === opcodes.binary || isAscii(piece, start) || isUtf8(piece.subarray(start))
  }

  /** Reads at most one frame. Undefined when more bytes are needed. */
  next(): Frame | 'partial' | FrameError | undefined {
    if (this.#frame !== undefined) return this.#unread.length > 0 ? this.#readPayload() : undefined
    const bytes = this.#unread
    const head = headOf(bytes, this.#sender)
    if (head === 'malformed') return head
    const isControl = head !== undefined && head.opcode >= opcodes.close
    const declaredBytes = (this.#message?.declaredBytes ?? 0) + (head?.length ?? 0)
    if (!isControl && declaredBytes > messageBytesMax) return 'too-large'
    if (head === undefined || bytes.length < head.start + (isControl ? head.length : 0)) {
      // These few bytes must not keep all of their piece in memory.
      this.#unread = bytes.length === 0 ? nothing : Buffer.from(bytes)
      return undefined
    }
    const { opcode, isFinal, start, length } = head
    const key = this.#sender === 'client' ? bytes.readInt32LE(start - keyBytes) : 0
    this.#take(start)
    if (isControl) {
      const payload = this.#take(length)
      unmask(payload, key)
      return controlFrame(opcode, payload)
    }
    if ((opcode === opcodes.continuation) === (this.#message === undefined)) return 'malformed'
    this.#message ??= new Message(opcode)
    this.#message.declaredBytes = declaredBytes
    this.#frame = { isFinal, leftBytes: length, key }
    return this.#readPayload()
  }

  #readPayload(): Frame | 'partial' | FrameError {
    const [frame, message] = [this.#frame, this.#message]
    assert(frame !== undefined && message !== undefined, 'a payload belongs to a message')
    const piece = this.#take(frame.leftBytes)
    frame.key = unmask(piece, frame.key)
    frame.leftBytes -= piece.length
    if (frame.leftBytes === 0) this.#frame = undefined
    const isFinal = frame.isFinal && frame.leftBytes === 0
    if (isFinal) this.#message = undefined
    return message.add(piece, isFinal)
  }

  #take(bytesMax: number): Buffer {
    const bytes = this.#unread
    this.#unread = bytesMax >= bytes.length ? nothing : bytes.subarray(bytesMax)
    return bytesMax >= bytes.length ? bytes : bytes.subarray(0, bytesMax)
  }
}
