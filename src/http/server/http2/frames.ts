/** The frames of HTTP/2 (RFC 9113 §4 and §6), and their reader. Pure. */

export const frameTypes = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const

export const frameFlags = { endStream: 1, ack: 1, endHeaders: 4, padded: 8, priority: 32 } as const

export const settingIds = {
  tableSize: 1,
  push: 2,
  streamsMax: 3,
  window: 4,
  frameSize: 5,
} as const

export const errorCodes = {
  none: 0,
  protocol: 1,
  internal: 2,
  flowControl: 3,
  streamClosed: 5,
  frameSize: 6,
  refused: 7,
  cancel: 8,
  compression: 9,
  calmDown: 11,
} as const

export type Http2ErrorKind = keyof typeof errorCodes

export const frameHeadBytes = 9
/** The default, which fnd keeps in both directions. */
export const payloadBytesMax = 16_384
export const defaultWindow = 65_535
export const windowMax = 2 ** 31 - 1
export const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')

/** A violation that ends the connection. The client gets the message in the GOAWAY frame. */
export class ConnectionError extends Error {
  readonly kind: Http2ErrorKind

  constructor(kind: Http2ErrorKind, message: string) {
    super(message)
    this.kind = kind
  }
}

export interface FrameHead {
  readonly type: number
  readonly flags: number
  readonly streamId: number
  /** The length of the payload, with any padding. */
  readonly length: number
}

/** A frame's content is `bytes` from `from` to `to`, without padding and priority. */
export interface Frame extends FrameHead {
  readonly bytes: Buffer
  readonly from: number
  readonly to: number
}

export function writeFrameHead(into: Buffer, at: number, head: FrameHead): void {
  const { length, streamId } = head
  into[at] = length >>> 16
  into[at + 1] = length >>> 8
  into[at + 2] = length
  into[at + 3] = head.type
  into[at + 4] = head.flags
  into[at + 5] = streamId >>> 24
  into[at + 6] = streamId >>> 16
  into[at + 7] = streamId >>> 8
  into[at + 8] = streamId
}

export function encodeFrame(
  type: number,
  flags: number,
  streamId: number,
  payload: Uint8Array = nothing,
): Buffer {
  const frame = Buffer.alloc(frameHeadBytes + payload.length)
  writeFrameHead(frame, 0, { type, flags, streamId, length: payload.length })
  frame.set(payload, frameHeadBytes)
  return frame
}

export function uint32(value: number): Buffer {
  return Buffer.from([value >>> 24, value >>> 16, value >>> 8, value])
}

/** The client's acknowledgement repeats `tag`, and shows that it has read all earlier frames. */
export function encodePing(tag: number): Buffer {
  return encodeFrame(frameTypes.ping, 0, 0, Buffer.concat([uint32(tag), uint32(0)]))
}

export function encodeSettings(pairs: readonly (readonly [id: number, value: number])[]): Buffer {
  const payload = Buffer.from(pairs.flatMap(([id, value]) => [0, id, ...uint32(value)]))
  return encodeFrame(frameTypes.settings, 0, 0, payload)
}

/** Reads four bytes without the reserved first bit. `Buffer`'s methods would allocate a view. */
export function readUint31(bytes: Uint8Array, at: number): number {
  return (((bytes[at] ?? 0) & 127) << 24) | readUint24(bytes, at + 1)
}

function readUint24(bytes: Uint8Array, at: number): number {
  return ((bytes[at] ?? 0) << 16) | ((bytes[at + 1] ?? 0) << 8) | (bytes[at + 2] ?? 0)
}

const nothing: Buffer = Buffer.alloc(0)
const priorityBytes = 5

/** Splits a client's bytes into frames, and checks each frame's size and kind of stream. */
export class FrameReader {
  #bytes = nothing
  #at = 0
  #hasPreface = false

  feed(bytes: Buffer): void {
    const isEmpty = this.#at === this.#bytes.length
    this.#bytes = isEmpty ? bytes : Buffer.concat([this.#bytes.subarray(this.#at), bytes])
    this.#at = 0
  }

  /** Whether the next frame, which may be incomplete, begins a head. */
  get isAtHead(): boolean {
    return this.#bytes[this.#at + 3] === frameTypes.headers
  }

