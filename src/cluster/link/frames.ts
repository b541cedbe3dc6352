/**
 * Framing between nodes: length (4 bytes, little-endian, of kind and payload), kind, payload. A
 * frame longer than its reader allows closes the connection before it is received.
 */

export const frameHeadBytes = 5

/** The first three kinds begin every connection; the others depend on its purpose. */
export const frameKinds = {
  hello: 1,
  welcome: 2,
  refusal: 3,
  /** Instead of a hello, between a recovered cluster and old members. */
  recovery: 4,
  messages: 10,
  ping: 11,
  pong: 12,
  alive: 33,
  join: 40,
  progress: 41,
  joined: 42,
  open: 50,
  ready: 51,
  queued: 52,
  piece: 53,
  bodyEnd: 54,
  credit: 55,
  response: 56,
  failed: 57,
  cancel: 58,
  recall: 59,
  start: 60,
} as const

export type FrameKind = (typeof frameKinds)[keyof typeof frameKinds]

const knownKinds: ReadonlySet<number> = new Set(Object.values(frameKinds))

/** Frame size limit until the peer is identified. */
export const helloBytesMax = 64 * 1024

/** Fills `frameHeadBytes` of `frame` from `at` on. The payload or its start follows them. */
export function writeFrameHeader(
  frame: Uint8Array,
  kind: FrameKind,
  payloadBytes = frame.length - frameHeadBytes,
  at = 0,
): Uint8Array {
  const size = payloadBytes + 1
  frame[at] = size & 255
  frame[at + 1] = (size >>> 8) & 255
  frame[at + 2] = (size >>> 16) & 255
  frame[at + 3] = size >>> 24
  frame[at + 4] = kind
  return frame
}

export function makeFrame(kind: FrameKind, ...parts: readonly Uint8Array[]): Uint8Array {
  const size = parts.reduce((sum, part) => sum + part.length, frameHeadBytes)
  const frame = Buffer.allocUnsafeSlow(size)
  let at = frameHeadBytes
  for (const part of parts) {
    frame.set(part, at)
    at += part.length
  }
  return writeFrameHeader(frame, kind)
}

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

export function encodeJson(value: unknown): Uint8Array {
  return encoder.encode(JSON.stringify(value ?? null))
}

/** Undefined when the bytes are not JSON, since the sender may be anyone. */
export function decodeJson(bytes: Uint8Array): unknown {
  try {
    return JSON.parse(decoder.decode(bytes))
  } catch (cause) {
    if (cause instanceof SyntaxError || cause instanceof TypeError) return undefined
    throw cause
  }
}

export function jsonFrame(kind: FrameKind, value: unknown): Uint8Array {
  return makeFrame(kind, encodeJson(value))
}

/** Joins a JSON head and a binary body into one message. */
export function joinHead(head: unknown, body?: Uint8Array): Uint8Array {
  const json = JSON.stringify(head ?? null)
  const size = Buffer.byteLength(json)
  const message = Buffer.allocUnsafe(4 + size + (body?.length ?? 0))
  message.writeUInt32LE(size)
  message.write(json, 4)
  if (body !== undefined) message.set(body, 4 + size)
  return message
}

export function splitHead(
  payload: Uint8Array,
): { readonly head: unknown; readonly body: Uint8Array } | undefined {
  if (payload.length < 4) return undefined
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length)
  const end = 4 + view.getUint32(0, true)
  if (end > payload.length) return undefined
  const head = decodeJson(payload.subarray(4, end))
  return head === undefined ? undefined : { head, body: payload.subarray(end) }
}

export type OnFrame = (kind: FrameKind, payload: Buffer) => void

/** Cuts a stream of bytes into frames. A payload is a view of what was pushed, or of a copy. */
export class FrameReader {
  /** Frame size limit; may be raised between frames, once the sender is known. */
  sizeMax = helloBytesMax
  readonly #head = new Uint8Array(frameHeadBytes)
  #headFilled = 0
  #payload: Buffer | undefined
  #payloadFilled = 0

  /** How much has arrived of a frame that is not complete. */
  get partialBytes(): number {
    return this.#payload === undefined ? 0 : this.#payloadFilled
  }

  /**
   * Calls `onFrame` for each complete frame, and stops once `isOpen` returns false. Returns a
   * description of the protocol violation, if there is one.
   */
  push(chunk: Buffer, onFrame: OnFrame, isOpen: () => boolean): string | undefined {
    let at = 0
    while (at < chunk.length && isOpen()) {
      if (this.#payload === undefined) {
        while (this.#headFilled < frameHeadBytes && at < chunk.length) {
          this.#head[this.#headFilled++] = chunk[at++] as number
        }
        if (this.#headFilled < frameHeadBytes) return undefined
        const violation = this.#validateHeader()
        if (violation !== undefined) return violation
        const size = this.#payloadSize()
        if (chunk.length - at >= size) {
          this.#headFilled = 0
          onFrame(this.#head[4] as FrameKind, chunk.subarray(at, at + size))
          at += size
          continue
        }
        this.#payload = Buffer.allocUnsafeSlow(size)
        this.#payloadFilled = 0
      }
      at += this.#fill(this.#payload, chunk.subarray(at))
      if (this.#payloadFilled < this.#payload.length) return undefined
      const payload = this.#payload
      this.#payload = undefined
      this.#headFilled = 0
      onFrame(this.#head[4] as FrameKind, payload)
    }
    return undefined
  }

  #fill(payload: Uint8Array, rest: Uint8Array): number {
    const taken = rest.subarray(0, payload.length - this.#payloadFilled)
    payload.set(taken, this.#payloadFilled)
    this.#payloadFilled += taken.length
    return taken.length
  }

  #payloadSize(): number {
    let size = 0
    for (let at = 3; at >= 0; at--) size = size * 256 + (this.#head[at] as number)
    return size - 1
  }

  #validateHeader(): string | undefined {
    const size = this.#payloadSize() + 1
    if (size < 1) return 'a frame without a kind'
    if (size > this.sizeMax) return `a frame of ${size} bytes where ${this.sizeMax} are allowed`
    const kind = this.#head[4] as number
    return knownKinds.has(kind) ? undefined : `an unknown kind of frame, ${kind}`
  }
}