  /** Undefined if the next frame is incomplete. Throws `ConnectionError`. */
  next(): Frame | undefined {
    if (!this.#hasPreface && !this.#readPreface()) return undefined
    const bytes = this.#bytes
    const at = this.#at
    if (at === bytes.length) this.feed(nothing)
    if (bytes.length - at < frameHeadBytes) return undefined
    const length = readUint24(bytes, at)
    if (length > payloadBytesMax) throw new ConnectionError('frameSize', 'a frame is too large')
    let from = at + frameHeadBytes
    let to = from + length
    if (to > bytes.length) return undefined
    this.#at = to
    const type = bytes[at + 3] ?? 0
    const flags = bytes[at + 4] ?? 0
    if (type <= frameTypes.headers && flags & frameFlags.padded) to -= bytes[from++] ?? 0
    if (type === frameTypes.headers && flags & frameFlags.priority) from += priorityBytes
    if (from > to) throw new ConnectionError('protocol', 'a frame is shorter than its padding')
    const frame = { type, flags, streamId: readUint31(bytes, at + 5), length, bytes, from, to }
    checkFrame(frame)
    return frame
  }

  #readPreface(): boolean {
    const known = Math.min(this.#bytes.length, preface.length)
    if (this.#bytes.compare(preface, 0, known, 0, known) !== 0) {
      throw new ConnectionError('protocol', 'the connection preface is missing')
    }
    this.#hasPreface = known === preface.length
    if (this.#hasPreface) this.#at = known
    return this.#hasPreface
  }
}

function checkFrame(frame: Frame): void {
  if (!fitsStream(frame)) throw new ConnectionError('protocol', 'a frame is on the wrong stream')
  if (!fitsLength(frame)) throw new ConnectionError('frameSize', 'a frame has the wrong length')
  if (dependsOnItself(frame)) throw new ConnectionError('protocol', 'a stream depends on itself')
}

function dependsOnItself({ type, flags, streamId, bytes, from }: Frame): boolean {
  if (type === frameTypes.priority) return readUint31(bytes, from) === streamId
  const hasPriority = type === frameTypes.headers && (flags & frameFlags.priority) !== 0
  return hasPriority && readUint31(bytes, from - priorityBytes) === streamId
}

function fitsStream({ type, streamId }: FrameHead): boolean {
  switch (type) {
    case frameTypes.data:
    case frameTypes.headers:
    case frameTypes.reset:
    case frameTypes.continuation:
      return streamId % 2 === 1
    case frameTypes.priority:
      return streamId !== 0
    case frameTypes.settings:
    case frameTypes.ping:
    case frameTypes.goAway:
      return streamId === 0
    default:
      return type !== frameTypes.pushPromise
  }
}

function fitsLength({ type, flags, length }: FrameHead): boolean {
  switch (type) {
    case frameTypes.priority:
      return length === priorityBytes
    case frameTypes.reset:
    case frameTypes.windowUpdate:
      return length === 4
    case frameTypes.settings:
      return flags & frameFlags.ack ? length === 0 : length % 6 === 0
    case frameTypes.ping:
      return length === 8
    case frameTypes.goAway:
      return length >= 8
    default:
      return true
  }
}

/** The settings that matter to a server. Absent ones stay as they are. */
export interface ClientSettings {
  window?: number
  tableSize?: number
}

/** Throws `ConnectionError`. */
export function parseSettings({ bytes, from, to }: Frame): ClientSettings {
  const settings: ClientSettings = {}
  for (let at = from; at < to; at += 6) {
    const id = bytes.readUInt16BE(at)
    const value = bytes.readUInt32BE(at + 2)
    const isInvalid =
      (id === settingIds.push && value > 1) ||
      (id === settingIds.frameSize && (value < payloadBytesMax || value >= 2 ** 24))
    if (isInvalid) throw new ConnectionError('protocol', `setting ${id} is out of range`)
    if (id === settingIds.window) settings.window = checkedWindow(value)
    else if (id === settingIds.tableSize) settings.tableSize = value
  }
  return settings
}

export function checkedWindow(bytes: number): number {
  if (bytes > windowMax) throw new ConnectionError('flowControl', 'a window is too large')
  return bytes
}
